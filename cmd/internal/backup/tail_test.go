package backup

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/crypt"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// tailing is a reader that keeps its keys in memory.
type tailing struct {
	*readback.Tail
	readback.ReaderState
	s       *streamed
	keys    map[string]string
	tokens  []string
	steps   []*readback.Step
	failing func(*readback.Step) bool // the reader is killed after it has applied that step; nil: never
}

func newTailing(s *streamed, secret crypt.SecretKeys) *tailing {
	o := quiet
	o.SecretKeys = secret
	r := &tailing{Tail: readback.NewTail(s.to, o), s: s}
	r.loadBase()
	return r
}

func (r *tailing) recordTokens(list *kringv1.AccessList) {
	if list != nil {
		r.tokens = nil
		for _, t := range list.GetTokens() {
			r.tokens = append(r.tokens, t.GetName())
		}
	}
}

func (r *tailing) loadBase() {
	t := r.s.t
	base, err := r.Base(t.Context(), time.Time{}, time.Time{})
	require.NoError(t, err)
	walk, err := base.Open(t.Context())
	require.NoError(t, err)
	r.keys, r.ReaderState = map[string]string{}, readback.ReaderState{Cluster: base.Cluster, Applied: base.Position, Moment: base.Moment}
	for id := range base.Partitions {
		require.NoError(t, walk(t.Context(), id, func(rec *record) error { r.keys[string(rec.Key)] = string(rec.Value); return nil }))
	}
	r.recordTokens(base.Settings.TokenList())
}

func (r *tailing) files() []string {
	r.s.to.mu.Lock()
	defer r.s.to.mu.Unlock()
	return slices.Sorted(maps.Keys(r.s.to.files))
}

// follow checks each whole step against the model, and that the target stays as it is.
func (r *tailing) follow() (readback.FollowResult, error) {
	before := r.files()
	defer func() { require.Equal(r.s.t, before, r.files()) }()
	r.steps = nil
	return r.Follow(r.s.t.Context(), r.ReaderState, func(s *readback.Step) error {
		r.Applying, r.steps = s.TargetCut, append(r.steps, s)
		for _, rec := range s.Records {
			r.keys[string(rec.Key)] = string(rec.Value)
			if rec.Kind == kringv1.BackupRecord_KIND_DELETED {
				delete(r.keys, string(rec.Key))
			}
		}
		r.recordTokens(s.Settings.TokenList())
		if r.failing != nil && r.failing(s) {
			return errCut
		}
		if s.CompletesCut {
			r.Applied, r.Applying, r.Moment = s.TargetCut, nil, s.Moment
			r.s.c.mu.Lock()
			defer r.s.c.mu.Unlock()
			require.Equal(r.s.t, r.s.c.moments[s.Moment.UnixMilli()], r.keys)
		}
		return nil
	})
}

func (r *tailing) requireAt(moment time.Time) {
	r.s.t.Helper()
	end, err := r.follow()
	require.NoError(r.s.t, errors.Join(err, end.Problem))
	require.Equal(r.s.t, moment, r.Moment)
	require.Nil(r.s.t, r.Applying)
}

func (r *tailing) requireGap() {
	r.s.t.Helper()
	_, err := r.follow()
	require.ErrorIs(r.s.t, err, readback.ErrGap)
	r.loadBase()
}

func TestTailFollowsThroughRestartsAndBackups(t *testing.T) {
	s := startStream(t)
	r := newTailing(s, crypt.SecretKeys{})
	for round := range 60 {
		switch round % 10 {
		case 3:
			s.restart()
		case 5:
			s.c.failOver()
		case 7:
			require.NoError(t, s.takeBackup(t.Context()))
		}
		moments := s.seconds(1 + round%4)
		r.StepBytes = []int{0, 1, 2000}[round%3]
		r.failing = func(*readback.Step) bool { return s.c.random.IntN(3) == 0 }
		if _, err := r.follow(); err != nil { // the next process takes smaller steps
			require.ErrorIs(t, err, errCut)
			r.Tail = readback.NewTail(s.to, quiet)
			r.StepBytes = 1
		}
		r.failing = nil
		r.requireAt(moments[len(moments)-1])
	}
}

func TestTailHoldsNoMoreThanAStep(t *testing.T) {
	s := startStream(t)
	r := newTailing(s, crypt.SecretKeys{})
	r.StepBytes = 1000
	r.requireAt(s.seconds(100)[99])
	for _, step := range r.steps {
		require.Less(t, len(step.Records), 20)
	}
}

func TestTailAppliesNoPartOfAnIncompleteCut(t *testing.T) {
	s := startStream(t)
	r := newTailing(s, crypt.SecretKeys{})
	moment := s.seconds(1)[0]
	s.c.churn(40)
	s.to.arm(2)
	_, err := s.saveCut(t.Context(), false)
	require.Error(t, err)
	s.to.armed, r.StepBytes = false, 1
	r.requireAt(moment)
	require.Equal(t, s.c.moments[moment.UnixMilli()], r.keys)
	s.restart()
	r.requireAt(s.cut())
}

func TestTailReportsGaps(t *testing.T) {
	for name, cause := range map[string]func(s *streamed, r *tailing){
		"a new period": func(s *streamed, _ *tailing) {
			require.NoError(t, s.endPeriod(continuityErrorf("test")))
			require.NoError(t, s.takeBackup(t.Context()))
		},
		"pruning": func(s *streamed, _ *tailing) {
			s.Keep = Retention{Last: 1}
			for range 3 {
				s.seconds(2)
				require.NoError(t, s.takeBackup(t.Context()))
			}
		},
		"a missing segment before a backup": func(s *streamed, _ *tailing) {
			delete(s.to.files, s.segmentOf(s.seconds(3)[1]))
			require.NoError(t, s.takeBackup(t.Context()))
		},
		"a second process that continues from an earlier moment": func(s *streamed, r *tailing) {
			old := s.continuousRun
			s.restart()
			newer := s.continuousRun
			_, end := s.outbox.savedPosition()
			marker := slices.IndexFunc(mustList(s).Folders(), func(f archive.Folder) bool { return f.ID == end.Folder })
			name := mustList(s).Folders()[marker].MarkerName()
			delete(s.to.files, name) // it is still in transfer
			s.continuousRun = old
			r.requireAt(s.seconds(1)[0])
			s.continuousRun, s.to.files[name] = newer, nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := startStream(t)
			r := newTailing(s, crypt.SecretKeys{})
			r.requireAt(s.seconds(2)[1])
			cause(s, r)
			last := s.seconds(1)[0]
			r.requireGap()
			r.requireAt(last)
		})
	}
}

func mustList(s *streamed) archive.Listing {
	sizes, err := s.to.List(s.t.Context())
	require.NoError(s.t, err)
	return sizes
}

func TestTailStopsBeforeDamage(t *testing.T) {
	for _, stepBytes := range []int{0, 1} {
		s := startStream(t)
		r := newTailing(s, crypt.SecretKeys{})
		r.StepBytes = stepBytes
		good := s.seconds(2)[1]
		s.c.churn(40)
		name := s.segmentOf(s.cut())
		last, intact := s.seconds(1)[0], s.to.files[name]
		s.to.files[name] = intact[:len(intact)-1]
		if stepBytes == 1 { // it has applied the first parts of that cut
			r.requireGap()
		}
		end, err := r.follow()
		require.NoError(t, err)
		require.ErrorIs(t, end.Problem, archive.ErrDamaged)
		require.Equal(t, s.c.moments[good.UnixMilli()], r.keys)
		s.to.files[name] = intact
		r.requireAt(last)
	}
}

// namesListed is a target that counts the names in its listings.
type namesListed struct {
	*memory
	names int
}

func (c *namesListed) List(ctx context.Context) (map[string]int64, error) {
	return c.ListAfter(ctx, "", "", "")
}

func (c *namesListed) ListAfter(ctx context.Context, folder, prefix, after string) (map[string]int64, error) {
	sizes, err := c.memory.ListAfter(ctx, folder, prefix, after)
	c.names += len(sizes)
	return sizes, err
}

func TestTailListsOnlyWhatIsNew(t *testing.T) {
	s := startStream(t)
	r, to := newTailing(s, crypt.SecretKeys{}), &namesListed{memory: s.to}
	r.Tail = readback.NewTail(to, quiet)
	r.requireAt(s.seconds(20)[19])
	to.names = 0
	before := len(s.to.files)
	r.requireAt(s.seconds(1)[0])
	require.Equal(t, len(s.to.files)-before, to.names)
}

func TestBaseIsNeverOlderThanItsReader(t *testing.T) {
	s := startStream(t)
	r, last := newTailing(s, crypt.SecretKeys{}), s.seconds(3)[2]
	_, err := r.Base(t.Context(), time.Time{}, last.Add(time.Millisecond))
	require.ErrorIs(t, err, readback.ErrTargetTooOld)
	base, err := r.Base(t.Context(), time.Time{}, last)
	require.NoError(t, err)
	walk, err := base.Open(t.Context())
	require.NoError(t, err)
	keys := map[string]string{}
	for id := range base.Partitions {
		require.NoError(t, walk(t.Context(), id, func(rec *record) error { keys[string(rec.Key)] = string(rec.Value); return nil }))
	}
	require.Equal(t, s.c.moments[last.UnixMilli()], keys)
	require.NoError(t, base.Close())
}

func TestLargeValuesInSegmentsAndLogPages(t *testing.T) {
	s := startStream(t)
	r, noise := newTailing(s, crypt.SecretKeys{}), make([]byte, readback.LargeValueBytes+1)
	_, err := rand.NewChaCha8([32]byte{}).Read(noise)
	require.NoError(t, err)
	s.c.put("large", string(noise))
	r.Parallel = readback.FetchAheadBytes / readback.LargeValueBytes // so the segment takes two reads
	r.requireAt(s.cut())
	require.NoError(t, s.takeBackup(t.Context()))
	r.loadBase()
	require.Equal(t, s.c.values(), r.keys)
}

// fenced is a cluster that may be read-only.
type fenced struct {
	*model
	fence uint64
}

func (f *fenced) Cut(ctx context.Context) (*kringv1.BackupPositions, error) {
	at, err := f.model.Cut(ctx)
	at.ReadOnlyFence = f.fence
	return at, err
}

func TestSegmentsCarryTokensAndTheFence(t *testing.T) {
	public, secret, err := crypt.NewKeys()
	require.NoError(t, err)
	tokens := newControl("shop", "confidential")
	s := startStream(t, func(o *ContinuousOptions) { o.Control, o.PublicKeys = tokens, public })
	source := &fenced{model: s.c}
	s.cuts.cluster = source
	r := newTailing(s, secret)
	require.Equal(t, []string{"shop", "confidential"}, r.tokens)

	tokens.list = newControl("confidential").list
	s.readLastSettings(t.Context())
	r.requireAt(s.cut())
	require.Equal(t, []string{"confidential"}, r.tokens, "a revocation needs no change of a key")
	require.False(t, r.steps[0].ReadOnly)

	tokens.list, source.fence = newControl("last").list, 7
	r.requireAt(s.cut())
	require.Equal(t, []string{"last"}, r.tokens, "the last cut has the last tokens")
	require.True(t, r.steps[0].ReadOnly)
	require.EqualValues(t, 7, s.outbox.savedFence())

	source.fence = 0
	r.requireAt(s.cut())
	require.False(t, r.steps[0].ReadOnly, "the source may take writes again")
	for name, file := range s.to.files {
		if n, err := archive.DecodeSegment(name, file, len(s.c.logs)); err == nil && n.Tokens != nil {
			_, err := archive.Decompress(name, *n.Tokens)
			require.Error(t, err, "the tokens are encrypted")
			_, err = archive.Decompress(name, *n.Settings)
			require.Error(t, err, "the settings are encrypted")
		}
	}
}

func TestIdleSourceGivesSignsOfLife(t *testing.T) {
	for _, immutable := range []bool{false, true} {
		runLive(t, func(t *testing.T, l *live) {
			l.locked(func() { l.to.immutable = immutable })
			r := newTailing(&l.streamed, crypt.SecretKeys{})
			lag := func() time.Duration {
				<-time.After(2 * time.Minute)
				synctest.Wait()
				_, err := r.follow()
				require.NoError(t, err)
				end, err := r.follow()
				require.NoError(t, err)
				return time.Since(archive.Latest(r.Moment, end.IdleUntil))
			}
			require.LessOrEqual(t, lag(), idleMarkerInterval+3*cutInterval)
			require.NoError(t, l.stop())
			require.GreaterOrEqual(t, lag(), 2*time.Minute, "a stopped one gives none")
		})
	}
}

func FuzzIdleMarker(f *testing.F) {
	f.Add("1700000000000ABCDEFGH 3 1700000000000")
	f.Fuzz(func(t *testing.T, text string) {
		if at, _, ok := archive.ParseIdleMarker(text); ok {
			require.True(t, strings.HasPrefix(text, at.Folder+" "))
		}
	})
}
