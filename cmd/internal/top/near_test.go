package top

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
)

func TestNearReadsByZone(t *testing.T) {
	s := healthy(t)
	require.NotContains(t, viewOf(s, Options{Width: 100, Height: 50}), "NEAR")
	in := func(zone string, ago uint64, outcomes map[string]uint64) api.Gateway {
		return api.Gateway{HeartbeatMillisAgo: ago, NearReads: &api.NearReads{Zone: zone, Outcomes: outcomes}}
	}
	s.Members.Value.Gateways = []api.Gateway{
		in("west", 0, map[string]uint64{"follower": 600, "written": 30}),
		in("east", 0, nil),
		in("west", 0, map[string]uint64{"primary": 365, "no_lease": 5}),
		in("west", 60_000, map[string]uint64{"failed": 1000}),
		{ID: "without a zone"},
	}
	require.Contains(t, plainOf(s, 0),
		"near zone east reads 0 near 0%\nnear zone west reads 1000 near 96% written 3% no_lease 0.5%\n")
	require.Regexp(t, `ZONE +NEAR +OTHER READS *\neast +no reads *\nwest +96% +written 3%  no_lease 0.5%`,
		viewOf(s, Options{Width: 100, Height: 50}))
}
