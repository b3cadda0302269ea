package service

import (
	"net"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCheck(t *testing.T) {
	for address, test := range map[string]struct {
		insecure bool
		err      error
	}{
		"127.0.0.1:80":   {false, nil},
		"127.9.9.9:80":   {false, nil},
		"[::1]:80":       {false, nil},
		"0.0.0.0:80":     {false, ErrExposed},
		"[::]:80":        {false, ErrExposed},
		"10.1.2.3:80":    {false, ErrExposed},
		"10.1.2.3:81":    {true, nil},
		"localhost:80":   {true, ErrAddress}, // may resolve to anything
		":80":            {true, ErrAddress},
		"127.0.0.1":      {false, ErrAddress},
		"example.org:80": {true, ErrAddress},
	} {
		t.Run(address, func(t *testing.T) {
			err := CheckAddress(address, test.insecure)
			if test.err == nil {
				require.NoError(t, err)
				return
			}
			require.ErrorIs(t, err, test.err)
		})
	}
}

func TestCheckPlain(t *testing.T) {
	require.NoError(t, CheckPlainAddress("[::1]:80", false))
	require.ErrorIs(t, CheckPlainAddress("[::1%lo]:80", false), ErrAddress)
	require.ErrorIs(t, CheckPlainAddress("[fe80::1%eth0]:80", true), ErrAddress)
	require.ErrorIs(t, CheckPlainAddress("127.0.0.1:http", false), ErrAddress)
	require.ErrorIs(t, CheckPlainAddress("10.1.2.3:80", false), ErrExposed)
}

func TestAdvertised(t *testing.T) {
	bound := &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 7}
	everywhere := &net.TCPAddr{IP: net.IPv4zero, Port: 7}
	local := func() (netip.Addr, error) { return netip.MustParseAddr("10.0.0.9"), nil }
	got, err := AdvertisedAddress("", everywhere, local)
	require.NoError(t, err)
	require.Equal(t, "10.0.0.9:7", got)
	_, err = AdvertisedAddress("", everywhere, func() (netip.Addr, error) { return netip.Addr{}, ErrAddress })
	require.ErrorIs(t, err, ErrAddress)
	got, err = AdvertisedAddress("", bound, nil)
	require.NoError(t, err)
	require.Equal(t, "10.0.0.1:7", got)
	got, err = AdvertisedAddress("192.0.2.1:9", everywhere, nil)
	require.NoError(t, err)
	require.Equal(t, "192.0.2.1:9", got)
	got, err = AdvertisedAddress("c1.example.org:9", everywhere, nil)
	require.NoError(t, err)
	require.Equal(t, "c1.example.org:9", got)
	for _, given := range []string{"host", ":1", "host:0", "host:http", "192.0.2.1:0", "0.0.0.0:9", "[::]:9", "[::ffff:0.0.0.0]:9"} {
		_, err = AdvertisedAddress(given, everywhere, nil)
		require.Error(t, err, given)
	}
}
