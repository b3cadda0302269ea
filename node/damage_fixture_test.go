package node

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

const (
	fragilePartitions = 2
	fragileKeys       = 96
	fragileLarge      = 2 << 10 // values of this length are in value files
	fragileRetain     = 100 * time.Millisecond
)

// fragile is a virtual cluster whose files a test damages. It knows what each key must hold.
type fragile struct {
	*virtual
	rng      *rand.Rand
	client   *client.Client
	want     map[string][]byte // nil: the key is absent
	expiring map[string]bool
}

func newFragile(t *testing.T, seed uint64, nodes int, settings ring.Settings) *fragile {
	f := &fragile{
		virtual: unstartedVirtual(t), rng: rand.New(rand.NewPCG(seed, 0)),
		want: make(map[string][]byte), expiring: make(map[string]bool),
	}
	f.disk = f.openStore
	settings.Partitions, settings.Level = fragilePartitions, ring.NewestLevel
	f.startAll(nodes, settings)
	f.client = f.cluster.client()
	return f
}

// openStore replaces a damaged directory, as the node's process does.
func (f *fragile) openStore(m *member) (store.Store, error) {
	if f.disks[m.id] == nil {
		f.disks[m.id] = vfs.NewCrashableMem()
	}
	dir, o := string(m.id), store.Options{
		FS: orderedFS{f.disks[m.id]}, Node: m.id, SegmentBytes: 32 << 10, MemTableBytes: 256 << 10, CacheBytes: 1, ValueCacheBytes: -1,
		RetainFor: fragileRetain, RetainBytes: 64 << 10, RetainMoreBytes: 64 << 10,
	}
	s, err := store.New(dir, o)
	if !store.Damaged(err) {
		return s, err
	}
	f.t.Logf("%s is replaced: %v", m.id, err)
	if err := store.Quarantine(o.FS, dir, err); err != nil {
		return nil, err
	}
	s, _, err = store.Replace(dir, o, func(store.Identity, uint64) error { return nil })
	return s, err
}

func (f *fragile) noise(n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(f.rng.Uint32())
	}
	return b
}

func (f *fragile) put(key string, value []byte, options ...client.Option) {
	_, err := f.client.Put(f.t.Context(), []byte(key), value, options...)
	require.NoError(f.t, err, key)
	f.want[key], f.expiring[key] = value, false
}

// write changes some keys, in every way that leaves another kind of record.
func (f *fragile) write(count int) {
	for range count {
		key := fmt.Sprintf("key-%02d", f.rng.IntN(fragileKeys))
		switch f.rng.IntN(8) {
		case 0:
			_, err := f.client.Delete(f.t.Context(), []byte(key))
			require.NoError(f.t, err, key)
			f.want[key], f.expiring[key] = nil, false
		case 1:
			f.put(key, f.noise(300), client.TTL(time.Hour))
			f.expiring[key] = true
		case 2:
			f.put(key, f.noise(300), client.Once(fmt.Sprint(f.rng.Uint64())))
		case 3, 4, 5:
			f.put(key, f.noise(fragileLarge))
		default:
			f.put(key, f.noise(1000))
		}
	}
}

// age flushes all stores, so that they keep no more log than their newest segment.
func (f *fragile) age() {
	f.awaitApplied()
	f.pass(fragileRetain)
	for _, m := range f.members {
		require.NoError(f.t, m.store.Flush())
	}
}

// awaitApplied waits until all nodes have applied the same entries.
func (f *fragile) awaitApplied() {
	await.Until(f.t, "all nodes have applied everything", func() bool {
		for id := range ring.PartitionID(fragilePartitions) {
			for _, m := range f.members {
				if m.store.LastApplied(id) != f.members[0].store.LastApplied(id) {
					return false
				}
			}
		}
		return true
	})
}

// lead makes m the primary of all partitions, so that clients read its copies. If its log has lost its end, m hands them
// back. It gets them again when it has caught up, because another primary needs time to send it what it lacks.
func (f *fragile) lead(m *member) {
	f.healthy()
	assigned := make(map[ring.PartitionID]bool)
	await.Until(f.t, "the node is the only primary", func() bool {
		for _, p := range f.coordinator.current().Partitions {
			if p.Primary != m.node.self() && p.IsInSync(m.node.self()) && (!assigned[p.ID] || !f.isBehind(m, p.ID)) {
				assigned[p.ID] = true
				f.coordinator.decide(f.t, p.ID, func(p *ring.Partition) { p.Primary = m.node.self() })
			}
		}
		primaries, _ := m.node.partitionCounts()
		return primaries == fragilePartitions
	})
}

// isBehind reports whether another node has applied more entries of a partition than m.
func (f *fragile) isBehind(m *member, id ring.PartitionID) bool {
	return slices.ContainsFunc(f.members, func(other *member) bool {
		return other.store.LastApplied(id) > m.store.LastApplied(id)
	})
}

// requireAnswers lists and reads all keys as a client. No request may fail.
func (f *fragile) requireAnswers() {
	listed := make(map[string][]byte)
	for item, err := range f.client.Scan(f.t.Context(), client.Range{Values: true}) {
		require.NoError(f.t, err)
		listed[string(item.Key)] = item.Value
	}
	for _, key := range slices.Sorted(maps.Keys(f.want)) {
		got, err := f.client.Get(f.t.Context(), []byte(key))
		if kverr.CodeOf(err) != kverr.NotFound {
			require.NoError(f.t, err, key)
		}
		require.True(f.t, bytes.Equal(f.want[key], got.Value) && bytes.Equal(f.want[key], listed[key]), "%s is wrong", key)
	}
}

// requireStore compares m's own store with what clients have written, including its indexes.
func (f *fragile) requireStore(m *member) {
	f.awaitApplied()
	expiring := make(map[string]bool)
	for id := range ring.PartitionID(fragilePartitions) {
		due, _, err := m.store.Expired(id, 1<<62, 10*fragileKeys)
		require.NoError(f.t, err)
		for _, x := range due {
			expiring[string(x.Key)] = true
		}
	}
	for key, want := range f.want {
		got, _, err := m.store.Get(ring.PartitionOf([]byte(key), fragilePartitions), []byte(key))
		require.NoError(f.t, err, key)
		require.True(f.t, bytes.Equal(want, got.Value), "%s is wrong", key)
		require.Equal(f.t, f.expiring[key], expiring[key], "the index of expiries has %s", key)
	}
	for id := range ring.PartitionID(fragilePartitions) {
		require.Equal(f.t, f.answerKeys(f.members[len(f.members)-1], id), f.answerKeys(m, id))
	}
}

// answerKeys returns the keys of the stored answers to idempotent requests.
func (f *fragile) answerKeys(m *member, id ring.PartitionID) (keys []string) {
	snapshot, err := m.store.Snapshot(id)
	require.NoError(f.t, err)
	defer func() { require.NoError(f.t, snapshot.Close()) }()
	for {
		items, err := snapshot.Next(nil, 1<<20)
		require.NoError(f.t, err)
		if len(items) == 0 {
			return keys
		}
		for _, item := range items {
			if item.Key[0] == 'R' {
				keys = append(keys, string(item.Key))
			}
		}
	}
}

// check runs a check on m to its end. It calls meanwhile after the start.
func (f *fragile) check(m *member, meanwhile func()) *kringv1.CheckState {
	begun, err := m.node.checker.StartCheck(f.t.Context(), nil)
	require.NoError(f.t, err)
	meanwhile()
	var state *kringv1.CheckState
	await.Until(f.t, "the check is complete", func() bool {
		require.Empty(f.t, m.done, "the node has stopped")
		state = m.node.checker.State()
		return state.GetCompleted() > begun.GetCompleted() || state.GetDamage() != ""
	})
	return state
}

// requireIntact requires that a check of m leaves no damage and finds no difference.
func (f *fragile) requireIntact(m *member, meanwhile func()) *kringv1.CheckState {
	state := f.check(m, meanwhile)
	require.Empty(f.t, state.GetDamage())
	require.Empty(f.t, state.GetDifferences())
	require.Zero(f.t, state.GetLostValues()+state.GetNotCompared())
	return state
}

// files returns the paths of all files below dir, sorted.
func (f *fragile) files(m *member, dir string) (paths []string) {
	fs := f.disks[m.id]
	names, err := fs.List(dir)
	require.NoError(f.t, err)
	slices.Sort(names)
	for _, name := range names {
		path := fs.PathJoin(dir, name)
		if info, err := fs.Stat(path); err == nil && info.IsDir() {
			paths = append(paths, f.files(m, path)...)
		} else if err == nil {
			paths = append(paths, path)
		}
	}
	return paths
}

func (f *fragile) content(m *member, path string) []byte {
	file, err := f.disks[m.id].Open(path)
	require.NoError(f.t, err)
	b, err := io.ReadAll(file)
	require.NoError(f.t, errors.Join(err, file.Close()))
	return b
}

// overwrite changes bytes of a file in place, so that open handles see them.
func (f *fragile) overwrite(m *member, path string, at int, b []byte) {
	file, err := f.disks[m.id].OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	require.NoError(f.t, err)
	_, err = file.WriteAt(b, int64(at))
	require.NoError(f.t, errors.Join(err, file.Sync(), file.Close()))
}

// flipValue flips a bit of a key's value in each of m's files that has it and whose name ends in suffix.
func (f *fragile) flipValue(m *member, key, suffix string) {
	flipped := false
	for _, path := range f.files(m, string(m.id)) {
		if at := bytes.Index(f.content(m, path), f.want[key]); at >= 0 && strings.HasSuffix(path, suffix) {
			f.overwrite(m, path, at, []byte{f.want[key][0] ^ 1})
			flipped = true
		}
	}
	require.True(f.t, flipped, "no file of %s has the value of %s", m.id, key)
}

// wipe restarts m with an empty disk.
func (f *fragile) wipe(m *member) {
	f.kill(m)
	delete(f.disks, m.id)
	f.start(m)
	await.Until(f.t, "the node has the partition map", m.node.isClusterFormed)
}
