package health

import (
	"cmp"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSharedMachinesAndZones(t *testing.T) {
	const stops = " holds too many copies: its failure would stop 1 of 1 partitions"
	for name, test := range map[string]struct {
		zones     [3]string
		minInSync uint32
		reasons   []string
	}{
		"no zones":             {[3]string{}, 2, nil},
		"three zones":          {[3]string{"a/machine=1", "b/machine=2", "c"}, 3, nil},
		"one machine":          {[3]string{"machine=1", "machine=1", "machine=1"}, 2, []string{"machine 1" + stops}},
		"two zones":            {[3]string{"a/machine=1", "b/machine=2", "a/machine=3"}, 2, []string{"zone a" + stops}},
		"both":                 {[3]string{"a/machine=1", "a/machine=1", ""}, 2, []string{"machine 1" + stops, "zone a" + stops}},
		"one copy is enough":   {[3]string{"a", "a", "b"}, 1, nil},
		"no copy would remain": {[3]string{"a", "a", "a"}, 1, []string{"zone a" + stops}},
	} {
		t.Run(name, func(t *testing.T) {
			c := healthy()
			c.State.Table.Settings.MinInSync = test.minInSync
			for i, zone := range test.zones {
				c.State.Table.Members[i].Zone = zone
			}
			var reasons []string
			for _, found := range Concerns(&c.Input, nil) {
				require.False(t, found.GetDegrades())
				reasons = append(reasons, found.GetReason())
			}
			require.Equal(t, test.reasons, reasons)
		})
	}
}

func TestNodesAtOneAddressShareAMachine(t *testing.T) {
	c := healthy()
	for i, address := range []string{"10.0.0.1:7200", "10.0.0.1:7210", "10.0.0.2:7200"} {
		c.State.Table.Members[i].Address = address
	}
	require.Equal(t, []Exposure{{"machine", "10.0.0.1", 1}}, Exposures(c.State.Table, 2))
}

func TestNodesOnOneKernelShareAMachine(t *testing.T) {
	const stops = " holds too many copies: its failure would stop 1 of 1 partitions"
	unnamed := []string{"machine of n1" + stops + "; it runs n1, n2"}
	for name, test := range map[string]struct {
		kernels      [3]uint32
		zones, hosts [3]string
		reasons      []string
	}{
		"containers on a bridge":  {kernels: [3]uint32{7, 7, 8}, reasons: unnamed},
		"beside a named machine":  {kernels: [3]uint32{7, 7, 7}, zones: [3]string{2: "machine=b"}, reasons: unnamed},
		"separate kernels":        {kernels: [3]uint32{7, 8, 9}},
		"unknown kernels":         {kernels: [3]uint32{0, 0, 8}, zones: [3]string{2: "machine=b"}},
		"a trial":                 {kernels: [3]uint32{7, 7, 7}},
		"a trial that is forming": {kernels: [3]uint32{7, 7, 0}},
		"--machine overrides it":  {kernels: [3]uint32{7, 7, 8}, zones: [3]string{"machine=a", "machine=b"}},
		"one address has one warning": {
			kernels: [3]uint32{7, 7, 8}, hosts: [3]string{"a", "a", "b"}, reasons: []string{"machine a" + stops},
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := healthy()
			for i := range c.State.Table.Members {
				m := &c.State.Table.Members[i]
				m.Zone, m.Address = test.zones[i], cmp.Or(test.hosts[i], string(m.Node))+":7200"
				c.Nodes[m.Node] = Node{Kernel: test.kernels[i]}
			}
			var reasons []string
			for _, found := range Concerns(&c.Input, nil) {
				require.False(t, found.GetDegrades())
				reasons = append(reasons, found.GetReason())
			}
			require.Equal(t, test.reasons, reasons)
		})
	}
}
