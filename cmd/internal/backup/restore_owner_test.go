package backup

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/role/restoring"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// owned is a model with the coordinators' real state, whose nodes obey the rules of package restoring.
type owned struct {
	*model
	fenceMu sync.Mutex // guards the next fields, and is taken before the model's lock
	state   *state.State
	index   uint64
	obeyed  ring.Fence // the nodes learn of a fence only when a call depends on it
}

func newOwned(t *testing.T, seed uint64) *owned {
	s := statetest.Formed(t).State
	s.Table.Settings.Level = ring.NewestLevel
	return &owned{model: newModel("source", 3, seed), state: s, index: 1000}
}

func (o *owned) fence() ring.Fence {
	o.fenceMu.Lock()
	defer o.fenceMu.Unlock()
	return o.state.Table.Settings.Fence
}

func (o *owned) UpdateNotes(_ context.Context, req *kringv1.NoteBackupRequest) (*kringv1.BackupNotes, error) {
	o.fenceMu.Lock()
	defer o.fenceMu.Unlock()
	o.index++
	command := &kringv1.CoordinatorCommand_NoteBackup{NoteBackup: proto.CloneOf(req)}
	if r, _ := o.state.Apply(o.index, &kringv1.CoordinatorCommand{Command: command}); r.Err != nil {
		return nil, r.Err
	}
	notes := proto.CloneOf(o.state.Backups)
	notes.ClusterId, notes.Level, notes.Fence = o.id, ring.NewestLevel, o.state.Table.Settings.Fence.Number
	return notes, nil
}

func (o *owned) RestoreKeys(
	ctx context.Context, req *kringv1.RestoreKeysRequest,
) (*kringv1.RestoreKeysResponse, error) {
	o.fenceMu.Lock()
	defer o.fenceMu.Unlock()
	if req.Fence > o.obeyed.Number {
		o.obeyed = o.state.Table.Settings.Fence
	}
	ofOther := func(r *record) bool { return restoring.HasOtherOwner(o.obeyed, r.Key, req.Fence) }
	lost := req.Fence != 0 && !restoring.IsOwner(o.obeyed, req.Fence)
	if !req.DryRun && (lost || slices.ContainsFunc(req.Records, ofOther)) {
		return nil, restoring.ErrNotOwner
	}
	return o.model.RestoreKeys(ctx, req)
}

func (o *owned) HasKeysAfterFence(ctx context.Context, prefix []byte, _ uint64) (bool, error) {
	o.fenceMu.Lock()
	defer o.fenceMu.Unlock()
	o.obeyed = o.state.Table.Settings.Fence
	return o.HasKeys(ctx, prefix)
}

// contested is a cluster into which several operators restore at once, over a bad network.
type contested struct {
	*owned
	t       *testing.T
	running sync.WaitGroup
	stepMu  sync.Mutex // makes a call and its checks one step; guards the next fields
	dice    *rand.Rand
	faulty  bool
}

func (w *contested) roll(n int) int {
	w.stepMu.Lock()
	defer w.stepMu.Unlock()
	return w.dice.IntN(n)
}

// delay returns a time that no other goroutine is likely to wait for, so that a seed has one order of events.
func (w *contested) delay(most time.Duration) time.Duration { return time.Duration(w.roll(int(most))) }

// restoreProcess is the connection of one run.
type restoreProcess struct {
	*contested
	options readback.RestoreOptions
	day     string
	holder  uint64
	asOwner map[string]string // its range, when the run has last been the owner
}

// call may stall, and may fail before or after its effect. The effect of a failed call may come much later.
func call[T any](ctx context.Context, p *restoreProcess, effect func() (T, error)) (none T, _ error) {
	step := func() (T, error) {
		p.stepMu.Lock()
		defer p.stepMu.Unlock()
		return effect()
	}
	wait, fault := p.delay(50*time.Millisecond), p.roll(100)
	if p.faulty && fault < 5 {
		wait = p.delay(10 * time.Second)
	}
	if !backoff.Sleep(ctx, wait) || p.faulty && fault >= 97 {
		late := p.delay(10 * time.Second)
		p.running.Go(func() {
			backoff.Sleep(p.t.Context(), late)
			_, _ = step() // the caller is gone
		})
		return none, errCut
	}
	result, err := step()
	if p.faulty && fault == 96 {
		return none, errCut
	}
	return result, err
}

func (p *restoreProcess) UpdateNotes(
	ctx context.Context, req *kringv1.NoteBackupRequest,
) (*kringv1.BackupNotes, error) {
	return call(ctx, p, func() (*kringv1.BackupNotes, error) {
		prefix := string(p.options.ToPrefix)
		p.holder = max(p.holder, req.GetRestore().GetHolder())
		isOwner := slices.ContainsFunc(p.state.Backups.GetRestores(), func(n *kringv1.RestoreNote) bool {
			return p.holder != 0 && n.Holder == p.holder
		})
		if isOwner {
			p.asOwner = below(p.values(), prefix)
		}
		before := restoring.Find(p.fence().Restoring, prefix)
		notes, err := p.owned.UpdateNotes(ctx, req)
		if !before.Open && restoring.Find(p.fence().Restoring, prefix).Open && !isOwner {
			p.t.Errorf("a run has opened the range %q of another one", prefix)
		}
		return notes, err
	})
}

func (p *restoreProcess) RestoreKeys(
	ctx context.Context, req *kringv1.RestoreKeysRequest,
) (*kringv1.RestoreKeysResponse, error) {
	return call(ctx, p, func() (*kringv1.RestoreKeysResponse, error) { return p.owned.RestoreKeys(ctx, req) })
}

func (p *restoreProcess) HasKeysAfterFence(ctx context.Context, prefix []byte, fence uint64) (bool, error) {
	return call(ctx, p, func() (bool, error) { return p.owned.HasKeysAfterFence(ctx, prefix, fence) })
}

// write is a client's write, or its deletion of all keys that no restore owns.
func (w *contested) write(deletes bool) {
	w.stepMu.Lock()
	defer w.stepMu.Unlock()
	f := w.fence()
	w.mu.Lock()
	defer w.mu.Unlock()
	keys := slices.Sorted(maps.Keys(w.values()))
	if !deletes {
		keys = []string{"a/1/0"}
	}
	for _, key := range keys {
		switch {
		case restoring.HasOtherOwner(f, []byte(key), 0):
		case deletes:
			w.delete(key)
		default:
			w.put(key, "of a client")
		}
	}
}

// restore reports whether a run has succeeded. Its range must then have had the keys of its backup.
func (w *contested) restore(ctx context.Context, from *memory, want map[string]string, p restoreProcess) bool {
	p.contested = w
	_, err := readback.Restore(ctx, &p, from, p.options)
	if want = below(want, string(p.options.Prefix)); err == nil && !maps.Equal(want, p.asOwner) {
		w.t.Errorf("the restore of %q from %s has succeeded with %v", p.options.Prefix, p.day, p.asOwner)
	}
	return err == nil
}

func backUpDay(t *testing.T, day string, millis int64) (*memory, map[string]string) {
	c, to := newModel("source", 3, 1), newMemory()
	c.millis += millis
	for i := range 18 {
		c.put(fmt.Sprintf("%s/%d", []string{"a/1", "a/2", "b"}[i%3], i), day)
	}
	take(t, c, to)
	return to, c.values()
}

func TestOverlappingStalledAndRepeatedRestoresNeverMix(t *testing.T) {
	targets, want := map[string]*memory{}, map[string]map[string]string{}
	for i, day := range []string{"monday", "tuesday"} {
		targets[day], want[day] = backUpDay(t, day, int64(i)*86_400_000)
		_, err := readback.Verify(t.Context(), targets[day], quiet) // the decompressors must belong to no virtual time
		require.NoError(t, err)
	}
	succeeded := 0
	for seed := range uint64(60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { succeeded += simulateRestores(t, seed, targets, want) })
		})
	}
	require.Greater(t, succeeded, 60)
}

func simulateRestores(
	t *testing.T, seed uint64, targets map[string]*memory, want map[string]map[string]string,
) (successes int) {
	w := &contested{owned: newOwned(t, seed), t: t, dice: rand.New(rand.NewPCG(seed, 2)), faulty: true}
	runs := []restoreProcess{}
	for range 25 {
		p := restoreProcess{options: restoringAll(), day: []string{"monday", "tuesday"}[w.roll(2)]}
		prefix := []byte([]string{"", "a/", "a/", "a/1/", "b/"}[w.roll(5)])
		o := &p.options
		o.Prefix, o.ToPrefix, o.Overwrite = prefix, prefix, w.roll(3) == 0
		o.Merge = o.Overwrite
		if len(runs) > 0 && w.roll(3) == 0 {
			p = runs[len(runs)-1]
		}
		runs = append(runs, p)
		ctx, kill := context.WithTimeout(t.Context(), w.delay(8*time.Second))
		w.running.Go(func() {
			defer kill()
			if w.restore(ctx, targets[p.day], want[p.day], p) {
				w.stepMu.Lock()
				defer w.stepMu.Unlock()
				successes++
			}
		})
		backoff.Sleep(t.Context(), w.delay(time.Second>>w.roll(6)))
		switch n := w.roll(10); {
		case n < 5:
			w.write(n > 0)
		case n == 5:
			w.stepMu.Lock()
			_, err := readback.Abandon(t.Context(), w.owned, nil, quiet.Notify)
			w.stepMu.Unlock()
			require.NoError(t, err)
		}
	}
	w.running.Wait()
	w.faulty = false
	for _, p := range runs { // one of the commands ends each unfinished restore
		w.restore(t.Context(), targets[p.day], want[p.day], p)
	}
	require.Empty(t, w.fence().Restoring)
	return successes
}

func TestSecondRestoreLeavesTheRangeOfARunningOneAlone(t *testing.T) {
	monday, want := backUpDay(t, "monday", 0)
	tuesday, _ := backUpDay(t, "tuesday", 86_400_000)
	other, sameMoment := newModel("other", 3, 1), newMemory()
	other.put("b/2", "of another cluster")
	moment := take(t, other, sameMoment).Moment
	require.Contains(t, monday.files, archive.ManifestName(moment))
	into, o, refused := newOwned(t, 1), restoringAll(), 0
	o.Parallel = 1
	mistyped := o
	mistyped.Prefix = []byte("c/")
	o.Progress = func(phase string, _, _ int64) {
		if strings.HasPrefix(phase, "restoring") {
			return
		}
		_, ofTuesday := readback.Restore(t.Context(), into, tuesday, restoringAll())
		_, ofMistyped := readback.Restore(t.Context(), into, monday, mistyped)
		_, ofOther := readback.Restore(t.Context(), into, sameMoment, restoringAll())
		for _, err := range []error{ofTuesday, ofMistyped, ofOther} {
			refused++
			if err == nil || !strings.Contains(err.Error(), "is not finished") || !restoring.ClosesAll(into.fence()) {
				t.Errorf("a second restore has ended with %v", err)
			}
		}
	}
	_, err := readback.Restore(t.Context(), into, monday, o)
	require.NoError(t, err)
	require.Equal(t, want, into.values())
	require.Positive(t, refused)
}
