package core

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/ring/client"
)

func TestHeartbeatsReportOnlyRecentZoneReads(t *testing.T) {
	var z zoneReads
	now := time.Unix(100, 0)
	require.Nil(t, z.recent(client.Stats{}, now))
	after := func(d time.Duration, reads client.ZoneReads) map[string]uint64 {
		now = now.Add(d)
		return z.recent(client.Stats{Zone: "a", ZoneReads: reads}, now).GetOutcomes()
	}
	require.Empty(t, after(0, client.ZoneReads{}))
	require.Equal(t, map[string]uint64{"no_lease": 3}, after(zoneReadsInterval, client.ZoneReads{NoLease: 3}))
	require.Equal(t, map[string]uint64{"no_lease": 3, "follower": 5}, after(time.Second, client.ZoneReads{NoLease: 3, Follower: 5}))
	require.Equal(t, map[string]uint64{"follower": 9}, after(zoneReadsInterval, client.ZoneReads{NoLease: 3, Follower: 9}))
}
