package backup

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/internal/testkit/seeded"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// history is a cluster, a target and an operator to whom random things happen.
type history struct {
	t      *testing.T
	c      *model
	to     *memory
	take   TakeOptions
	common archive.RunOptions

	snapshots []disks
	taken     []*TakeResult // backups that have ended without an error, in order
	keys      map[time.Time]map[string]string
	faults    int // faults that may still hit the present command
	restores  int // restores that have ended without an error

	stream *continuousRun // nil: none runs
	saved  []time.Time    // moments that a stream has reported as saved

	healthy bool                            // its cluster never loses a write
	held    map[time.Time]map[string]string // the keys of the last moments before losses, until their release
}

// TestExitZeroMeansTheKeys checks the two promises of the package. If Take returns no error, its backup restores to the
// cluster's keys at its moment. If Restore returns no error, the range has the backup's keys. If a stream has saved a
// moment, that moment restores to the cluster's keys until it is pruned. The last moment before a loss is never pruned
// before its release, and a cluster without losses has no held moment.
func TestExitZeroMeansTheKeys(t *testing.T) {
	slowtest.Mark(t)
	public, secret := testKeys(t)
	var increments, restores, streamed, held int
	first, count := seeded.Range(0, 42)
	for seed := range seeded.Each(t, first, count) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := &history{t: t, c: newModel("source", 3, seed), to: newMemory(), take: taking(), common: quiet, keys: map[time.Time]map[string]string{}}
			h.c.noMarks, h.to.immutable, h.take.roundDuration = seed%3 == 1, seed%7 == 2, []time.Duration{-1, time.Hour}[seed%2]
			if seed%20 == 3 {
				h.take.PublicKeys, h.common.SecretKeys = public, secret
			}
			h.healthy, h.held = seed%5 == 4, map[time.Time]map[string]string{}
			h.c.churn(60)
			h.snapshots = []disks{h.c.snapshot()}
			steps := []func(){h.backUp, h.backUp, h.backUp, h.restore, h.restore, h.prune, h.event, h.event, h.event, h.event, h.event}
			steps = append(steps, h.lose, h.release)
			if !h.c.noMarks {
				steps = append(steps, h.streamOn, h.streamOn, h.streamOn, h.streamOn, h.streamOn)
			}
			for range len(steps) * 9 / 2 {
				steps[h.c.random.IntN(len(steps))]()
			}
			h.checkTarget()
			held += h.checkHeld()
			for _, taken := range h.taken {
				increments += min(taken.Manifest.Increments, 1)
			}
			restores, streamed = restores+h.restores, streamed+h.checkPeriods()
		})
	}
	if count > 10 {
		require.Positive(t, held)
		require.Greater(t, min(increments, restores, streamed), int(count), "the histories must not avoid the risk")
	}
}

func (h *history) chance(in int) bool { return h.c.random.IntN(in) == 0 }

// event is something that happens between commands.
func (h *history) event() {
	switch c := h.c; c.random.IntN(6) {
	case 0:
		h.jumpClock()
	case 1:
		for _, key := range slices.Sorted(maps.Keys(below(c.values(), "a/"))) {
			c.delete(key)
		}
	case 2:
		c.churn(40)
	default:
		h.fault()
		c.churn(c.random.IntN(60))
	}
}

func (h *history) jumpClock() {
	h.c.millis += []int64{-1, 1}[h.c.random.IntN(2)] * (30*24*3600_000 + h.c.random.Int64N(1000))
}

// fault is something that may also happen during a command.
func (h *history) fault() {
	switch c := h.c; c.random.IntN(6) {
	case 0:
		h.snapshots = append(h.snapshots, c.snapshot())
		c.restart()
	case 1, 2:
		if h.healthy {
			c.restart()
			return
		}
		c.setBack(h.snapshots[max(len(h.snapshots)-1-c.random.IntN(2), 0)])
		if h.faults == 0 || h.chance(2) {
			h.overtake()
		}
	case 3:
		c.failOver()
	case 4:
		h.snapshots = append(h.snapshots, c.snapshot())
	default:
		for i := range c.logs {
			c.logs[i].trim = c.logs[i].last()
		}
	}
}

// overtake makes the logs longer than they were, without a change of the keys.
func (h *history) overtake() {
	for i := range h.c.logs {
		for range 40 {
			h.c.append(&h.c.logs[i], nil)
		}
	}
}

// disturbed runs a command while faults happen and writes arrive. It may cut the command off.
func (h *history) disturbed(writes int, command func() error) (ok bool) {
	h.faults = h.c.random.IntN(3)
	h.c.between = func() {
		h.c.churn(h.c.random.IntN(writes + 1))
		if h.faults > 0 && h.chance(8) {
			h.fault()
			h.faults--
		}
	}
	if h.chance(3) {
		[]*fuse{&h.c.fuse, &h.to.fuse}[h.c.random.IntN(2)].arm(h.c.random.IntN(40))
	}
	err := command()
	h.c.between, h.c.armed, h.to.armed, h.faults = func() {}, false, false, 0
	require.NotErrorIs(h.t, err, archive.ErrDamaged)
	return err == nil
}

func (h *history) retention() Retention {
	return []Retention{{Last: 1}, {Last: 3}, {Within: time.Minute}, {Daily: 2}}[h.c.random.IntN(4)]
}

func (h *history) backUp() {
	o := h.take
	o.Full = h.chance(10)
	if h.chance(3) {
		o.Keep = h.retention()
	}
	var taken *TakeResult
	if !h.disturbed(1, func() (err error) { taken, err = Take(h.t.Context(), h.c, h.to, o); return err }) {
		return
	}
	h.taken, h.keys[taken.Moment] = append(h.taken, taken), h.c.moments[taken.Moment.UnixMilli()]
	var newest time.Time
	periods, err := readback.Periods(h.t.Context(), h.to, quiet, false)
	require.NoError(h.t, err)
	if slices.ContainsFunc(periods, func(p readback.Period) bool { return p.To.After(taken.Moment) }) { // the clock has jumped within the past
		newest = taken.Moment
	}
	require.Equal(h.t, h.keys[taken.Moment], h.read(newest), "the newest backup, of %s", taken.Moment)
}

// streamOn lets the stream take some steps. It starts one if none runs.
func (h *history) streamOn() {
	ctx, o := h.t.Context(), streaming()
	o.TakeOptions = h.take
	if h.chance(4) {
		o.Keep = h.retention()
	}
	if h.chance(4) {
		h.stream = nil // it is killed
	}
	ok := h.disturbed(2*h.c.random.IntN(2), func() (err error) {
		if h.stream == nil {
			if h.stream, err = openContinuous(ctx, h.c, h.to, o); err != nil {
				return err
			}
		}
		for range 4 {
			s := h.stream
			if h.chance(16) {
				h.jumpClock()
			}
			if s.cursor == nil || h.chance(8) {
				if err := s.endPeriod(s.takeBackup(ctx)); err != nil {
					return err
				}
				continue
			}
			at, err := s.saveCut(ctx, h.chance(2))
			if err == nil && s.cursor.lastSegmentMoment == at.UnixMillis {
				h.saved = append(h.saved, archive.TimeFromMillis(at.UnixMillis))
			}
			if err := s.endPeriod(err); err != nil {
				return err
			}
		}
		return nil
	})
	if !ok {
		h.stream = nil
	}
	periods, err := readback.Periods(ctx, h.to, quiet, false)
	require.NoError(h.t, err)
	for _, p := range periods {
		middle := p.From.Add(p.To.Sub(p.From) / 2)
		require.NotEmpty(h.t, h.statesAt(middle), "the period %v has a time that the clock has skipped", p)
	}
}

// checkPeriods restores the saved moments that are in a period, and returns their number.
func (h *history) checkPeriods() (checked int) {
	periods, err := readback.Periods(h.t.Context(), h.to, h.common, true)
	require.NoError(h.t, err)
	for _, p := range periods {
		require.Empty(h.t, p.Problem)
	}
	for _, moment := range h.saved {
		covering := slices.DeleteFunc(slices.Clone(periods), func(p readback.Period) bool {
			return moment.Before(p.From) || moment.After(p.To)
		})
		if len(covering) == 0 {
			continue
		}
		into, o, warned := newModel("source", 1, 1), restoringAll(), false
		o.RunOptions, o.At, o.BatchKeys = h.common, moment, 0
		o.Notify = func(text string) { warned = warned || strings.Contains(text, "may have passed twice") }
		result, err := readback.Restore(h.t.Context(), into, h.to, o)
		if err != nil {
			require.ErrorContains(h.t, err, "a clock was wrong")
			continue
		}
		if warned && maps.Equal(h.keysIn(covering[len(covering)-1], moment), into.values()) {
			continue // after a wrong clock, the period that was saved last counts
		}
		require.Equal(h.t, h.keysAt(result.Moment), into.values(), "at %s", moment)
		if result.Moment.Equal(moment) {
			checked++
		}
	}
	return checked
}

// keysAt returns the keys at the last cut up to a moment. A stream also restores the moments between two cuts without changes.
func (h *history) keysAt(moment time.Time) map[string]string {
	cuts := slices.DeleteFunc(slices.Collect(maps.Keys(h.c.moments)), func(cut int64) bool { return cut > moment.UnixMilli() })
	return h.c.moments[slices.Max(cuts)]
}

// statesAt returns the keys for each time that the clock has shown a moment. Only a wrong clock does that twice.
func (h *history) statesAt(moment time.Time) (states []map[string]string) {
	at := moment.UnixMilli()
	for i, cut := range h.c.cuts {
		superseded := i+1 < len(h.c.cuts) && cut < h.c.cuts[i+1] && h.c.cuts[i+1] <= at
		if cut <= at && at-cut < nodeHistoryDuration.Milliseconds() && !superseded {
			states = append(states, h.c.moments[cut])
		}
	}
	return states
}

// keysIn is keysAt for the cuts of one period.
func (h *history) keysIn(p readback.Period, moment time.Time) map[string]string {
	cuts := h.c.cuts[max(slices.Index(h.c.cuts, p.From.UnixMilli()), 0):]
	for len(cuts) > 1 && cuts[0] < cuts[1] && cuts[1] <= moment.UnixMilli() {
		cuts = cuts[1:]
	}
	return h.c.moments[cuts[0]]
}

// read restores a backup into an empty cluster.
func (h *history) read(at time.Time) map[string]string {
	into, o := newModel("source", 1, 1), restoringAll()
	o.RunOptions, o.At, o.BatchKeys = h.common, at, 0
	_, err := readback.Restore(h.t.Context(), into, h.to, o)
	require.NoError(h.t, err)
	return into.values()
}

// restore begins a restore of a/, or resumes one.
func (h *history) restore() {
	if len(h.taken) == 0 {
		return
	}
	o := restoringAll()
	o.RunOptions, o.Prefix, o.ToPrefix, o.Merge, o.BatchKeys = h.common, []byte("a/"), []byte("a/"), true, 2
	o.At, o.Overwrite = h.taken[max(len(h.taken)-1-h.c.random.IntN(2), 0)].Moment, h.chance(2)
	if note := h.c.notes["a/"]; note != nil {
		o.At = time.Time{}
		ofMerge := sha256.Sum256(append((&readback.RestoreOptions{Prefix: o.Prefix}).Hash(), h.c.id...))
		o.Overwrite = !slices.Equal(note.Options, ofMerge[:])
	}
	if !o.At.IsZero() && len(h.saved) > 0 && h.chance(2) {
		o.At = h.saved[len(h.saved)-1]
	}
	var result *readback.RestoreResult
	if !h.disturbed(0, func() (err error) { result, err = readback.Restore(h.t.Context(), h.c, h.to, o); return err }) {
		return
	}
	h.restores++
	have := h.c.values()
	restored := func(state map[string]string) bool {
		for key, value := range below(state, "a/") {
			if got, ok := have[key]; !ok || o.Overwrite && got != value {
				return false
			}
		}
		return true
	}
	states := h.statesAt(result.Moment)
	require.True(h.t, slices.ContainsFunc(states, restored), "%v at %s is none of %v", have, result.Moment, states)
}

func (h *history) prune() {
	before := h.moments()
	h.disturbed(0, func() (err error) {
		if len(before) > 0 && h.chance(2) {
			_, err = Delete(h.t.Context(), h.c, h.to, quiet, before[h.c.random.IntN(len(before))], false)
		} else {
			_, err = Prune(h.t.Context(), h.c, h.to, quiet, h.retention(), false)
		}
		return err
	})
	require.Equal(h.t, len(before) > 0, len(h.moments()) > 0, "the last backup stays")
	for _, note := range h.c.notes {
		if moment := time.UnixMilli(note.MomentUnixMillis); slices.ContainsFunc(before, moment.Equal) {
			require.Contains(h.t, h.to.files, archive.ManifestName(moment), "the backup of an unfinished restore stays")
		}
	}
}

func (h *history) moments() []time.Time {
	c, err := archive.ReadCatalog(h.t.Context(), h.to, quiet, time.Now())
	require.NoError(h.t, err)
	return c.Listing.BackupMoments()
}

// lose takes a backup, lets the cluster lose a write of it, and takes the next one. In a healthy history, a restore raises the versions
// instead, which also moves the floors.
func (h *history) lose() {
	c, ctx, o := h.c, h.t.Context(), h.take
	old := c.snapshot()
	c.put("lost", fmt.Sprint(c.random.Uint32()))
	before, err := Take(ctx, c, h.to, o)
	require.NoError(h.t, err)
	keys, kind := c.values(), archive.LossByRollback
	switch how := c.random.IntN(3); {
	case h.healthy:
		require.NoError(h.t, readback.RaiseVersions(ctx, c, quiet, c.logs[0].last(), time.Minute))
		kind = ""
	case how == 0:
		c.recover(c.random.IntN(len(c.logs)))
		kind = archive.LossByRecovery
	case how == 1 && !c.noMarks: // only the fingerprints show it
		c.setBack(old)
		h.overtake()
	default:
		c.logs, c.run = old.logs, c.run+1
	}
	if kind == archive.LossByRollback && !c.noMarks && h.chance(2) { // the first run is killed, and the logs are gone before the second
		c.between = func() {
			if checkpoint := archive.CheckpointFiles.Newest(mustListing(h.t, h.to)); checkpoint.Exists && !h.to.immutable {
				c.arm(0)
			}
		}
		_, err := Take(ctx, c, h.to, o)
		c.between, c.armed = func() {}, false
		if err == nil {
			kind = ""
		}
		h.overtake()
		for i := range c.logs {
			c.logs[i].trim = c.logs[i].last()
		}
	}
	o.Keep = Retention{Last: 1}
	after, err := Take(ctx, c, h.to, o)
	require.NoError(h.t, err)
	require.Equal(h.t, kind, after.Follows)
	if !h.healthy {
		h.held[before.Moment] = keys
	}
	h.checkHeld()
}

func mustListing(t *testing.T, to *memory) map[string]int64 {
	sizes, err := to.List(t.Context())
	require.NoError(t, err)
	return sizes
}

// release releases all losses. Pruning then frees their backups.
func (h *history) release() {
	h.checkHeld()
	losses, err := readback.HeldLosses(h.t.Context(), h.to, quiet)
	require.NoError(h.t, err)
	for _, l := range losses {
		held, err := Release(h.t.Context(), nil, h.to, quiet, l.Before)
		require.NoError(h.t, err)
		require.True(h.t, held)
	}
	clear(h.held)
	c, err := archive.ReadCatalog(h.t.Context(), h.to, quiet, time.Time{})
	require.NoError(h.t, err)
	used, err := usedBackups(h.t.Context(), c, &kringv1.BackupNotes{ClusterId: h.c.id})
	require.NoError(h.t, err)
	require.Empty(h.t, used)
}

// checkHeld restores the held moments, and returns their number.
func (h *history) checkHeld() int {
	for moment, keys := range h.held {
		require.Equal(h.t, keys, h.read(moment), "the last moment before a loss")
	}
	losses, err := readback.HeldLosses(h.t.Context(), h.to, quiet)
	require.NoError(h.t, err)
	require.False(h.t, h.healthy && len(losses) > 0, "a healthy cluster has the losses %v", losses)
	return len(h.held)
}

// checkTarget checks that no later command has harmed a backup.
func (h *history) checkTarget() {
	infos, err := readback.Verify(h.t.Context(), h.to, h.common)
	require.NoError(h.t, err)
	for _, info := range infos {
		require.Empty(h.t, info.Problem)
		if want, ok := h.keys[info.Moment]; ok {
			require.Equal(h.t, want, h.read(info.Moment))
		}
	}
}
