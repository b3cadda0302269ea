package service

import (
	"context"
	"errors"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLocalAddress(t *testing.T) {
	ip := netip.MustParseAddr
	lan, bridge := ip("10.0.0.5"), ip("172.17.0.1")
	names := map[string]netip.Addr{"c1": ip("10.0.0.1"), "self": ip("127.0.1.1")}
	routes := map[netip.Addr]netip.Addr{ip("10.0.0.1"): lan, ip("172.17.0.9"): bridge, lan: lan}
	find := func(own []netip.Addr, join ...string) (netip.Addr, error) {
		return localAddress(t.Context(), own, join, func(_ context.Context, host string) ([]netip.Addr, error) {
			if a, err := netip.ParseAddr(host); err == nil {
				return []netip.Addr{a}, nil
			}
			if a, ok := names[host]; ok {
				return []netip.Addr{a}, nil
			}
			return nil, errors.New("no such host")
		}, func(to netip.Addr) (netip.Addr, error) {
			if from, ok := routes[to]; ok {
				return from, nil
			}
			return netip.Addr{}, errors.New("no route")
		})
	}
	for name, c := range map[string]struct {
		own  []netip.Addr
		join []string
		want netip.Addr
	}{
		"only one":          {[]netip.Addr{lan}, []string{"unknown:1"}, lan},
		"only loopback":     {nil, []string{"127.0.0.1:1"}, ip("127.0.0.1")},
		"by name":           {[]netip.Addr{bridge, lan}, []string{"c1:7102"}, lan},
		"first other":       {[]netip.Addr{lan, bridge}, []string{"self:1", "172.17.0.9:7102", "c1:7102"}, bridge},
		"itself":            {[]netip.Addr{bridge, lan}, []string{"10.0.0.5:7102"}, lan},
		"one not reachable": {[]netip.Addr{bridge, lan}, []string{"192.0.2.1:1", "c1:7102"}, lan},
	} {
		got, err := find(c.own, c.join...)
		require.NoError(t, err, name)
		require.Equal(t, c.want, got, name)
	}
	_, err := find([]netip.Addr{bridge, lan}, "127.0.0.1:7102")
	require.ErrorContains(t, err, "several addresses")

	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		got, err := localAddress(t.Context(), []netip.Addr{bridge, lan}, []string{"late:7102"}, func(context.Context, string) ([]netip.Addr, error) {
			if time.Since(began) < time.Second {
				return nil, errors.New("no such host")
			}
			return []netip.Addr{ip("10.0.0.1")}, nil
		}, func(netip.Addr) (netip.Addr, error) { return lan, nil })
		require.NoError(t, err, "a name that appears later")
		require.Equal(t, lan, got)
	})
}
