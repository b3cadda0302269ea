package backup

import (
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/ring"
)

var quiet = archive.RunOptions{Parallel: 1, Notify: func(string) {}, Progress: func(string, int64, int64) {}}

func taking() TakeOptions { return TakeOptions{RunOptions: quiet, fileBytes: 500} }

func take(t *testing.T, c *model, to *memory) *TakeResult {
	t.Helper()
	taken, err := Take(t.Context(), c, to, taking())
	require.NoError(t, err)
	return taken
}

func backedUp(t *testing.T) (*model, *memory) {
	t.Helper()
	c, to := newModel("source", 4, 1), newMemory()
	c.churn(100)
	take(t, c, to)
	return c, to
}

// requireMoments checks that no backup is damaged, and that each has the cluster's state at its moment.
func requireMoments(t *testing.T, c *model, to *memory) (complete int) {
	t.Helper()
	infos, err := readback.Verify(t.Context(), to, quiet)
	require.NoError(t, err)
	for _, info := range infos {
		require.Empty(t, info.Problem)
		if info.State == archive.Unfinished {
			continue
		}
		complete++
		for _, prefix := range []string{"", "b/1"} {
			into, o := newModel(c.id, 1, 1), restoringAll()
			o.At, o.Prefix, o.ToPrefix, o.Versions, o.BatchKeys = info.Moment, []byte(prefix), []byte(prefix), readback.VersionsKeep, 0
			want := below(c.moments[info.Moment.UnixMilli()], prefix)
			result, err := readback.Restore(t.Context(), into, &memory{files: maps.Clone(to.files)}, o)
			if len(want) == 0 {
				require.ErrorContains(t, err, "has no keys")
				continue
			}
			require.NoError(t, err)
			require.Equal(t, want, into.values())
			require.EqualValues(t, len(want), result.Written)
		}
	}
	return complete
}

// TestEveryBackupIsOneMoment runs backups while keys change, logs are trimmed, operators drop committed entries, and runs
// are cut off.
func TestEveryBackupIsOneMoment(t *testing.T) {
	slowtest.Mark(t)
	for seed := range uint64(100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			c, to, faults := newModel("source", 3, seed), newMemory(), 0
			c.churn(60)
			c.between = func() {
				c.churn(c.random.IntN(2))
				if faults == 0 || c.random.IntN(10) > 0 {
					return
				}
				l := &c.logs[c.random.IntN(len(c.logs))]
				faults--
				if c.random.IntN(5) == 0 {
					l.floor = l.last() + ring.OverrideGap
					l.entries = l.entries[:len(l.entries)*3/4]
				}
				l.trim = l.last()
			}
			for run := range 6 {
				c.churn(10)
				faults = 4
				o := taking()
				o.Keep.Last, o.roundDuration = 3, []time.Duration{-1, time.Hour}[seed%2] // -1: one page in each round
				if run%3 == 1 {
					to.arm(c.random.IntN(25))
				}
				if _, err := Take(t.Context(), c, to, o); err != nil {
					require.ErrorIs(t, err, errCut)
				}
				to.armed = false
			}
			held, err := readback.HeldLosses(t.Context(), to, quiet)
			require.NoError(t, err)
			require.InDelta(t, 3, requireMoments(t, c, to), float64(len(held)))
		})
	}
}

func TestBackupCutOffAtEveryCall(t *testing.T) {
	for _, ofTarget := range []bool{true, false} {
		resumed := false
		for calls, cut := 0, true; cut; calls++ {
			c, to := backedUp(t)
			whole := c.pages
			f := map[bool]*fuse{true: &to.fuse, false: &c.fuse}[ofTarget]
			f.arm(calls)
			o := taking()
			o.Full, o.Keep.Last = true, 1
			if _, err := Take(t.Context(), c, to, o); err != nil {
				require.ErrorIs(t, err, errCut)
			}
			cut, f.armed, c.pages = f.left < 0, false, 0
			require.Positive(t, requireMoments(t, c, to), "after %d calls", calls)

			to.files["notes.txt"], to.files[target.PartialPrefix+"1"] = nil, nil
			taken, err := Take(t.Context(), c, to, o)
			require.NoError(t, err)
			require.Equal(t, 1, requireMoments(t, c, to))
			require.Len(t, to.files, len(taken.Manifest.Files)+3, "only the manifest, the writer and the operator's file stay beside the data")
			require.Contains(t, to.files, "notes.txt")
			resumed = resumed || c.pages < whole/2
		}
		require.True(t, resumed)
	}
}

func TestIncrements(t *testing.T) {
	c, to := backedUp(t)
	c.put("new", "1")
	c.pages = 0
	require.Equal(t, "incremental", take(t, c, to).Kind)
	require.Zero(t, c.pages, "the log is enough")
	for range maxIncrements - 1 {
		require.Zero(t, take(t, c, to).NewBytes)
	}
	full := take(t, c, to)
	require.Equal(t, "full", full.Kind)
	delete(to.files, full.Manifest.Files[0].Name)
	require.Equal(t, "full", take(t, c, to).Kind, "no backup builds on a missing file")
}

func TestLogThatIsAlwaysTooShort(t *testing.T) {
	c := newModel("source", 1, 1)
	c.between = func() { c.churn(1); c.logs[0].trim = c.logs[0].last() }
	_, err := Take(t.Context(), c, newMemory(), taking())
	require.ErrorContains(t, err, "nodes drop the log of partition 0")
}

func TestTargetHasOneClusterAndOneWriter(t *testing.T) {
	c, to := backedUp(t)
	before := maps.Clone(to.files)
	_, err := Take(t.Context(), newModel("new", 4, 1), to, taking())
	require.ErrorContains(t, err, "give each cluster its own target")
	require.Equal(t, before, to.files)

	older, newer := taking(), taking()
	older.Full, older.Keep.Last, newer.Keep.Last, newer.Parallel = true, 1, 1, 4
	older.Progress = func(_ string, done, total int64) {
		if done == total {
			_, err := Take(t.Context(), c, to, newer)
			require.NoError(t, err)
		}
	}
	_, err = Take(t.Context(), c, to, older)
	require.ErrorContains(t, err, "has taken over")
	require.Equal(t, 1, requireMoments(t, c, to))
}

func TestDamageIsFoundBeforeAnyWrite(t *testing.T) {
	_, from := backedUp(t)
	delete(from.files, archive.ClaimFiles.Name(0))
	for name, good := range maps.Clone(from.files) {
		broken := [][]byte{nil, good[:len(good)-1]}
		for at := 0; at < len(good); at += 7 {
			b := slices.Clone(good)
			b[at] ^= 1
			broken = append(broken, b)
		}
		for _, from.files[name] = range broken {
			infos, err := readback.Verify(t.Context(), from, quiet)
			require.NoError(t, err)
			require.Contains(t, infos[0].Problem, name)
			into := newModel("source", 2, 1)
			_, err = readback.Restore(t.Context(), into, from, restoringAll())
			require.ErrorIs(t, err, archive.ErrDamaged)
			require.Empty(t, into.values())
			require.Empty(t, into.notes)
			delete(from.files, archive.DamagedPrefix+name)
		}
		from.files[name] = good
	}
}

// FuzzDecoders gives every input the right checksum, so that it reaches the decoders.
func FuzzDecoders(f *testing.F) {
	f.Add([]byte(`{"partitions":[{"seq":1}],"files":[{"name":"data-AAAAAAAAAAAAAAAAAAAAAAAAAA.zst","bytes":9,"index_bytes":2}]}`), uint8(0))
	f.Add([]byte(`[{"partition":1,"kind":"full","bytes":3,"records":1}]`), uint8(0))
	f.Add([]byte("\n\x06\n\x01a\x12\x01v\n\x05\n\x01b\x20\x01"), uint8(2))
	f.Add([]byte(`{"cluster":{"replicas":3},"access":"EgMKAWE="}`), uint8(0))
	f.Add([]byte("restoring-1-2-01234567-89abcdef"), uint8(0))
	f.Fuzz(func(t *testing.T, b []byte, count uint8) {
		if m, err := archive.DecodeManifest(archive.CheckpointFiles.Name(0), fmt.Appendf(nil, `{"format":1,"sha256":%q,"backup":%s}`, archive.Checksum(b), b)); err == nil {
			for _, f := range m.Files {
				require.NotContains(t, f.Name, "/")
			}
		}
		packed, err := archive.Compress(b)
		require.NoError(t, err)
		if pages, err := archive.DecodeIndex(archive.File{Bytes: 100, IndexSHA256: archive.Checksum(packed)}, packed, 2, archive.Decompress); err == nil {
			for _, p := range pages {
				require.True(t, p.Offset >= 0 && p.Offset+p.Bytes <= 100 && p.Partition < 2)
			}
		}
		if _, err := (&archive.Manifest{Settings: packed}).ReadSettings(quiet.SecretKeys); err != nil {
			require.ErrorIs(t, err, archive.ErrDamaged)
		}
		for _, pin := range (archive.Listing{string(b): 0}).Pins() {
			require.Equal(t, string(b), pin.Name())
		}
		require.Equal(t, b != nil, (&archive.Position{Mark: b}).DecodedMark() != nil)
		p := archive.Page{CRC: crc32.Checksum(packed, archive.Castagnoli), Records: uint32(count)}
		if _, err := p.Decode(packed, archive.Decompress); err != nil {
			require.ErrorIs(t, err, archive.ErrDamaged)
		}
	})
}

func TestIncrementNeedsAProof(t *testing.T) {
	trim := func(c *model) {
		for i := range c.logs {
			c.logs[i].trim = c.logs[i].last()
		}
	}
	for name, tc := range map[string]struct {
		event         func(c *model, before disks)
		marks, legacy string // the kind of the next backup
	}{
		"nothing":                {func(*model, disks) {}, "incremental", "incremental"},
		"a short log":            {func(c *model, _ disks) { c.churn(20); trim(c) }, "incremental", "incremental"},
		"a restart":              {func(c *model, _ disks) { c.restart() }, "incremental", "full"},
		"a restart, short log":   {func(c *model, _ disks) { c.restart(); trim(c) }, "full", "full"},
		"a rollback":             {func(c *model, d disks) { c.setBack(d); c.churn(200) }, "full", "full"},
		"a rollback, short log":  {func(c *model, d disks) { c.setBack(d); c.churn(200); trim(c) }, "full", "full"},
		"a rollback with memory": {func(c *model, d disks) { c.setBack(d); c.run--; c.churn(200); trim(c) }, "full", "full"},
	} {
		for noMarks, want := range map[bool]string{false: tc.marks, true: tc.legacy} {
			c, to := newModel("source", 4, 1), newMemory()
			c.noMarks = noMarks
			c.churn(50)
			before := c.snapshot()
			c.restart()
			c.churn(50)
			take(t, c, to)
			tc.event(c, before)
			require.Equal(t, want, take(t, c, to).Kind, "%s, no marks: %t", name, noMarks)
			require.Equal(t, 2, requireMoments(t, c, to))
		}
	}
}

// corrupt changes a bit of a file, and returns a function that repairs it.
func corrupt(to *memory, name string) (repair func()) {
	good := to.files[name]
	to.files[name] = slices.Clone(good)
	to.files[name][0] ^= 1
	return func() { to.files[name] = good }
}

func TestNoBackupBuildsOnKnownDamage(t *testing.T) {
	for name, find := range map[string]func(*memory){
		"verify": func(to *memory) {
			_, err := readback.Verify(t.Context(), to, quiet)
			require.NoError(t, err)
		},
		"restore": func(to *memory) {
			_, err := readback.Restore(t.Context(), newModel("source", 1, 1), to, restoringAll())
			require.ErrorIs(t, err, archive.ErrDamaged)
		},
	} {
		c, to := backedUp(t)
		repair := corrupt(to, take(t, c, to).Manifest.Files[0].Name)
		find(to)
		require.Equal(t, "full", take(t, c, to).Kind, name)
		repair()
		require.Equal(t, 3, requireMoments(t, c, to))
		infos, err := readback.List(t.Context(), to, quiet)
		require.NoError(t, err)
		require.Equal(t, archive.Complete, infos[0].State, "verify has removed the mark")
	}
}

func TestResumedBackupChecksItsFiles(t *testing.T) {
	c, to := newModel("source", 4, 1), newMemory()
	c.churn(200)
	to.full = func() bool { return len(to.files) > 4 }
	_, err := Take(t.Context(), c, to, taking())
	require.ErrorIs(t, err, target.ErrFull)
	to.full = nil
	checkpoint, err := archive.ReadManifest(t.Context(), to, archive.CheckpointFiles.Name(0))
	require.NoError(t, err)
	corrupt(to, checkpoint.Files[0].Name)
	take(t, c, to)
	require.Equal(t, 1, requireMoments(t, c, to))
}

func TestTargetThatForbidsOverwritesAndDeletes(t *testing.T) {
	c, to := newModel("source", 4, 1), newMemory()
	to.immutable = true
	c.churn(200)
	take(t, c, to)
	whole, o := c.pages, taking()
	o.Full, o.Keep.Last = true, 1
	c.pages, c.between = 0, func() {
		if c.pages == whole-2 && !c.armed {
			c.arm(0)
		}
	}
	_, err := Take(t.Context(), c, to, o)
	require.ErrorIs(t, err, errCut)
	c.pages, c.between, c.armed = 0, func() {}, false
	_, err = Take(t.Context(), c, to, o)
	require.NoError(t, err)
	require.Less(t, c.pages, whole, "the backup has resumed")
	require.Equal(t, "incremental", take(t, c, to).Kind)
	require.Equal(t, 3, requireMoments(t, c, to))
	_, err = Prune(t.Context(), c, to, quiet, o.Keep, false)
	require.ErrorIs(t, err, target.ErrRefused)

	o.Progress = func(phase string, done, total int64) {
		if phase == "copying" && done == total {
			take(t, c, to)
		}
	}
	_, err = Take(t.Context(), c, to, o)
	require.ErrorContains(t, err, "has taken over")
}

// The run before has lost its claim, and writes one last checkpoint.
func TestLateCheckpointOfAnotherRunStopsNoBackup(t *testing.T) {
	for _, taken := range []int{0, 2} {
		c, to := newModel("source", 4, 1), newMemory()
		to.immutable = true
		c.churn(200)
		name, planted := archive.CheckpointFiles.Name(taken), false
		to.full = func() bool {
			if _, due := to.files[archive.CheckpointFiles.Name(max(taken-1, 0))]; !planted && (due || taken == 0 && len(to.files) > 0) {
				to.files[name], planted = []byte("late"), true
			}
			return false
		}
		take(t, c, to)
		require.Equal(t, "late", string(to.files[name]))
		require.Equal(t, 1, requireMoments(t, c, to))
	}
}

func TestOneUnreadableFileHidesNoBackup(t *testing.T) {
	c, to := newModel("source", 2, 1), newMemory()
	c.churn(50)
	var backups []*TakeResult
	o := taking()
	o.Full = true
	for range 4 {
		taken, err := Take(t.Context(), c, to, o)
		require.NoError(t, err)
		backups = append(backups, taken)
	}
	to.reading = func(name string) error {
		switch name {
		case backups[0].Manifest.Files[0].Name: // a prune comes between
			delete(to.files, archive.ManifestName(backups[0].Moment))
			delete(to.files, name)
		case archive.ManifestName(backups[1].Moment), backups[3].Manifest.Files[0].Name, archive.CheckpointFiles.Name(0):
			return target.ErrArchived
		}
		return nil
	}
	infos, err := readback.Verify(t.Context(), to, quiet)
	require.NoError(t, err)
	var states []string
	for _, info := range infos {
		states = append(states, info.State)
	}
	require.Equal(t, []string{archive.Unreadable, archive.Complete, archive.Unreadable}, states)
	require.NotNil(t, infos[1].Keys)
	take(t, c, to)
}

func TestRestartedScheduleWaits(t *testing.T) {
	c, to := newModel("source", 2, 1), newMemory()
	due := func() time.Duration {
		wait, _, err := TimeUntilDue(t.Context(), c, to, taking(), time.Hour)
		require.NoError(t, err)
		return wait.Round(time.Minute)
	}
	require.Zero(t, due())
	take(t, c, to)
	c.millis += 20 * 60_000
	require.Equal(t, 40*time.Minute, due())
	c.millis += 41 * 60_000
	require.Zero(t, due())
	c.millis -= 24 * 3600_000
	require.Zero(t, due(), "a backup from the future delays no other")
}

func TestClockThatRepeatsItself(t *testing.T) {
	c, to := newModel("source", 1, 1), newMemory()
	for i, millis := range []int64{2000, 1000, 2000, 2000, 1000} {
		c.between = func() { c.millis = millis }
		c.put("k", fmt.Sprint(i))
		take(t, c, to)
		into := newModel("source", 1, 1)
		_, err := readback.Restore(t.Context(), into, to, restoringAll())
		require.NoError(t, err)
		require.Equal(t, c.values(), into.values())
	}
}
