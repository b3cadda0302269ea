package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/internal/testkit/seeded"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// site is a cluster in a world. Its key "site" has its ID, so that restored keys show whose they are.
type site struct {
	*model
	wrote     []int64 // when keys have changed
	recovered bool
}

// shelf is a target in a world, with what its operator may expect of it.
type shelf struct {
	*memory
	owner    *site
	stream   *continuousRun
	streams  *site          // the site whose stream it is
	pending  []int64        // cuts that the stream must save with its next segment
	promised map[int64]bool // moments that must restore exactly
	heir     *site          // has restored all keys, and the owner has provably saved nothing since; nil: none
	maybe    bool           // a failed command of the owner may have saved something since
	held     []int64        // the last moments before losses; they must restore whatever the retention says
	lost     bool           // the owner has lost keys since its last backup
}

// world has two clusters and two targets with one clock. Unlike a history, it has no faults of the clusters. So it knows
// which moments must exist, and not only what they must contain.
type world struct {
	t       *testing.T
	random  *rand.Rand
	now     int64
	sites   [2]*site
	shelves [2]*shelf
	counts  map[string]int // the counts of the risks that were run
}

// TestEveryPromisedMomentRestores mixes streams, many plain backups, every rule of retention, idle times, two targets,
// rehearsals in a second cluster, full targets and interruptions. Each moment that is listed or promised restores exactly. A
// restore warns of every gap. A target changes its owner only if the old one has saved nothing since the new one's restore.
// The last moment before a recovery stays until its release, and no other moment is held.
func TestEveryPromisedMomentRestores(t *testing.T) {
	slowtest.Mark(t)
	counts := map[string]int{}
	seeds := []uint64{3214} // a period ends exactly where --keep-within begins
	first, count := seeded.Range(0, 42)
	for i := range count {
		seeds = append(seeds, first+i)
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			seeded.LogOnFailure(t, seed)
			w := &world{t: t, random: rand.New(rand.NewPCG(seed, 2)), now: 1_700_000_000_000, counts: counts}
			for i := range w.sites {
				w.sites[i] = &site{model: newModel(fmt.Sprint("site", i), 2, seed)}
				w.sites[i].steady = true
				w.sites[i].put("site", w.sites[i].id)
				w.shelves[i] = &shelf{memory: newMemory(), owner: w.sites[0], promised: map[int64]bool{}}
			}
			steps := []func(*shelf){w.streamOn, w.streamOn, w.streamOn, w.streamOn, w.wait, w.wait, w.backUp, w.prune, w.rehearse, w.intrude}
			if seed%2 == 1 {
				steps = append(steps, w.lose, w.release)
			}
			for range 24 {
				steps[w.random.IntN(len(steps))](w.shelves[w.random.IntN(5)/4])
			}
			for _, s := range w.shelves {
				w.check(s)
				w.checkHeld(s, seed%2 == 1)
			}
		})
	}
	t.Log(counts)
	if count > 40 {
		for _, risk := range []string{"promised", "listed", "gap", "dropped", "refused", "inherited", "full", "early", "held", "released"} {
			require.Positive(t, counts[risk], "the worlds must not avoid the risk %q", risk)
		}
	}
}

func (w *world) chance(in int) bool { return w.random.IntN(in) == 0 }

// on runs a command with a cluster. It may fill the target, or cut the command off.
func (w *world) on(c *site, s *shelf, command func() error) error {
	c.millis = w.now
	switch quota := len(s.files) + w.random.IntN(3); w.random.IntN(12) {
	case 0:
		s.full = func() bool { return len(s.files) >= quota }
	case 1:
		s.arm(w.random.IntN(30))
	}
	err := command()
	s.full, s.armed, w.now = nil, false, c.millis
	require.NotErrorIs(w.t, err, archive.ErrDamaged)
	if errors.Is(err, target.ErrFull) {
		w.counts["full"]++
	}
	return err
}

func (w *world) write(c *site) {
	c.put(fmt.Sprint("k", w.random.IntN(4)), fmt.Sprint(w.random.Uint32()))
	c.wrote = append(c.wrote, max(w.now, c.millis)+1)
}

// wait lets seconds, hours or weeks pass, with or without a write.
func (w *world) wait(s *shelf) {
	if w.chance(2) {
		w.write(s.owner)
	}
	w.now += []int64{2_000, 8_000, 40_000, 3600_000, 20 * 3600_000, 12 * 24 * 3600_000}[w.random.IntN(6)]
}

func (w *world) retention() Retention {
	var r Retention
	for r.KeepsAll() {
		some := func() int { return w.random.IntN(4) * w.random.IntN(2) }
		r = Retention{Last: some(), Daily: some(), Weekly: some(), Monthly: some()}
		r.Within = time.Duration(some()) * []time.Duration{3 * time.Second, time.Minute, 12 * time.Hour}[w.random.IntN(3)]
	}
	return r
}

// retaining runs a command that may apply r, and then forgets the promises that r does not make.
func (w *world) retaining(s *shelf, r Retention, command func() error) error {
	listing := func() archive.Listing {
		sizes := archive.Listing{}
		for name := range s.files {
			sizes[name] = 0
		}
		return sizes
	}
	sizes := listing()
	err := command()
	maps.Copy(sizes, listing())
	backups := sizes.BackupMoments()
	if r.KeepsAll() || len(backups) == 0 {
		return err
	}
	from := min(backups[max(len(backups)-max(r.Last, 1), 0)].UnixMilli(), backups[len(backups)-1].Add(-r.Within).UnixMilli())
	kept := map[int64]bool{}
	for count, period := range map[*int]func(time.Time) string{
		&r.Daily:   func(t time.Time) string { return t.Format(time.DateOnly) },
		&r.Weekly:  func(t time.Time) string { return fmt.Sprint(t.ISOWeek()) },
		&r.Monthly: func(t time.Time) string { return t.Format("2006-01") },
	} {
		for i, left := len(backups)-1, *count; i >= 0 && left > 0; i-- {
			if i == len(backups)-1 || period(backups[i]) != period(backups[i+1]) {
				kept[backups[i].UnixMilli()], left = true, left-1
			}
		}
	}
	w.counts["dropped"] += len(s.promised)
	maps.DeleteFunc(s.promised, func(moment int64, _ bool) bool { return moment < from && !kept[moment] })
	w.counts["dropped"] -= len(s.promised)
	return err
}

// take runs a backup of the owner.
func (w *world) take(s *shelf, keep Retention, take func() (*TakeResult, error)) error {
	s.maybe = true
	return w.retaining(s, keep, func() error {
		taken, err := take()
		if taken != nil {
			s.promised[taken.Moment.UnixMilli()], s.heir, s.lost = true, nil, false
		}
		return err
	})
}

// backUp takes plain backups; sometimes more than a restore would read without a stream.
func (w *world) backUp(s *shelf) {
	o, count := taking(), 1
	if w.chance(2) {
		o.Keep = w.retention()
	} else if w.chance(6) {
		count = archive.MaxNearbyManifests + 1
	}
	for range count {
		w.write(s.owner)
		w.survive(w.on(s.owner, s, func() error {
			return w.take(s, o.Keep, func() (*TakeResult, error) { return Take(w.t.Context(), s.owner, s, o) })
		}))
	}
}

// survive requires that a command has failed only because it was disturbed.
func (w *world) survive(err error) {
	if !errors.Is(err, target.ErrFull) && !errors.Is(err, errCut) {
		require.NoError(w.t, err)
	}
}

func (w *world) prune(s *shelf) {
	r := w.retention()
	w.survive(w.on(s.owner, s, func() error {
		return w.retaining(s, r, func() error {
			_, err := Prune(w.t.Context(), s.owner, s, quiet, r, false)
			return err
		})
	}))
}

// streamOn lets the owner's stream take some steps. It starts one if none runs.
func (w *world) streamOn(s *shelf) {
	if s.streams != s.owner || w.chance(5) {
		s.stream = nil // it is killed
	}
	s.maybe = true
	if err := w.on(s.owner, s, func() error { return w.steps(s) }); err != nil {
		w.survive(err)
		s.stream = nil
	}
}

func (w *world) steps(s *shelf) (err error) {
	ctx, c, idle := w.t.Context(), s.owner, w.chance(3)
	if s.stream == nil {
		o := streaming()
		o.segmentBytes, s.streams, s.pending = 20, c, nil
		if s.stream, err = openContinuous(ctx, &cutting{site: c, w: w, s: s}, s, o); err != nil {
			return err
		}
		if c.recovered && s.stream.inPeriod() { // the period may have ended
			_, err := s.stream.saveCut(ctx, false)
			if err := s.stream.endPeriod(err); err != nil {
				return err
			}
		}
	}
	for range 3 {
		if !idle {
			w.write(c)
		}
		if s.stream.cursor == nil || w.chance(6) {
			if err := w.cutBackup(s); err != nil {
				return err
			}
			continue
		}
		at, err := s.stream.saveCut(ctx, false)
		if err != nil {
			return err
		}
		s.pending = append(s.pending, at.UnixMillis)
		if s.stream.cursor.lastSegmentMoment == at.UnixMillis {
			for _, moment := range s.pending {
				s.promised[moment] = true
			}
			s.pending, s.heir = nil, nil
		}
	}
	return nil
}

// cutting takes cuts and changes keys while the backup that begins a period reads its pages, as cutLoop and clients do.
type cutting struct {
	*site
	w     *world
	s     *shelf
	pages sync.Mutex // a backup reads several pages at once
}

func (c *cutting) ReadPage(ctx context.Context, req *kringv1.ReadPageRequest) (*kringv1.ReadPageResponse, error) {
	c.pages.Lock()
	defer c.pages.Unlock()
	if c.s.stream.inPeriod() || c.w.chance(2) {
		return c.site.ReadPage(ctx, req)
	}
	if due, _ := c.s.stream.cuts.isCutDue(); due {
		taken, err := c.s.stream.cuts.takeCut(ctx, false, "")
		if err != nil {
			return nil, err
		}
		c.s.pending = append(c.s.pending, taken.GetUnixMillis())
		c.w.counts["early"]++
	}
	c.w.write(c.site)
	return c.site.ReadPage(ctx, req)
}

func (w *world) cutBackup(s *shelf) error {
	s.stream.Keep, s.pending = Retention{}, nil
	if w.chance(2) {
		s.stream.Keep = w.retention()
	}
	return w.take(s, s.stream.Keep, func() (taken *TakeResult, err error) {
		s.stream.OnBackupDone = func(t *TakeResult, _ time.Duration) { taken = t }
		err = s.stream.takeBackup(w.t.Context())
		return taken, err
	})
}

// lose empties a partition of a target's owner.
func (w *world) lose(s *shelf) {
	c := s.owner
	for _, own := range w.shelves {
		if own.owner != c {
			continue
		}
		own.stream = nil
		catalog, err := archive.ReadCatalog(w.t.Context(), own, quiet, time.Time{})
		require.NoError(w.t, err)
		if catalog.LastBackup() == nil || own.lost {
			continue
		}
		newest, err := catalog.Locate(w.t.Context(), time.Time{}, quiet)
		require.NoError(w.t, err)
		own.held, own.lost = append(own.held, newest.Moment.UnixMilli()), true
	}
	c.recover(w.random.IntN(len(c.logs)))
	c.recovered = true
	c.put("site", c.id)
	w.write(c)
}

// release releases the losses that a backup has found. Pruning must then leave no more than the last backup and the last chain.
func (w *world) release(s *shelf) {
	w.checkHeld(s, true)
	losses, err := readback.HeldLosses(w.t.Context(), s, quiet)
	require.NoError(w.t, err)
	if len(losses) == 0 {
		return
	}
	for _, l := range losses {
		_, err := Release(w.t.Context(), nil, s, quiet, l.Before)
		require.NoError(w.t, err)
		s.held = slices.DeleteFunc(s.held, func(moment int64) bool { return moment == l.Before.UnixMilli() })
	}
	require.NoError(w.t, w.retaining(s, Retention{Last: 1}, func() error {
		pruned, err := Prune(w.t.Context(), s.owner, s, quiet, Retention{Last: 1}, false)
		require.LessOrEqual(w.t, pruned.Kept, 2)
		return err
	}))
	w.counts["released"]++
}

func (w *world) checkHeld(s *shelf, lossy bool) {
	for _, at := range s.held {
		moment, _, err := w.restore(s, at)
		require.NoError(w.t, err)
		require.Equal(w.t, at, moment, "the last moment before a loss")
		w.counts["held"]++
	}
	losses, err := readback.HeldLosses(w.t.Context(), s, quiet)
	require.NoError(w.t, err)
	require.True(w.t, lossy || len(losses) == 0, "a healthy cluster has the losses %v", losses)
}

func (w *world) other(c *site) *site { return w.sites[1-slices.Index(w.sites[:], c)] }

// rehearse restores all keys into the other cluster. Its keys do not matter, so an empty model with its ID stands in for it.
func (w *world) rehearse(s *shelf) {
	if len(s.promised) == 0 {
		return
	}
	heir, o := w.other(s.owner), restoringAll()
	into := newModel(heir.id, 1, 1)
	o.Versions = readback.VersionsKeep
	result, err := readback.Restore(w.t.Context(), into, s, o)
	require.NoError(w.t, err)
	require.Equal(w.t, s.owner.id, into.values()["site"], "the newest moment is the owner's")
	require.GreaterOrEqual(w.t, result.Moment.UnixMilli(), slices.Max(slices.Collect(maps.Keys(s.promised))), "the newest moment")
	s.heir, s.maybe = heir, false
}

// intrude runs the other cluster's backup into the target.
func (w *world) intrude(s *shelf) {
	if len(s.promised) == 0 || s.lost {
		return
	}
	c, o := w.other(s.owner), taking()
	o.TakeOver = w.chance(6)
	c.millis = w.now
	taken, err := Take(w.t.Context(), c, s, o)
	w.now = c.millis
	if err != nil {
		require.ErrorContains(w.t, err, "--take-over")
		require.False(w.t, o.TakeOver || s.heir == c && !s.maybe, "claim: the rightful heir is refused")
		w.counts["refused"]++
		return
	}
	require.True(w.t, o.TakeOver || s.heir == c, "claim: the target has passed on, although its owner has saved after the rehearsal")
	w.counts["inherited"]++
	s.owner, s.heir, s.stream, s.promised[taken.Moment.UnixMilli()] = c, nil, nil, true
}

// restore restores a time, and checks the keys and the warning. It returns the moment, and whether it has warned.
func (w *world) restore(s *shelf, at int64) (moment int64, warned bool, _ error) {
	into, o := newModel("elsewhere", 1, 1), restoringAll()
	o.At, o.Versions, o.Prefix, o.BatchKeys = archive.TimeFromMillis(at), readback.VersionsKeep, nil, 0
	o.ToPrefix = []byte("r/") // so that the target does not pass on
	o.Notify = func(text string) { warned = warned || strings.Contains(text, "no moment between") }
	result, err := readback.Restore(w.t.Context(), into, s, o)
	if err != nil {
		return 0, false, err
	}
	moment = result.Moment.UnixMilli()
	require.LessOrEqual(w.t, moment, at)
	keys := map[string]string{}
	for key, value := range into.values() {
		keys[strings.TrimPrefix(key, "r/")] = value
	}
	c := w.sites[slices.IndexFunc(w.sites[:], func(c *site) bool { return c.id == keys["site"] })]
	cuts := slices.DeleteFunc(slices.Collect(maps.Keys(c.moments)), func(cut int64) bool { return cut > moment })
	require.Equal(w.t, c.moments[slices.Max(cuts)], keys, "the keys at %d", at)
	if at-moment > 3000 && slices.ContainsFunc(c.wrote, func(t int64) bool { return t > moment && t <= at }) {
		require.True(w.t, warned, "gap: the restore of %d has silently used %d", at, moment)
		w.counts["gap"]++
	}
	return moment, warned, nil
}

// some returns up to count of the moments, and always the oldest one, which retention endangers most.
func (w *world) some(moments []int64, count int) []int64 {
	slices.Sort(moments)
	if len(moments) > count {
		rest := moments[1:]
		w.random.Shuffle(len(rest), func(i, j int) { rest[i], rest[j] = rest[j], rest[i] })
	}
	return moments[:min(len(moments), count)]
}

func (w *world) check(s *shelf) {
	periods, err := readback.Periods(w.t.Context(), s, quiet, w.chance(4))
	require.NoError(w.t, err)
	var inside []int64
	for _, p := range periods {
		require.Empty(w.t, p.Problem, "catalog: no file is damaged")
		from, to := p.From.UnixMilli(), p.To.UnixMilli()
		inside = append(inside, to, from+w.random.Int64N(to-from+1))
	}
	promised := slices.Collect(maps.Keys(s.promised))
	for _, moment := range promised {
		_, isBackup := s.files[archive.ManifestName(archive.TimeFromMillis(moment))]
		require.True(w.t, isBackup || slices.ContainsFunc(periods, func(p readback.Period) bool {
			return p.From.UnixMilli() <= moment && moment <= p.To.UnixMilli()
		}), "retention: the promised moment %d is not listed", moment)
	}
	for _, at := range w.some(promised, 4) {
		moment, warned, err := w.restore(s, at)
		require.NoError(w.t, err)
		require.True(w.t, moment == at && !warned, "catalog: the listed moment %d is restored as %d", at, moment)
		_, _, err = w.restore(s, at+w.random.Int64N(12_000))
		require.NoError(w.t, err)
		w.counts["promised"]++
	}
	for _, at := range w.some(inside, 4) {
		moment, warned, err := w.restore(s, at)
		require.NoError(w.t, err)
		require.True(w.t, at-moment <= 3000 && !warned, "catalog: the listed time %d is restored as %d", at, moment)
		w.counts["listed"]++
	}
}
