package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/crypt"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/internal/tree"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func streaming() ContinuousOptions {
	return ContinuousOptions{TakeOptions: taking(), BackupInterval: time.Hour, OnBegin: func(string) {}, OnBackupDone: func(*TakeResult, time.Duration) {}, segmentBytes: 100}
}

// streamed is a stream whose steps the test takes.
type streamed struct {
	*continuousRun
	t    *testing.T
	c    *model
	to   *memory
	said []string
}

func startStream(t *testing.T, change ...func(*ContinuousOptions)) *streamed {
	s := &streamed{t: t, c: newModel("source", 4, 1), to: newMemory()}
	s.c.steady = true
	s.c.churn(100)
	s.restart(change...)
	require.NoError(t, s.takeBackup(t.Context()))
	require.Contains(t, s.said[0], "a period begins")
	s.said = nil
	return s
}

func (s *streamed) restart(change ...func(*ContinuousOptions)) {
	o := streaming()
	o.Notify = func(text string) { s.said = append(s.said, text) }
	for _, change := range change {
		change(&o)
	}
	var err error
	s.continuousRun, err = openContinuous(s.t.Context(), s.c, s.to, o)
	require.NoError(s.t, err)
}

// seconds changes keys and takes a step, count times. It returns the moments.
func (s *streamed) seconds(count int) (moments []time.Time) {
	s.t.Helper()
	for range count {
		s.c.churn(1 + s.c.random.IntN(15))
		moments = append(moments, s.cut())
	}
	return moments
}

func (s *streamed) cut() time.Time {
	s.t.Helper()
	at, err := s.saveCut(s.t.Context(), false)
	require.NoError(s.t, err)
	return archive.TimeFromMillis(at.UnixMillis)
}

func (s *streamed) restore(at time.Time, change ...func(*readback.RestoreOptions)) (*readback.RestoreResult, map[string]string, error) {
	into, o := newModel("source", 1, 1), restoringAll()
	o.At, o.BatchKeys = at, 0
	for _, change := range change {
		change(&o)
	}
	result, err := readback.Restore(s.t.Context(), into, s.to, o)
	return result, into.values(), err
}

func (s *streamed) requireMoments(moments []time.Time, change ...func(*readback.RestoreOptions)) {
	s.t.Helper()
	for _, moment := range moments {
		result, keys, err := s.restore(moment, change...)
		require.NoError(s.t, err)
		require.Equal(s.t, moment, result.Moment)
		require.Equal(s.t, s.c.moments[moment.UnixMilli()], keys)
	}
}

func (s *streamed) periods(verify bool) []readback.Period {
	s.t.Helper()
	periods, err := readback.Periods(s.t.Context(), s.to, quiet, verify)
	require.NoError(s.t, err)
	return periods
}

// segmentOf returns the file that completes a cut.
func (s *streamed) segmentOf(moment time.Time) string {
	for name := range s.to.files {
		if strings.HasPrefix(name, "stream/") && strings.HasSuffix(name, fmt.Sprint("-", moment.UnixMilli())) {
			return name
		}
	}
	s.t.Fatal("no segment has the moment", moment)
	return ""
}

func TestStreamRestoresEverySecond(t *testing.T) {
	s := startStream(t)
	first := s.baseBackup.Moment
	moments := s.seconds(archive.SegmentsPerFullHeader + 3)
	s.restart()
	s.c.failOver()
	moments = append(moments, s.seconds(3)...)
	require.NoError(t, s.takeBackup(t.Context()))
	take(t, s.c, s.to) // a backup by an operator
	s.c.restart()
	moments = append(moments, s.seconds(3)...)
	require.Len(t, s.said, 1, "it has only resumed")
	last := moments[len(moments)-1]
	require.Equal(t, []readback.Period{{From: first, To: last, State: archive.Complete}}, s.periods(true))
	s.requireMoments(slices.Concat(moments[:3], moments[len(moments)-9:]))
	s.requireMoments(moments[20:21], func(o *readback.RestoreOptions) { o.SpoolBytes = 1 })    // a restore with merges of temporary files
	s.requireMoments(moments[20:24], func(o *readback.RestoreOptions) { o.SpoolBytes = 1000 }) // a restore with the rest in memory
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))                                  // as in the container image

	for at, want := range map[time.Time]time.Time{{}: last, moments[5].Add(999 * time.Millisecond): moments[5], last.Add(time.Hour): last} {
		result, keys, err := s.restore(at, func(o *readback.RestoreOptions) { o.Prefix, o.ToPrefix = []byte("b/"), []byte("b/") })
		require.NoError(t, err)
		require.Equal(t, want, result.Moment)
		require.Equal(t, below(s.c.moments[want.UnixMilli()], "b/"), keys)
	}
}

// TestCutOffStream cuts a step off at each call, and starts the stream again. Half a cut must never be restored.
func TestCutOffStream(t *testing.T) {
	for calls := 0; ; calls++ {
		s := startStream(t)
		before := s.seconds(1)
		s.c.churn(40)
		s.to.arm(calls)
		_, err := s.saveCut(t.Context(), false)
		s.to.armed = false
		if err == nil {
			require.Greater(t, calls, 2, "the cut has several segments")
			return
		}
		result, keys, err := s.restore(archive.TimeFromMillis(s.c.millis))
		require.NoError(t, err)
		require.Equal(t, before[0], result.Moment)
		require.Equal(t, s.c.moments[before[0].UnixMilli()], keys)
		abandoned := archive.TimeFromMillis(s.c.millis)
		s.restart()
		s.requireMoments(append(before, s.cut()))
		result, _, err = s.restore(abandoned)
		require.NoError(t, err)
		require.Equal(t, before[0], result.Moment)
	}
}

func trimLogs(c *model) {
	for i := range c.logs {
		c.logs[i].trim = c.logs[i].last()
	}
}

func TestPeriodEnds(t *testing.T) {
	overtake := func(c *model, to []modelLog) {
		for i := range c.logs {
			for c.logs[i].last() < to[i].last() {
				c.append(&c.logs[i], nil)
			}
		}
	}
	for name, c := range map[string]struct {
		event func(s *streamed, old disks)
		says  string // empty: the period continues
	}{
		"failover of quiet partitions": {func(s *streamed, _ disks) { trimLogs(s.c); s.c.failOver() }, ""},
		"small step of the clock":      {func(s *streamed, _ disks) { s.c.millis -= 5000 }, ""},
		"restart of all nodes":         {func(s *streamed, _ disks) { s.c.restart() }, ""},
		"restart of all quiet nodes":   {func(s *streamed, _ disks) { trimLogs(s.c); s.c.restart() }, "cannot prove"},
		"failover long ago":            {func(s *streamed, _ disks) { trimLogs(s.c); s.c.failOver(); s.c.millis += 3600_000 }, "cannot prove"},
		"short logs":                   {func(s *streamed, _ disks) { s.c.churn(20); trimLogs(s.c) }, "--history"},
		"override":                     {func(s *streamed, _ disks) { s.c.logs[1].floor = 1 << 32 }, "overridden"},
		"large step of the clock":      {func(s *streamed, _ disks) { s.c.millis -= 3600_000 }, "clock"},
		"disks set back":               {func(s *streamed, old disks) { s.c.setBack(old) }, "set back"},
		"disks set back, and longer logs": {func(s *streamed, old disks) {
			logs := s.c.logs
			s.c.setBack(old)
			overtake(s.c, logs)
		}, "cannot prove"},
		"its backup deleted": {func(s *streamed, _ disks) {
			take(s.t, s.c, s.to)
			_, err := Delete(s.t.Context(), s.c, s.to, quiet, s.baseBackup.Moment, false)
			require.NoError(s.t, err)
			s.c.churn(1)
			s.c.millis += claimCheckInterval.Milliseconds()
		}, "deleted"},
	} {
		t.Run(name, func(t *testing.T) {
			s := startStream(t)
			old := s.c.snapshot()
			s.seconds(5)
			c.event(s, old)
			_, err := s.saveCut(t.Context(), true)
			require.NoError(t, s.endPeriod(err))
			if c.says == "" {
				require.Empty(t, s.said)
				_, keys, err := s.restore(time.Time{})
				require.NoError(t, err)
				require.Equal(t, s.c.values(), keys)
				require.Len(t, s.periods(true), 1)
				return
			}
			require.Contains(t, s.said[0], c.says)
			require.NoError(t, s.takeBackup(t.Context()))
			moments := s.seconds(2)
			s.requireMoments(moments)
			periods := s.periods(true)
			loss := map[string]string{"override": archive.LossByRecovery, "disks set back": archive.LossByRollback, "disks set back, and longer logs": archive.LossByRollback}[name]
			require.Equal(t, readback.Period{From: s.baseBackup.Moment, To: moments[1], State: archive.Complete, Follows: loss}, periods[len(periods)-1])
		})
	}
}

// TestDisksSetBackAfterCut: the logs then have other entries under the numbers of the cut, and still continue the marks.
func TestDisksSetBackAfterCut(t *testing.T) {
	s := startStream(t)
	s.seconds(3)
	old, calls := s.c.snapshot(), 0
	s.c.churn(20)
	s.c.between = func() {
		calls++
		if calls == 2 {
			s.c.setBack(old)
			s.c.churn(200)
		}
	}
	s.requireMoments([]time.Time{s.cut()})
}

func TestDamagedSegment(t *testing.T) {
	for name, harm := range map[string]func(files map[string][]byte, name, other string){
		"missing":   func(files map[string][]byte, name, _ string) { delete(files, name) },
		"flipped":   func(files map[string][]byte, name, _ string) { files[name][len(files[name])-2] ^= 1 },
		"empty":     func(files map[string][]byte, name, _ string) { files[name] = nil },
		"exchanged": func(files map[string][]byte, name, other string) { files[name] = files[other] },
	} {
		for _, harmed := range []int{2, 4} { // the second one is the last of its folder
			t.Run(fmt.Sprint(name, harmed), func(t *testing.T) {
				s := startStream(t)
				moments := s.seconds(5)
				s.restart()
				moments = append(moments, s.seconds(2)...)
				require.NoError(t, s.takeBackup(t.Context()))
				later := s.seconds(2)
				harm(s.to.files, s.segmentOf(moments[harmed]), s.segmentOf(moments[0]))
				_, keys, err := s.restore(moments[6])
				require.ErrorIs(t, err, archive.ErrDamaged)
				require.ErrorContains(t, err, "last good moment before it is "+archive.FormatMoment(moments[harmed-1]))
				require.Empty(t, keys)
				s.requireMoments(append(later, moments[harmed-1]))

				periods := s.periods(name != "missing")
				require.Len(t, periods, 2)
				require.Equal(t, []any{moments[harmed-1], archive.Damaged, archive.Complete}, []any{periods[0].To, periods[0].State, periods[1].State})
			})
		}
	}
}

func TestPause(t *testing.T) {
	s := startStream(t)
	before := s.seconds(2)
	s.c.millis += 60_000 // a minute without changes
	quiet := s.cut()
	s.c.millis += 60_000
	after := s.seconds(2)
	require.Equal(t, []readback.Period{{From: s.baseBackup.Moment, To: quiet, State: archive.Complete}, {From: after[0], To: after[1], State: archive.Complete}}, s.periods(false))
	for at, want := range map[time.Time]time.Time{quiet.Add(-time.Second): quiet.Add(-time.Second), quiet.Add(time.Minute): quiet} {
		var said string
		result, keys, err := s.restore(at, func(o *readback.RestoreOptions) { o.Notify = func(text string) { said = text } })
		require.NoError(t, err)
		require.Equal(t, want, result.Moment)
		require.Equal(t, s.c.moments[before[1].UnixMilli()], keys)
		require.Equal(t, at != want, strings.Contains(said, "has no moment between"))
	}
}

func TestSecondStreamTakesOver(t *testing.T) {
	s := startStream(t)
	moments := s.seconds(2)
	old := *s
	s.restart()
	old.seconds(2)
	moments = append(moments, s.seconds(2)...)
	s.c.millis += claimCheckInterval.Milliseconds()
	_, err := old.saveCut(t.Context(), true)
	require.ErrorIs(t, err, ErrSuperseded)
	s.requireMoments(append(moments, s.seconds(1)...))
}

func TestPruningOfSegments(t *testing.T) {
	s := startStream(t)
	var days [][]time.Time
	var backups []time.Time
	for range 4 {
		backups, days = append(backups, s.baseBackup.Moment), append(days, s.seconds(2))
		s.c.millis += 24 * 3600_000
		require.NoError(t, s.takeBackup(t.Context()))
	}
	prune := func(keep Retention) {
		_, err := Prune(t.Context(), s.c, s.to, quiet, keep, false)
		require.NoError(t, err)
	}
	s.c.notes["a/"] = &kringv1.RestoreNote{ToPrefix: []byte("a/"), MomentUnixMillis: days[1][1].UnixMilli()}
	prune(Retention{Last: 1})
	s.requireMoments(days[1])
	clear(s.c.notes)

	prune(Retention{Last: 1, Daily: 9})
	s.requireMoments(backups[1:2])
	require.Equal(t, s.baseBackup.Moment, s.periods(true)[0].From, "a daily backup keeps no segments")

	take(t, s.c, s.to)
	prune(Retention{Last: 1})
	s.requireMoments(s.seconds(2))
	for name := range s.to.files {
		require.True(t, !strings.HasPrefix(name, "stream") || name == "streamer" || strings.Contains(name, s.baseBackup.Folder), name)
	}
}

func TestRestoreOfSecondResumes(t *testing.T) {
	s := startStream(t)
	moment := s.seconds(3)[1]
	into, o := newModel("source", 1, 1), restoringAll()
	o.At, o.BatchKeys = moment, 2
	into.arm(12)
	_, err := readback.Restore(t.Context(), into, s.to, o)
	require.ErrorContains(t, err, "not complete")
	into.armed, o.At = false, time.Time{}
	result, err := readback.Restore(t.Context(), into, s.to, o)
	require.NoError(t, err)
	require.Equal(t, moment, result.Moment)
	require.Equal(t, s.c.moments[moment.UnixMilli()], into.values())
}

func TestEncryptedStream(t *testing.T) {
	public, secret := testKeys(t)
	encrypt := func(o *ContinuousOptions) { o.PublicKeys = public }
	s := startStream(t, encrypt)
	s.c.put("confidential", "confidential")
	moments := s.seconds(1)
	s.restart(encrypt)
	s.requireMoments(append(moments, s.seconds(1)...), func(o *readback.RestoreOptions) { o.SecretKeys = secret })
	_, _, err := s.restore(moments[0])
	require.ErrorIs(t, err, crypt.ErrWrongKey)
	require.Equal(t, archive.Complete, s.periods(true)[0].State, "the checksums need no key")
	name := s.segmentOf(moments[0])
	stored, err := archive.DecodeSegment(name, s.to.files[name], 4)
	require.NoError(t, err)
	require.True(t, crypt.IsEncrypted(stored.Body))

	s.restart(func(o *ContinuousOptions) { o.AllowUnencrypted = true })
	require.Contains(t, s.said[len(s.said)-1], "the encryption has changed")
}

func TestChanges(t *testing.T) {
	s := startStream(t)
	first := s.baseBackup.Moment
	s.c.put("user/1", "")
	s.c.put("user/10", "")
	put := s.cut()
	require.NoError(t, s.takeBackup(t.Context()))
	quiet := s.cut()
	s.c.delete("user/1")
	s.c.put(".redis/cursors/1", "")
	deleted := s.cut()
	changes := func(prefix string, exact bool, since, until time.Time) (all []string) {
		o := readback.ChangesOptions{RunOptions: s.RunOptions, Prefix: []byte(prefix), ExactKey: exact, Since: since, Until: until}
		_, err := readback.Changes(t.Context(), s.to, o, func(c readback.Change) error {
			all = append(all, fmt.Sprint(string(c.Key), c.Deleted, c.Before, c.Moment))
			return nil
		})
		require.NoError(t, err)
		return slices.Sorted(slices.Values(all))
	}
	wrote, removed := fmt.Sprint("user/1", false, first, put), fmt.Sprint("user/1", true, quiet, deleted)
	require.Equal(t, []string{wrote, removed}, changes("user/1", true, first, deleted))
	require.Equal(t, []string{removed}, changes("", false, put, deleted))
	require.Len(t, changes("user/", false, first, quiet), 2)
	require.Len(t, changes(".redis/cursors/", false, first, deleted), 1)
	require.Empty(t, s.said)
	require.Len(t, changes("user/", false, first.Add(-time.Hour), deleted), 3)
	require.Contains(t, s.said[0], "are not in the continuous backup")
	_, keys, err := s.restore(quiet)
	require.NoError(t, err)
	require.Contains(t, keys, "user/1")
}

// TestPagesAreNoKeys: a large collection is one key in every count and list.
func TestPagesAreNoKeys(t *testing.T) {
	s := startStream(t)
	since, want, name := s.baseBackup.Moment, int64(len(s.c.values())+1), tree.NewName("big")
	for _, key := range []string{"big", name.AnchorKey(), name.PageKey(1), name.PageKey(2), name.GarbageMarkKey(1)} {
		s.c.put(key, "")
	}
	require.NoError(t, s.takeBackup(t.Context()))

	infos, err := readback.Verify(t.Context(), s.to, quiet)
	require.NoError(t, err)
	require.Equal(t, want, *infos[1].Keys)
	result, _, err := s.restore(time.Time{}, func(o *readback.RestoreOptions) { o.DryRun = true })
	require.NoError(t, err)
	require.Equal(t, want, result.Written)
	for prefix, want := range map[string][]string{"": {"big"}, ".redis/p": nil} {
		var keys []string
		o := readback.ChangesOptions{RunOptions: quiet, Prefix: []byte(prefix), Since: since, Until: s.baseBackup.Moment}
		_, err = readback.Changes(t.Context(), s.to, o, func(c readback.Change) error {
			keys = append(keys, string(c.Key))
			return nil
		})
		require.NoError(t, err)
		require.Equal(t, want, keys)
	}
}

// counted counts the requests to a target.
type counted struct {
	*memory
	listings int
}

// Get also counts the requests for missing files, which the fuse omits.
func (c *counted) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	b, err := c.memory.Get(ctx, name, offset, length)
	if errors.Is(err, fs.ErrNotExist) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.left--
	}
	return b, err
}

func (c *counted) List(ctx context.Context) (map[string]int64, error) {
	c.mu.Lock()
	c.listings++
	c.mu.Unlock()
	return c.memory.List(ctx)
}

// TestStreamOnItsOwn runs the loops on virtual time: an idle hour, a change, and the end of a period.
func TestStreamOnItsOwn(t *testing.T) {
	_, err := archive.Compress(nil) // the encoder must not belong to the bubble
	require.NoError(t, err)
	_, err = archive.Decompress("", nil)
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		c, to, o, taken := newModel("source", 2, 1), &counted{memory: newMemory()}, streaming(), make(chan *TakeResult, 1)
		c.churn(10)
		c.millis, c.between = 0, func() { c.millis = time.Now().UnixMilli() - 1000 }
		o.BackupInterval, o.OnBackupDone = 10*time.Minute, func(t *TakeResult, _ time.Duration) { taken <- t }
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- Continuous(ctx, c, to, o) }()
		locked := func(after time.Duration, do func()) {
			<-time.After(after)
			synctest.Wait()
			c.mu.Lock()
			defer c.mu.Unlock()
			to.mu.Lock()
			defer to.mu.Unlock()
			do()
		}
		<-taken
		const calls = 1000
		locked(time.Minute, func() { to.listings = 0; to.arm(calls) })
		locked(time.Hour, func() {
			t.Logf("an idle hour: %d requests", calls-to.left)
			require.Less(t, calls-to.left, 200+int(time.Hour/idleMarkerInterval))
			require.EqualValues(t, time.Hour/auditInterval, to.listings)
			require.WithinDuration(t, time.Now(), archive.TimeFromMillis(c.streamed), reportInterval+2*cutInterval)
			c.churn(1)
		})
		require.Equal(t, "incremental", (<-taken).Kind)
		locked(time.Minute, func() { c.logs[0].floor = 1 << 32 })
		require.Equal(t, "full", (<-taken).Kind)
		stop()
		require.NoError(t, <-ended)
	})
}

func FuzzSegment(f *testing.F) {
	const name = "stream/1/1"
	records, err := (&kringv1.BackupRecords{Records: []*record{{Key: []byte("k")}}}).MarshalVT()
	require.NoError(f, err)
	body, err := (&kringv1.LogPages{Pages: []*kringv1.LogPage{{Partition: 1, Seq: 2, Records: records}}}).MarshalVT()
	require.NoError(f, err)
	f.Add([]byte(`{"name":"stream/1/1","positions":{"1":{"seq":2}}}`), body)
	f.Fuzz(func(t *testing.T, header, body []byte) {
		archive.ParseSegmentName("1", string(header))
		_, err := archive.DecodeSegment(name, archive.SealSegment(header), 2)
		require.Error(t, err)
		header, err = archive.Compress(header)
		require.NoError(t, err)
		s, err := archive.DecodeSegment(name, archive.SealSegment(slices.Concat([]byte{byte(len(header))}, header, body)), 2)
		var pages []archive.LogPage
		if err == nil {
			require.False(t, slices.ContainsFunc(slices.Collect(maps.Keys(s.Positions)), func(id uint32) bool { return id > 1 }))
			pages, err = s.Pages(func(_ string, b []byte) ([]byte, error) { return b, nil }, 2)
		}
		if err != nil {
			require.ErrorIs(t, err, archive.ErrDamaged)
		}
		require.False(t, slices.ContainsFunc(pages, func(p archive.LogPage) bool { return p.Partition > 1 }))
	})
}

// sink is a cluster that counts the keys of a restore, and the memory of this process meanwhile.
type sink struct {
	*model
	keys int
	peak uint64
}

func (s *sink) measure() {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.peak = max(s.peak, stats.HeapAlloc)
}

func (s *sink) RestoreKeys(_ context.Context, req *kringv1.RestoreKeysRequest) (*kringv1.RestoreKeysResponse, error) {
	s.measure()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keys += len(req.Records)
	return new(kringv1.RestoreKeysResponse), nil
}

// TestMemoryOfRestore restores an hour, six hours and a day of segments, in which every write has a new key.
func TestMemoryOfRestore(t *testing.T) {
	if os.Getenv("KRING_TEST_SEGMENTS") == "" {
		t.Skip("KRING_TEST_SEGMENTS=1 starts this test, which writes 86,400 segments")
	}
	const partitions, perSecond = 4, 40
	ctx, c := t.Context(), newModel("source", partitions, 1)
	to, err := target.Open(t.TempDir(), target.Options{Timeout: time.Minute})
	require.NoError(t, err)
	s, err := openContinuous(ctx, c, to, streaming())
	require.NoError(t, err)
	require.NoError(t, s.takeBackup(ctx))
	var peaks []uint64
	for second := 1; second <= 24*3600; second++ {
		p := &s.cursor.positions[second%partitions]
		var records kringv1.BackupRecords
		for i := range perSecond {
			records.Records = append(records.Records, &record{Key: fmt.Appendf(nil, "%d/%d", i, second), Value: make([]byte, 100)})
		}
		b, err := records.MarshalVT()
		require.NoError(t, err)
		s.cursor.addPage(&kringv1.LogPage{Partition: uint32(second % partitions), Since: p.Seq, Seq: p.Seq + 1, Records: b})
		p.Seq++
		require.NoError(t, s.cursor.emitSegment(&s.outbox, s.PublicKeys, s.cursor.moment+1000, false))
		require.NoError(t, s.outbox.flush(ctx))
		if !slices.Contains([]int{3600, 6 * 3600, 24 * 3600}, second) {
			continue
		}
		into, o, began, segments := &sink{model: newModel("source", 1, 1)}, restoringAll(), time.Now(), 0
		o.Parallel, o.BatchKeys, o.Progress = 4, 0, func(phase string, _, _ int64) {
			if phase != "reading the stream" {
				return
			}
			segments++
			if segments%200 == 0 {
				into.measure()
			}
		}
		_, err = readback.Restore(ctx, into, to, o)
		require.NoError(t, err)
		require.Equal(t, second*perSecond, into.keys)
		t.Logf("%d segments, %d keys: at most %d MiB of live heap, %s", second, into.keys, into.peak>>20, time.Since(began).Round(time.Second))
		peaks = append(peaks, into.peak)
	}
	require.Less(t, peaks[2], peaks[1]*3/2)
}

// TestDailyBackupBeforePeriod: the marker of the period still names the folder of that backup, whose segments are pruned.
func TestDailyBackupBeforePeriod(t *testing.T) {
	s := startStream(t)
	daily, pruned := s.baseBackup.Moment, s.seconds(2)
	s.c.millis += 24 * 3600_000
	require.NoError(t, s.takeBackup(t.Context()))
	moments := s.seconds(2)
	_, err := Prune(t.Context(), s.c, s.to, quiet, Retention{Daily: 2}, false)
	require.NoError(t, err)
	require.Equal(t, []readback.Period{{From: s.baseBackup.Moment, To: moments[1], State: archive.Complete}}, s.periods(true))
	result, _, err := s.restore(pruned[1])
	require.NoError(t, err)
	require.Equal(t, daily, result.Moment)
}

// TestReplacedStreamTakesNoBackup: restores would begin at that backup, and miss the segments of the new stream.
func TestReplacedStreamTakesNoBackup(t *testing.T) {
	s := startStream(t)
	s.seconds(2)
	old := *s
	s.restart()
	require.ErrorIs(t, old.takeBackup(t.Context()), ErrSuperseded)
	s.requireMoments(s.seconds(2))
}

// TestBackupWhileStreamOpens: the old stream takes a backup after the new one has listed the target, and before its claim.
func TestBackupWhileStreamOpens(t *testing.T) {
	s := startStream(t)
	s.seconds(2)
	old := *s
	s.to.reading = func(string) error {
		s.to.reading = nil
		return old.takeBackup(t.Context())
	}
	s.restart()
	s.requireMoments(s.seconds(2))
}
