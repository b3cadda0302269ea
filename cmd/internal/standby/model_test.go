package standby

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/cmd/internal/backup"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

var errCut = errors.New("cut off")

const modelPartitions = 3

type stored struct {
	value   string
	version uint64
}

// model is a standby with the coordinators' real state. A call may fail before or after its effect, and a failed write may arrive later.
type model struct {
	backup.Cluster // the calls that a standby does not make

	mu          sync.Mutex
	random      *rand.Rand
	state       *state.State
	index       uint64
	keys        map[string]stored
	seqs        [modelPartitions]uint64
	obeyed      ring.Fence                     // by the nodes; they learn of a new one only in AwaitFence
	late        []*kringv1.ApplyChangesRequest // in flight
	failing     int                            // one in so many calls fails; 0: none
	writes      int
	unannounced int // writes of which the coordinators did not know that they may come
	notes       *kringv1.BackupNotes
}

func newModel(t *testing.T, seed uint64) *model {
	s := statetest.Formed(t)
	s.Must(state.RaiseLevelTo(ring.NewestLevel))
	return &model{random: rand.New(rand.NewPCG(seed, 1)), state: s.State, index: 1000, keys: map[string]stored{}}
}

// call runs one call, after some late writes.
func (m *model) call(ctx context.Context, effect func() error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.late = slices.DeleteFunc(m.late, func(req *kringv1.ApplyChangesRequest) bool { return m.random.IntN(10) == 0 && m.write(req) == nil })
	fails := m.failing > 0 && m.random.IntN(m.failing) == 0
	if ctx.Err() != nil || fails && m.random.IntN(2) == 0 {
		return errCut
	}
	if err := effect(); err != nil || !fails {
		return err
	}
	return errCut
}

func (m *model) locked(do func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	do()
}

func (m *model) apply(cmd *kringv1.CoordinatorCommand) error {
	m.index++
	cmd.UnixMillis = time.Now().UnixMilli()
	r, _ := m.state.Apply(m.index, proto.CloneOf(cmd))
	return r.Err
}

func (m *model) decide(ctx context.Context, cmd *kringv1.CoordinatorCommand) (s *kringv1.FenceState, err error) {
	err = m.call(ctx, func() error {
		err := m.apply(cmd)
		s = &kringv1.FenceState{Fence: ringpb.FromFence(m.state.Table.Settings.Fence), Standby: m.state.Standby, ClusterId: "standby"}
		return err
	})
	if err != nil {
		return nil, err
	}
	return s, nil
}

func (m *model) ChangeFence(ctx context.Context, req *kringv1.ChangeFenceRequest) (*kringv1.FenceState, error) {
	return m.decide(ctx, &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_ChangeFence{ChangeFence: req}})
}

func (m *model) NoteStandby(ctx context.Context, req *kringv1.NoteStandbyRequest) (*kringv1.FenceState, error) {
	return m.decide(ctx, &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_NoteStandby{NoteStandby: req}})
}

func (m *model) AwaitFence(ctx context.Context, _ uint64) ([]string, error) {
	return nil, m.call(ctx, func() error {
		m.obeyed = m.state.Table.Settings.Fence
		return nil
	})
}

func (m *model) ApplyChanges(ctx context.Context, req *kringv1.ApplyChangesRequest) error {
	err := m.call(ctx, func() error { return m.write(req) })
	if err != nil {
		m.locked(func() { m.late = append(m.late, req) })
	}
	return err
}

func (m *model) write(req *kringv1.ApplyChangesRequest) error {
	if req.GetFence() != m.obeyed.Number || !m.obeyed.Standby() {
		return errors.New("read-only")
	}
	if p := m.state.Standby.GetProgress(); p.GetApplying() == nil && p.GetLoad() == nil {
		m.unannounced++
	}
	for _, r := range req.GetRecords() {
		id := ring.PartitionOf(r.GetKey(), modelPartitions)
		m.seqs[id]++
		m.writes++
		m.keys[string(r.GetKey())] = stored{string(r.GetValue()), m.seqs[id]}
		if r.GetKind() == kringv1.BackupRecord_KIND_DELETED {
			delete(m.keys, string(r.GetKey()))
		}
	}
	return nil
}

func (m *model) Positions(ctx context.Context, _ bool) (*kringv1.BackupPositions, error) {
	at := &kringv1.BackupPositions{ClusterId: "standby"}
	return at, m.call(ctx, func() error {
		for id, seq := range m.seqs {
			at.Partitions = append(at.Partitions, &kringv1.BackupPosition{Partition: uint32(id), Seq: seq})
		}
		return nil
	})
}

func (m *model) RaiseVersions(ctx context.Context, req *kringv1.RaiseVersionsRequest) error {
	return m.call(ctx, func() error {
		for _, p := range req.GetPartitions() {
			m.seqs[p.GetPartition()] = req.GetAbove() + ring.OverrideGap
		}
		return nil
	})
}

func (m *model) HasKeys(ctx context.Context, _ []byte) (has bool, err error) {
	err = m.call(ctx, func() error { has = len(m.keys) > 0; return nil })
	return has, err
}

func (m *model) Note(context.Context, *kringv1.NoteBackupRequest) (notes *kringv1.BackupNotes, _ error) {
	m.locked(func() { notes = m.notes })
	return notes, nil
}

// ReadPage returns one key at a time.
func (m *model) ReadPage(ctx context.Context, req *kringv1.ReadPageRequest) (*kringv1.ReadPageResponse, error) {
	resp := new(kringv1.ReadPageResponse)
	return resp, m.call(ctx, func() (err error) {
		resp.Postponed = m.random.IntN(5) == 0
		for _, key := range slices.Sorted(maps.Keys(m.keys)) {
			if resp.Postponed || key < string(req.GetFrom()) || uint32(ring.PartitionOf([]byte(key), modelPartitions)) != req.GetPartition() {
				continue
			}
			r := &record{Key: []byte(key)}
			if m.keys[key].version <= req.GetSince() {
				r.Kind = kringv1.BackupRecord_KIND_UNCHANGED
			}
			resp.More, resp.LastKey = true, r.Key
			resp.Records, err = (&kringv1.BackupRecords{Records: []*record{r}}).MarshalVT()
			break
		}
		return err
	})
}

func (m *model) values() map[string]string {
	all := map[string]string{}
	m.locked(func() {
		for key, s := range m.keys {
			all[key] = s.value
		}
	})
	return all
}

func (m *model) tokens() (names []string) {
	m.locked(func() {
		for _, t := range m.state.Access.GetTokens() {
			names = append(names, t.GetName())
		}
	})
	return names
}

// cut is the state of a source at one moment.
type cut struct {
	keys     map[string]string
	tokens   *kringv1.AccessList
	highest  uint64
	readOnly bool
}

// source is a continuous backup of five partitions. Each cut takes two steps.
type source struct {
	mu      sync.Mutex
	random  *rand.Rand
	id      string
	cuts    []cut
	base    int // the cut of the newest backup; the segments before it are gone
	down    bool
	damaged bool // the backup is
}

func newSource(seed uint64) *source {
	s := &source{random: rand.New(rand.NewPCG(seed, 2)), id: "source", cuts: []cut{{keys: map[string]string{"first": ""}, highest: 100}}}
	s.next(func(*cut) {})
	s.base = 1
	return s
}

// next changes some keys, and returns them all.
func (s *source) next(change func(*cut)) map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.cuts[len(s.cuts)-1]
	c.keys = maps.Clone(c.keys)
	for range 6 {
		c.keys[fmt.Sprint(s.random.IntN(12))] = fmt.Sprint(len(s.cuts))
		delete(c.keys, fmt.Sprint(s.random.IntN(24)))
	}
	change(&c)
	s.cuts = append(s.cuts, c)
	return c.keys
}

func (s *source) write() map[string]string { return s.next(func(*cut) {}) }

func (s *source) locked(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
}

func (s *source) gap() { s.write(); s.write(); s.locked(func() { s.base = len(s.cuts) - 1 }) }

func momentOf(cut int) time.Time { return time.UnixMilli(int64(cut) * 1000).UTC() }

func (s *source) Base(context.Context, time.Time) (*backup.Base, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.down {
		return nil, errCut
	}
	c, damaged := s.cuts[s.base], s.damaged
	walk := func(_ context.Context, partition int, visit func(*record) error) (err error) {
		if damaged && partition == 4 {
			return backup.ErrDamaged
		}
		for key, value := range c.keys {
			if err == nil && int(ring.PartitionOf([]byte(key), 5)) == partition {
				err = visit(&record{Key: []byte(key), Value: []byte(value)})
			}
		}
		return err
	}
	return &backup.Base{
		Cluster: s.id, Moment: momentOf(s.base), Place: &backup.Place{Segments: uint32(s.base)}, Partitions: 5, Highest: c.highest, Tokens: c.tokens,
		Open: func(context.Context) (backup.Walk, error) { return walk, nil },
	}, nil
}

func (s *source) Follow(_ context.Context, from backup.Reading, visit func(*backup.Step) error) (_ backup.End, err error) {
	var cuts []cut
	s.locked(func() {
		cuts = s.cuts
		switch {
		case s.down:
			err = errCut
		case int(from.Applied.GetSegments()) < s.base:
			err = backup.ErrGap
		}
	})
	for n := int(from.Applied.GetSegments()) + 1; err == nil && n < len(cuts); n++ {
		c, toward := cuts[n], &backup.Place{Segments: max(uint32(n), from.Applying.GetSegments())}
		puts := &backup.Step{Toward: toward, Highest: c.highest}
		deletes := &backup.Step{Toward: toward, Whole: int(toward.Segments) == n, Moment: momentOf(n), Tokens: c.tokens, ReadOnly: c.readOnly}
		for key, value := range c.keys {
			if old, had := cuts[n-1].keys[key]; !had || old != value {
				puts.Records = append(puts.Records, &record{Key: []byte(key), Value: []byte(value)})
			}
		}
		for key := range cuts[n-1].keys {
			if _, stays := c.keys[key]; !stays {
				deletes.Records = append(deletes.Records, &record{Key: []byte(key), Kind: kringv1.BackupRecord_KIND_DELETED})
			}
		}
		if err = visit(puts); err == nil {
			err = visit(deletes)
		}
	}
	return backup.End{}, err
}

func options() Options {
	return Options{Common: backup.Common{Parallel: 2, Say: func(string) {}, Progress: func(string, int64, int64) {}}, Target: "target", Timeout: time.Minute}
}

// startFollower returns a function that kills the follower, and one that waits for its own end.
func startFollower(t *testing.T, m *model, s *source) (kill, wait func() error) {
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- Follow(ctx, m, s, options()) }()
	wait = sync.OnceValue(func() error { return <-ended })
	t.Cleanup(func() { cancel(); t.Log(wait()) })
	return func() error { cancel(); return wait() }, wait
}

// settle lets the follower catch up, on virtual time.
func settle() { <-time.After(2*maxPause + pollEvery/3) }

func mustPromote(t *testing.T, m *model, s *source) *Promoted {
	t.Helper()
	result, err := Promote(t.Context(), m, s, PromoteOptions{Options: options()})
	require.NoError(t, err)
	return result
}
