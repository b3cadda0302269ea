package adopt

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/ring"
)

func TestNewerSettingsWinAndUndatedOnesDestroyNothing(t *testing.T) {
	settings := func(revision uint64, replicas uint32, rules ...ring.DefaultTTL) ring.Settings {
		ttls, err := ring.NewDefaultTTLs(rules)
		require.NoError(t, err)
		return ring.Settings{ClusterID: "c", Partitions: 1, Replicas: replicas, MinInSync: 1, Revision: revision, DefaultTTLs: ttls}
	}
	short, long, exempt := ring.DefaultTTL{Prefix: "a/", Millis: 1}, ring.DefaultTTL{Prefix: "a/", Millis: 9}, ring.DefaultTTL{Prefix: "a/b/"}
	for name, c := range map[string]struct {
		backup, disk, want ring.Settings
		asks               bool
	}{
		"a removed TTL":        {settings(5, 2, short), settings(9, 3), settings(9, 3), false},
		"a new TTL":            {settings(5, 3), settings(9, 2, short), settings(9, 2, short), false},
		"an older disk":        {settings(9, 2, short), settings(5, 3), settings(9, 2, short), false},
		"an undated backup":    {settings(0, 3), settings(9, 2, short), settings(9, 2, short), false},
		"undated and the same": {settings(0, 2, short), settings(0, 2, short), settings(0, 2, short), false},
		"undated":              {settings(0, 2, short), settings(0, 3), settings(0, 3), true},
		"undated, reversed":    {settings(0, 3), settings(0, 2, short), settings(0, 3), true},
		"undated exemption":    {settings(0, 2, short, exempt), settings(0, 2, long), settings(0, 2, long, exempt), true},
	} {
		e := &Evidence{ClusterID: "c", BaseTable: &ring.Table{Settings: c.backup}, records: map[ring.NodeID]*Records{"n1": {clusterID: "c", settings: c.disk}}}
		f := new(Result)
		require.Equal(t, c.want, e.mergeSettings(e.BaseTable, f), name)
		require.Equal(t, c.asks, f.SettingsWarning != "", name)
	}
}
