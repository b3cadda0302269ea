package node

import (
	"bytes"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/internal/testkit/seeded"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// fileKinds are patterns for the names of all files in a node's directory. The kinds with the most cases come more often.
var fileKinds = []string{
	"*.sst", "*.val", "*.log", "MANIFEST-*", "*.sst", "*.val", "*.log", "MANIFEST-*", "*.sst", "marker.*", "OPTIONS-*",
	"IDENTITY STARTS SETTINGS RESTORED", "ACCESS HISTORY CHECK DAMAGE SYNCED LOCK RESERVE README",
}

// TestAnyDamage damages one file of a node. The seed chooses the kind of file, the damage, whether the node runs, and whether
// it has got its copies by a move.
//
// No client may get a wrong answer or an error. After one check, the node's store must be complete, also after a crash. A
// running node must neither stop nor give up its store.
func TestAnyDamage(t *testing.T) {
	slowtest.Mark(t)
	for seed := range seeded.Each(t, 0, uint64(len(fileKinds))) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble.Run(t, func(t *testing.T) { anyDamage(t, seed) })
		})
	}
}

func anyDamage(t *testing.T, seed uint64) {
	f := newFragile(t, seed, 3, threeCopies)
	m, kind := f.members[0], fileKinds[seed%uint64(len(fileKinds))]
	snapshotEnded, running, crashed, readFirst := f.rng.IntN(2) == 0, f.rng.IntN(2) == 0, f.rng.IntN(2) == 0, f.rng.IntN(2) == 0
	t.Logf("transferred %t, running %t, crashed %t, read first %t", snapshotEnded, running, crashed, readFirst)
	f.prepare(m, snapshotEnded)
	before := m.node.self()
	if running {
		f.lead(m)
		synctest.Wait()
		f.damage(m, kind)
	} else {
		f.stopOrCrash(m, crashed)
		f.damage(m, kind)
		f.start(m)
		await.Until(t, "the node has the partition map", m.node.isClusterFormed)
		f.lead(m)
	}
	if kind == "*.val" || kind == "OPTIONS-*" {
		require.Equal(t, before, m.node.self(), "no start needs such a file")
	}
	if readFirst {
		f.requireAnswers()
	}
	f.requireIntact(m, func() { f.write(8) })
	f.requireAnswers()
	f.requireStore(m)

	repaired := m.node.self()
	f.stopOrCrash(m, true)
	f.start(m)
	await.Until(t, "the node has the partition map", m.node.isClusterFormed)
	if !running || kind != "marker.*" { // only a start looks for these
		require.Equal(t, repaired, m.node.self(), "the check has left damage")
	}
	f.write(2)
	f.healthy()
	f.requireStore(m)
	require.Zero(t, f.requireIntact(m, func() {}).GetRepaired(), "the first check has left damage")
}

// prepare gives m files of every kind.
func (f *fragile) prepare(m *member, snapshotEnded bool) {
	f.write(120)
	f.age()
	if snapshotEnded {
		f.wipe(m)
		f.healthy()
	}
	require.NoError(f.t, m.store.RaiseTablesAbove(1))
	for range f.rng.IntN(3) {
		f.write(15)
		f.age()
	}
	f.write(f.rng.IntN(10))
}

func (f *fragile) stopOrCrash(m *member, crash bool) {
	if crash {
		f.powerCut(m, f.rng)
	} else {
		f.kill(m)
	}
}

// damage flips a bit in a file of a kind, overwrites a sector of it, cuts it or deletes it.
func (f *fragile) damage(m *member, kind string) {
	paths := slices.DeleteFunc(f.files(m, string(m.id)), func(name string) bool {
		known := slices.ContainsFunc(fileKinds, func(kind string) bool { return isKind(name, kind) })
		require.True(f.t, known || strings.HasSuffix(name, ".new"), "fileKinds lacks %s", name)
		return !isKind(name, kind)
	})
	require.NotEmpty(f.t, paths, kind)
	fs, name := f.disks[m.id], paths[f.rng.IntN(len(paths))]
	content := f.content(m, name)
	how, at := f.rng.IntN(5), 0
	if used := len(bytes.TrimRight(content, "\x00")); used == 0 {
		how = 0
	} else {
		at = f.rng.IntN(used)
		if f.rng.IntN(4) == 0 { // the end has footers and the newest records
			at = used - 1 - at%1000%used
		}
	}
	f.t.Logf("%s %s at %d of %d", [...]string{"delete", "cut", "overwrite", "flip", "flip"}[how], name, at, len(content))
	switch how {
	case 0:
		require.NoError(f.t, fs.Remove(name))
	case 1: // the file system in memory cannot cut an open file, so open handles see zeros instead
		f.overwrite(m, name, at, make([]byte, len(content)-at))
		require.NoError(f.t, fs.Remove(name))
		f.overwrite(m, name, 0, content[:at])
	case 2:
		f.overwrite(m, name, at, f.noise(min(512, len(content)-at)))
	default:
		f.overwrite(m, name, at, []byte{content[at] ^ 1<<f.rng.IntN(8)})
	}
	syncNames(f.t, fs, path.Dir(name))
}

func isKind(name, kind string) bool {
	return slices.ContainsFunc(strings.Fields(kind), func(pattern string) bool {
		ok, err := path.Match(pattern, path.Base(name))
		return ok && err == nil
	})
}

func syncNames(t testing.TB, fs vfs.FS, dir string) {
	d, err := fs.OpenDir(dir)
	require.NoError(t, err)
	require.NoError(t, d.Sync())
	require.NoError(t, d.Close())
}
