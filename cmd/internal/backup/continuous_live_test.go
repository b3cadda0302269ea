package backup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/internal/backoff"
)

// shaky is a target whose writes are slow, or fail.
type shaky struct {
	*memory
	delay  atomic.Int64
	absent atomic.Bool
	lands  bool // a write that fails is stored nevertheless
}

func (s *shaky) Put(ctx context.Context, name string, data []byte) error {
	if !backoff.Sleep(ctx, time.Duration(s.delay.Load())) {
		return context.Cause(ctx)
	}
	if !s.absent.Load() {
		return s.memory.Put(ctx, name, data)
	}
	if s.lands {
		return fmt.Errorf("%w (%s)", target.ErrTimeout, fmt.Sprint(s.memory.Put(ctx, name, data)))
	}
	return target.ErrTimeout
}

// live is a stream that runs its own loops, on virtual time.
type live struct {
	streamed
	shaky  *shaky
	saying sync.Mutex
	cancel func()
	ended  chan error
}

func runLive(t *testing.T, test func(t *testing.T, l *live)) {
	_, err := archive.Compress(nil) // the encoder must not belong to the bubble
	require.NoError(t, err)
	_, err = archive.Decompress("", nil)
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		l := &live{streamed: streamed{t: t, c: newModel("source", 2, 1), to: newMemory()}, ended: make(chan error, 1)}
		l.shaky = &shaky{memory: l.to}
		l.c.churn(10)
		l.c.between = func() { l.c.millis = time.Now().UnixMilli() - 1000 }
		l.start()
		test(t, l)
	})
}

func (l *live) start() {
	o := streaming()
	o.segmentBytes, o.Notify = 0, func(text string) {
		l.saying.Lock()
		defer l.saying.Unlock()
		l.said = append(l.said, text)
	}
	ctx, cancel := context.WithCancel(l.t.Context())
	l.cancel = cancel
	go func() { l.ended <- Continuous(ctx, l.c, l.shaky, o) }()
	<-time.After(2*time.Second + time.Second/2) // the test acts between two cuts
	synctest.Wait()
}

// busy changes a key in each second of a time.
func (l *live) busy(span time.Duration) {
	for range span / time.Second {
		l.locked(func() { l.c.put("clock", time.Now().String()) })
		<-time.After(time.Second)
	}
	synctest.Wait()
}

func (l *live) locked(do func()) {
	l.c.mu.Lock()
	defer l.c.mu.Unlock()
	l.to.mu.Lock()
	defer l.to.mu.Unlock()
	do()
}

func (l *live) stop() error {
	l.cancel()
	return <-l.ended
}

func (l *live) requireNewest() {
	_, keys, err := l.restore(time.Time{})
	require.NoError(l.t, err)
	require.Equal(l.t, l.c.values(), keys)
}

// requireNoGap stops the stream, and restores some of its cuts.
func (l *live) requireNoGap() {
	require.NoError(l.t, l.stop())
	require.Len(l.t, l.periods(true), 1)
	cuts := slices.Sorted(maps.Keys(l.c.moments))
	for i := 1; i < len(cuts); i += len(cuts) / 5 {
		l.requireMoments([]time.Time{archive.TimeFromMillis(cuts[i])})
	}
	l.requireNewest()
}

func TestAbsentTargetCostsNoSecond(t *testing.T) {
	for _, immutable := range []bool{false, true} {
		runLive(t, func(t *testing.T, l *live) {
			l.busy(3 * time.Second)
			l.locked(func() { l.to.immutable, l.shaky.lands = immutable, immutable })
			l.shaky.absent.Store(true)
			began := time.Now()
			l.busy(2 * time.Minute)
			l.locked(func() {
				require.False(t, archive.TimeFromMillis(l.c.streamed).After(began.Add(time.Second)), "nothing counts as saved")
				trimLogs(l.c) // the stream has read them
			})
			l.shaky.absent.Store(false)
			l.busy(5 * time.Second)
			l.requireNoGap()
		})
	}
}

func TestStreamKeepsUpWithASlowTarget(t *testing.T) {
	runLive(t, func(t *testing.T, l *live) {
		l.shaky.delay.Store(int64(4 * time.Second))
		l.busy(3 * time.Minute)
		l.locked(func() { require.WithinDuration(t, time.Now(), archive.TimeFromMillis(l.c.streamed), 30*time.Second) })
		l.shaky.delay.Store(0)
		l.busy(10 * time.Second)
		l.requireNoGap()
	})
}

// TestWaitingCutsAreBounded fills the outbox. The cuts then wait, and the nodes keep their changes.
func TestWaitingCutsAreBounded(t *testing.T) {
	s := startStream(t)
	s.outbox.queuedBytes += maxOutboxBytes
	var moments []time.Time
	for due := true; due; due, _ = s.cuts.isCutDue() {
		s.c.put("k", time.Duration(len(moments)).String())
		c, err := s.cuts.takeCut(t.Context(), false, "")
		require.NoError(t, err)
		more, err := s.readNext(t.Context())
		require.NoError(t, err)
		require.False(t, more)
		moments = append(moments, archive.TimeFromMillis(c.UnixMillis))
		require.LessOrEqual(t, len(moments), maxWaitingCuts)
	}
	s.outbox.queuedBytes -= maxOutboxBytes
	require.NoError(t, s.drain(t.Context()))
	s.requireMoments([]time.Time{moments[0], moments[maxWaitingCuts-1]})
	require.Len(t, s.periods(false), 1)
}

// TestCutOffBatch cuts the writing of a batch off at each call. Readers must never see a hole.
func TestCutOffBatch(t *testing.T) {
	for calls, done := 0, false; !done; calls++ {
		s := startStream(t, func(o *ContinuousOptions) { o.segmentBytes = 0 })
		s.to.arm(0)
		for range minBatchSegments + 1 {
			s.c.churn(3)
			_, err := s.saveCut(t.Context(), false)
			require.ErrorIs(t, err, errCut)
		}
		s.to.arm(calls)
		done = s.outbox.flush(t.Context()) == nil
		s.to.armed = false
		require.Equal(t, archive.Complete, s.periods(true)[0].State)
		s.restart()
		s.requireMoments(s.seconds(1))
	}
}

func TestStopSavesEverythingOrFails(t *testing.T) {
	for name, c := range map[string]struct {
		event func(l *live)
		fails string
	}{
		"undisturbed": {func(*live) {}, ""},
		"target returns": {func(l *live) {
			l.shaky.absent.Store(true)
			time.AfterFunc(stopTimeout/2, func() { l.shaky.absent.Store(false) })
		}, ""},
		"target absent":   {func(l *live) { l.shaky.absent.Store(true) }, "the time is over"},
		"cluster gone":    {func(l *live) { l.c.arm(0) }, "cut off"},
		"logs trimmed":    {func(l *live) { trimLogs(l.c) }, "--history"},
		"segment missing": {func(l *live) { delete(l.to.files, l.firstSegment()) }, "segment 1 is missing"},
		"superseded":      {func(l *live) { l.to.files["streamer"] = []byte("other") }, "taken over"},
	} {
		t.Run(name, func(t *testing.T) {
			runLive(t, func(t *testing.T, l *live) {
				l.busy(3 * time.Second)
				l.locked(func() {
					l.c.put("last", "write")
					c.event(l)
				})
				began, err := time.Now(), l.stop()
				require.LessOrEqual(t, time.Since(began), stopTimeout)
				if c.fails == "" {
					require.NoError(t, err)
					l.requireNewest()
					return
				}
				require.ErrorContains(t, err, "the last writes are not saved")
				require.ErrorContains(t, err, c.fails)

				l.c.armed = false
				l.shaky.absent.Store(false)
				l.start() // the remedy
				require.NoError(t, l.stop())
				l.requireNewest()
			})
		})
	}
}

func (s *streamed) firstSegment() string {
	names := slices.Sorted(maps.Keys(s.to.files))
	return names[slices.IndexFunc(names, func(name string) bool { return strings.HasPrefix(name, "stream/") })]
}

func TestRunningStreamNoticesLostFiles(t *testing.T) {
	remove := func(prefix string) func(*live) {
		return func(l *live) {
			maps.DeleteFunc(l.to.files, func(name string, _ []byte) bool { return strings.HasPrefix(name, prefix) })
		}
	}
	for name, harm := range map[string]func(l *live){
		"segment":      func(l *live) { delete(l.to.files, l.firstSegment()) },
		"all segments": remove("stream/"),
		"marker":       remove("stream-"),
		"manifest":     remove("backup-"),
		"data":         remove("data-"),
		"damage that verify finds": func(l *live) {
			l.to.files[l.firstSegment()] = nil
			l.to.mu.Unlock()
			defer l.to.mu.Lock()
			verified, listed := l.periods(true)[0], l.periods(false)[0]
			require.Equal(l.t, []any{archive.Damaged, verified.To}, []any{listed.State, listed.To}, "list agrees with verify")
		},
	} {
		t.Run(name, func(t *testing.T) {
			runLive(t, func(t *testing.T, l *live) {
				l.busy(5 * time.Second)
				l.locked(func() { harm(l) })
				<-time.After(auditInterval + 5*time.Second) // also an idle stream notices
				l.busy(2 * time.Second)
				require.NoError(t, l.stop())
				l.requireNewest()
				require.Equal(t, 2, strings.Count(strings.Join(l.said, "\n"), "a period begins"), l.said)
			})
		})
	}
}

func TestVerifyRemovesTheMarkOfARepairedSegment(t *testing.T) {
	s := startStream(t)
	moments := s.seconds(3)
	name := s.segmentOf(moments[1])
	intact := s.to.files[name]
	s.to.files[name] = nil
	require.Equal(t, archive.Damaged, s.periods(true)[0].State)
	s.to.files[name] = intact
	require.Equal(t, archive.Damaged, s.periods(false)[0].State)
	require.Equal(t, archive.Complete, s.periods(true)[0].State)
	s.requireMoments(moments)
}

// TestIdleStreamKeepsItsTarget: a rehearsal finds no new segment while no key changes, but the stream finds the rehearsal.
func TestIdleStreamKeepsItsTarget(t *testing.T) {
	runLive(t, func(t *testing.T, l *live) {
		second := newModel("second", 1, 1)
		result, err := readback.Restore(t.Context(), second, l.to, restoringAll())
		require.NoError(t, err)
		require.True(t, result.Continues)
		<-time.After(auditInterval)
		_, err = Take(t.Context(), second, l.to, taking())
		require.ErrorContains(t, err, "give --take-over")

		o := taking()
		o.TakeOver = true
		_, err = Take(t.Context(), second, l.to, o)
		require.NoError(t, err)
		require.ErrorIs(t, <-l.ended, ErrSuperseded)
	})
}

func TestGap(t *testing.T) {
	s := startStream(t)
	last := s.seconds(2)[1]
	at := last.Add(time.Minute)
	s.c.millis = at.UnixMilli()
	restore := func(into *model, at time.Time, strict bool) (*readback.RestoreResult, error) {
		o := restoringAll()
		o.At, o.FailOnGap, o.DryRun, o.Merge = at, strict, true, true
		return readback.Restore(t.Context(), into, s.to, o)
	}
	result, err := restore(s.c, at, true)
	require.NoError(t, err, "the cluster proves that it was idle")
	require.Nil(t, result.Gap)

	s.c.churn(1)
	result, err = restore(s.c, at, false)
	require.NoError(t, err)
	require.Equal(t, &readback.Gap{From: last, To: at}, result.Gap)
	_, err = restore(s.c, at, true)
	require.ErrorContains(t, err, "give --at "+archive.FormatMoment(last))
	_, err = restore(s.c, last, true)
	require.NoError(t, err, "the remedy")

	first := take(t, s.c, s.to).Moment
	s.c.millis += 3600_000
	take(t, s.c, s.to)
	s.c.churn(1)
	_, err = restore(s.c, first.Add(time.Minute), true)
	require.NoError(t, err, "the next backup proves that the cluster was idle")
}

// TestWrongClockHidesNoPeriod: a backup that is dated a month early must not hide the seconds before it was taken.
func TestWrongClockHidesNoPeriod(t *testing.T) {
	s := startStream(t)
	moments := s.seconds(3)
	s.c.millis -= 30 * 24 * 3600_000
	_, err := s.saveCut(t.Context(), false)
	require.NoError(t, s.endPeriod(err))
	require.NoError(t, s.takeBackup(t.Context()))
	s.requireMoments(append(moments, s.seconds(2)...))
}

// TestStreamMakesRoom follows the remedy of a full target: a lower --keep.
func TestStreamMakesRoom(t *testing.T) {
	s := startStream(t)
	for range 3 {
		s.seconds(3)
		require.NoError(t, s.takeBackup(t.Context()))
	}
	quota := len(s.to.files)
	s.to.full = func() bool { return len(s.to.files) >= quota }
	_, err := openContinuous(t.Context(), s.c, s.to, streaming())
	require.ErrorIs(t, err, target.ErrFull)
	s.restart(func(o *ContinuousOptions) { o.Keep.Last = 3 })
	s.requireMoments(s.seconds(1))

	quota, s.Keep.Last = len(s.to.files), 1 // the room has sufficed only for the claim
	s.c.churn(1)
	_, err = s.saveCut(t.Context(), false)
	require.ErrorIs(t, err, target.ErrFull)
	require.NoError(t, s.drain(t.Context()))
	s.requireMoments([]time.Time{archive.TimeFromMillis(s.c.millis)})
}

// TestChangesAfterDamage follows the remedy of kring backup changes.
func TestChangesAfterDamage(t *testing.T) {
	s := startStream(t)
	o := readback.ChangesOptions{RunOptions: quiet, Since: s.baseBackup.Moment}
	delete(s.to.files, s.segmentOf(s.seconds(3)[1]))
	require.NoError(t, s.takeBackup(t.Context()))
	o.Until = s.seconds(2)[1]
	restorable := func(c readback.Change) error {
		s.requireMoments([]time.Time{c.Before})
		return nil
	}
	_, err := readback.Changes(t.Context(), s.to, o, restorable)
	require.ErrorContains(t, err, "give --since "+archive.FormatMoment(s.baseBackup.Moment))
	o.Since = s.baseBackup.Moment
	reached, err := readback.Changes(t.Context(), s.to, o, restorable)
	require.NoError(t, err)
	require.Equal(t, o.Until, reached)
}
