package backup

import (
	"context"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/target"
)

// Programs share a target without a lock, so only the order of their calls keeps them apart. These tests run one
// program completely before each call of another.

// interleaved is a target that calls other before one of its calls.
type interleaved struct {
	*memory
	other func()

	turn      sync.Mutex
	callsLeft int
}

func (i *interleaved) beforeCall() {
	i.turn.Lock()
	defer i.turn.Unlock()
	if i.callsLeft == 0 {
		i.other()
	}
	i.callsLeft--
}

func (i *interleaved) Put(ctx context.Context, name string, data []byte) error {
	i.beforeCall()
	return i.memory.Put(ctx, name, data)
}

func (i *interleaved) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	i.beforeCall()
	return i.memory.Get(ctx, name, offset, length)
}

func (i *interleaved) List(ctx context.Context) (map[string]int64, error) {
	i.beforeCall()
	return i.memory.List(ctx)
}

func (i *interleaved) Delete(ctx context.Context, name string) error {
	i.beforeCall()
	return i.memory.Delete(ctx, name)
}

// atEveryCall repeats a trial with each position of the other program, until that no longer runs.
func atEveryCall(t *testing.T, trial func(beside func(to *memory, other func()) target.Target)) {
	for calls := 0; !t.Failed(); calls++ {
		i := &interleaved{callsLeft: calls}
		trial(func(to *memory, other func()) target.Target { i.memory, i.other = to, other; return i })
		if t.Failed() {
			t.Logf("the other program ran after %d calls", calls)
		}
		if i.callsLeft >= 0 {
			require.Positive(t, calls)
			return
		}
	}
}

// withUnfinishedBackup returns a target with a checkpoint. Its run has lost the claim, so only that protects its
// files.
func withUnfinishedBackup(t *testing.T) (*model, *memory) {
	c, to := newModel("source", 2, 1), newMemory()
	fullBackups(t, c, to, 1)
	c.churn(60)
	o, quota := taking(), len(to.files)+3
	o.Full, to.full = true, func() bool { return len(to.files) >= quota }
	_, err := Take(t.Context(), c, to, o)
	require.ErrorIs(t, err, target.ErrFull)
	require.Contains(t, to.files, archive.CheckpointFiles.Name(0))
	to.full = nil
	_, err = newClaim(t.Context(), to, archive.ClaimFiles, archive.Listing{})
	require.NoError(t, err)
	return c, to
}

func TestABackupThatResumesDuringAPruneKeepsItsFiles(t *testing.T) {
	resume := taking()
	resume.Full = true
	for _, backupIsOuter := range []bool{false, true} {
		atEveryCall(t, func(beside func(*memory, func()) target.Target) {
			c, to := withUnfinishedBackup(t)
			inner := func(to target.Target) {
				_, err := Take(t.Context(), c, to, resume)
				assert.NoError(t, err)
			}
			outer := func(to target.Target) {
				_, err := Prune(t.Context(), nil, to, quiet, Retention{Last: 9}, false)
				assert.NoError(t, err)
			}
			if backupIsOuter {
				inner, outer = outer, inner
			}
			outer(beside(to, func() { inner(to) }))
			require.Positive(t, requireMoments(t, c, to))
		})
	}
}

// TestABackupThatLosesItsClaimIsCompleteOrFails: the other run prunes the files of every run but its own.
func TestABackupThatLosesItsClaimIsCompleteOrFails(t *testing.T) {
	o := taking()
	o.Full, o.Keep.Last = true, 9
	atEveryCall(t, func(beside func(*memory, func()) target.Target) {
		c, to := newModel("source", 2, 1), newMemory()
		c.churn(30)
		taken, _ := Take(t.Context(), c, beside(to, func() {
			delete(to.files, archive.CheckpointFiles.Name(0))
			_, err := Take(t.Context(), c, to, o)
			assert.NoError(t, err)
		}), o)
		if taken != nil {
			require.Positive(t, requireMoments(t, c, to))
		}
	})
}

func TestAStreamThatAdvancesDuringOtherProgramsLosesNothing(t *testing.T) {
	for name, program := range map[string]func(*streamed, target.Target){
		"prune": func(s *streamed, to target.Target) {
			_, err := Prune(t.Context(), s.c, to, quiet, Retention{Last: 1}, false)
			require.NoError(t, err)
		},
		"search for losses": func(s *streamed, to target.Target) {
			r := newBackupRun(t.Context(), s.c, to, taking())
			r.clusterID = s.c.id
			catalog, err := archive.ReadCatalog(t.Context(), to, quiet, time.Time{})
			require.NoError(t, err)
			found, err := r.findLosses(t.Context(), catalog)
			require.NoError(t, err)
			require.False(t, found, "the target is ahead only of positions that were read too early")
		},
	} {
		t.Run(name, func(t *testing.T) {
			atEveryCall(t, func(beside func(*memory, func()) target.Target) {
				s := startStream(t)
				moments := s.seconds(1)
				program(s, beside(s.to, func() {
					assert.NoError(t, s.takeBackup(t.Context()))
					moments = s.seconds(1)
				}))
				s.requireMoments(moments)
			})
		})
	}
}

// TestEachStepOfAPruneLeavesNoDamage covers an interruption, and a reader beside the prune.
func TestEachStepOfAPruneLeavesNoDamage(t *testing.T) {
	s := startStream(t)
	for range 2 {
		s.seconds(2)
		s.c.millis += 24 * 3600_000
		require.NoError(t, s.takeBackup(t.Context()))
	}
	before := s.to.files
	prune := func(to target.Target) { // it deletes one backup, and the segments of another
		_, err := Prune(t.Context(), s.c, to, quiet, Retention{Last: 1, Daily: 2}, false)
		require.NoError(t, err)
	}
	atEveryCall(t, func(beside func(*memory, func()) target.Target) {
		s.to = &memory{files: maps.Clone(before)}
		var interrupted *memory
		prune(beside(s.to, func() {
			s.to.mu.Lock()
			defer s.to.mu.Unlock()
			interrupted = &memory{files: maps.Clone(s.to.files)}
		}))
		if pruned := s.to.files; interrupted != nil {
			s.to = interrupted
			requireMoments(t, s.c, s.to)
			for _, period := range s.periods(true) {
				require.Equal(t, archive.Complete, period.State)
			}
			prune(s.to)
			require.Equal(t, pruned, s.to.files, "the next prune finds the rest")
		}
	})
}
