package store_test

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
	"github.com/kringdb/kring/ring"
)

const groupSize = 5

// installGroup is the installs of the partitions 0 to groupSize-1. Each has a small value with a TTL, and a large one.
type installGroup struct {
	*storetest.Handle
	fs       *vfs.MemFS
	installs []store.Install
	flips    []entry.Record
	large    string
}

func openSeparating(t *testing.T, fs vfs.FS) *storetest.Handle {
	options := storetest.Small()
	options.FS, options.ValueCacheBytes, options.SeparateBytes = fs, 1<<20, 1000
	s, err := store.New("store", options)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	require.NoError(t, s.SetSettings(ring.Settings{Partitions: 8, Replicas: 1, MinInSync: 1, Level: ring.NewestLevel}))
	return storetest.NewHandle(t, s)
}

// addGroup adds all items. The even partitions cache their values.
func addGroup(t *testing.T) *installGroup {
	g := &installGroup{fs: vfs.NewCrashableMem(), large: storetest.Noise(1, 1200)}
	g.Handle = openSeparating(t, g.fs)
	primary, begin := openSeparating(t, vfs.NewMem()), g.Install
	for p := range ring.PartitionID(groupSize) {
		small := storetest.Put(1, 1, "small", fmt.Sprint(p))
		small.Attributes.ExpiresMillis = 1 << 41
		primary.Write(p, small, storetest.Put(2, 1, "large", fmt.Sprint(p, g.large)))
		from, err := primary.Snapshot(p)
		require.NoError(t, err)
		install, err := begin(p)
		require.NoError(t, err)
		if p%2 == 0 {
			install.CacheValues()
		}
		g.Append([]entry.Record{{Kind: entry.RecordOpen, Partition: p, Generation: install.Generation()}})
		require.NoError(t, install.Add(storetest.Items(t, from, 1<<20)))
		g.installs, g.flips = append(g.installs, install), append(g.flips, storetest.Flip(p, install, from))
		begin = install.Also
		require.NoError(t, from.Close())
	}
	return g
}

func TestGroupOfInstallsIsDurableWithoutItsAbortedMember(t *testing.T) {
	g := addGroup(t)
	require.NoError(t, g.installs[groupSize-1].Abort())
	require.NoError(t, g.installs[0].Finish())
	require.NoError(t, g.Await(g.Append(g.flips[:groupSize-1])))
	restarted := openSeparating(t, g.fs.CrashClone(vfs.CrashCloneCfg{}))
	for p := range ring.PartitionID(groupSize) {
		for key, want := range map[string]string{"small": fmt.Sprint(p), "large": fmt.Sprint(p, g.large)} {
			v, found, err := restarted.Get(p, []byte(key))
			require.NoError(t, err)
			require.Equal(t, p < groupSize-1, found)
			require.True(t, !found || want == string(v.Value), "%s of partition %d", key, p)
		}
		expired, _, err := restarted.Expired(p, 1<<42, 10)
		require.NoError(t, err)
		require.Equal(t, p < groupSize-1, len(expired) == 1)
	}
}

func TestFailedInstallFailsItsGroup(t *testing.T) {
	g := addGroup(t)
	last := g.installs[groupSize-1]
	require.ErrorIs(t, last.Add([]store.Item{{Key: []byte("Dz"), Value: make([]byte, 40)}}), store.ErrMalformed)
	require.NoError(t, last.Abort())
	require.ErrorIs(t, g.installs[0].Finish(), store.ErrMalformed)
	for _, install := range g.installs {
		require.NoError(t, install.Abort())
	}
	names, err := g.fs.List("store/data")
	require.NoError(t, err)
	require.NotRegexp(t, `incoming-\d`, fmt.Sprint(names))
}

func TestInstallFillsTheCache(t *testing.T) {
	g := addGroup(t)
	require.NoError(t, g.installs[0].Finish())
	_, found, err := g.Get(0, []byte("small"))
	require.NoError(t, err)
	require.False(t, found, "no read sees it before the flip")
	require.NoError(t, g.Await(g.Append(g.flips)))
	read := func(p ring.PartitionID, key string) (value string, hit bool) {
		before := g.Stats().CacheHits
		v, _, err := g.Get(p, []byte(key))
		require.NoError(t, err)
		return string(v.Value), g.Stats().CacheHits > before
	}
	for p := range ring.PartitionID(groupSize) {
		value, hit := read(p, "large")
		require.Equal(t, fmt.Sprint(p, g.large), value)
		require.Equal(t, p%2 == 0, hit)
	}
	g.Write(0, storetest.Put(3, 1, "small", "newer"))
	require.NoError(t, g.Flush())
	value, _ := read(0, "small")
	require.Equal(t, "newer", value)
}
