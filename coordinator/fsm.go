package coordinator

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// stateMachine applies raft's log to the state. It stops permanently at an entry that it cannot apply. A coordinator that
// skipped an entry would differ from the others, and would publish what was never decided.
type stateMachine struct {
	mapFeed *mapFeed
	events  *eventFeed
	// access is the list of tokens, for the checks of calls and for heartbeats.
	access atomic.Pointer[accessState]

	mu    sync.Mutex // raft applies entries from one goroutine, others read the state
	state *state.State

	fatalErr error         // guarded by mu
	fatal    chan struct{} // closed when fatalErr is set
}

var _ raft.BatchingFSM = (*stateMachine)(nil)

func newStateMachine(f *mapFeed) *stateMachine {
	return &stateMachine{mapFeed: f, events: newEventFeed(), state: state.New(), fatal: make(chan struct{})}
}

// Apply implements raft.FSM.
func (m *stateMachine) Apply(entry *raft.Log) any { return m.ApplyBatch([]*raft.Log{entry})[0] }

// ApplyBatch implements raft.BatchingFSM. It applies the entries in order and publishes the partition map once.
func (m *stateMachine) ApplyBatch(entries []*raft.Log) []any {
	m.mu.Lock()
	defer m.mu.Unlock()
	before := m.state.Table.Version
	results := make([]any, len(entries))
	for i, entry := range entries {
		results[i] = m.applyOne(entry)
	}
	if m.state.Table.Version != before && m.state.Restored == nil {
		m.mapFeed.publish(m.state.Published())
	}
	m.publishAccess()
	if n := len(entries); n > 0 && m.fatalErr == nil {
		m.events.publish(m.state.Events, entries[n-1].Index)
	}
	return results
}

func (m *stateMachine) applyOne(entry *raft.Log) state.Result {
	if entry.Type != raft.LogCommand {
		return state.Result{Version: m.state.Table.Version}
	}
	if m.fatalErr != nil {
		return state.Result{Err: m.fatalErr}
	}
	var cmd kringv1.CoordinatorCommand
	if err := proto.Unmarshal(entry.Data, &cmd); err != nil {
		return state.Result{Err: m.fail(fmt.Errorf("coordinator: log entry %d: %w", entry.Index, err))}
	}
	unknown := state.HasUnknown(cmd.ProtoReflect()) || cmd.GetRaiseLevel().GetLevel() > ring.NewestLevel
	if !unknown {
		r, known := m.state.Apply(entry.Index, &cmd)
		if known {
			return r
		}
	}
	return state.Result{Err: m.fail(fmt.Errorf("coordinator: log entry %d holds a command or a field that this release does not know: "+
		"start a newer release", entry.Index))}
}

func (m *stateMachine) fail(err error) error {
	m.fatalErr = err
	close(m.fatal)
	return err
}

// failure returns the error that stopped the machine.
func (m *stateMachine) failure() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.fatalErr
}

// Snapshot implements raft.FSM.
func (m *stateMachine) Snapshot() (raft.FSMSnapshot, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.fatalErr != nil {
		return nil, m.fatalErr
	}
	return snapshot{m.state.Clone()}, nil
}

// Restore implements raft.FSM.
func (m *stateMachine) Restore(r io.ReadCloser) error {
	s, err := state.Read(r)
	if cerr := r.Close(); err == nil && cerr != nil {
		err = fmt.Errorf("coordinator: snapshot: %w", cerr)
	}
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state = s
	m.publishAccess()
	if s.Restored == nil { // a restored partition map may be old, so it is not published
		m.mapFeed.publish(s.Published())
	}
	m.events.publish(s.Events, s.Table.Version)
	return nil
}

// cloneState returns a copy of the whole state, with the times at which members and partitions last changed.
func (m *stateMachine) cloneState() *state.State {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.Clone()
}

// memberStateTimes returns when each member last changed its state, in Unix milliseconds.
func (m *stateMachine) memberStateTimes() map[ring.NodeID]int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.state.MemberSince)
}

// operatorControl returns the limits and operations that operators have set.
func (m *stateMachine) operatorControl() state.Control {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.Control()
}

// controlAndTable returns operatorControl and the partition map of the same moment, so that the intents fit the map.
func (m *stateMachine) controlAndTable() (state.Control, *ring.Table) {
	m.mu.Lock()
	defer m.mu.Unlock()
	control := m.state.Control()
	if m.state.Restored != nil { // its map is not published
		control.Intents = state.Intents{}
	}
	return control, m.mapFeed.table()
}

// operations returns all stored operations, sorted by id. The result must not be modified.
func (m *stateMachine) operations() []*kringv1.Operation {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.Operations.List
}

// knowsStore reports whether a data directory belongs, or once belonged, to a member.
func (m *stateMachine) knowsStore(id ring.StoreID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, retired := m.state.Retired[id]; retired {
		return true
	}
	return slices.ContainsFunc(m.state.Table.Members, func(member ring.Member) bool { return member.Store == id })
}

// hasRemoved reports whether a node or a coordinator is no longer a member.
func (m *stateMachine) hasRemoved(member gossip.Member) bool {
	if member.Role == gossip.RoleCoordinator {
		return slices.Contains(m.removedCoordinators(), member.ID)
	}
	t := m.mapFeed.table()
	return member.Role == gossip.RoleNode && t.Formed() && t.Member(ring.NodeID(member.ID)) == nil
}
