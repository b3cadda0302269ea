package breakage

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/cmd/internal/chaos"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/resources"
)

// Strangers implements faults.Strangers. All its processes run at one IP address.
type Strangers struct {
	first  *chaos.Cluster
	host   string
	dir    string
	runner local.Processes
	second second

	mu     sync.Mutex
	copies map[string]copied // by member ID
}

var _ faults.Strangers = (*Strangers)(nil)

// copied is a process that runs as a member of the first cluster.
type copied struct {
	local.Handle
	member local.Member
}

// NewStrangers returns a Strangers for processes beside the cluster first. They run at the IP address host and keep
// their data and logs below dir. Adapt changes their commands as for a local.Processes, and may be nil.
func NewStrangers(first *chaos.Cluster, binary, host, dir string, adapt func(local.Member, *local.Command)) *Strangers {
	s := &Strangers{first: first, host: host, dir: dir, copies: make(map[string]copied)}
	s.runner = local.Processes{Binary: binary, LogDir: filepath.Join(dir, "logs"), Env: resources.Shares(len(first.Local().Topology().Members)), Adapt: adapt}
	return s
}

// Close ends all processes.
func (s *Strangers) Close() error { return s.EndSecond() }

// StartCopy implements faults.Strangers.
func (s *Strangers) StartCopy(id string, empty bool) error {
	now := s.first.Local().Topology()
	original, ok := now.Member(id)
	if !ok {
		return fmt.Errorf("no member is called %s", id)
	}
	moved, err := now.Moved(id)
	if err != nil {
		return err
	}
	m, _ := moved.Member(id)
	if err := m.Place(s.host); err != nil {
		return err
	}
	m.Data = filepath.Join(s.dir, "copies", id)
	if err := copyLive(m.Data, original.Data, empty); err != nil {
		return fmt.Errorf("copy of the directory of %s: %w", id, err)
	}
	h, err := s.runner.Start(now, m)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.copies[id] = copied{Handle: h, member: m}
	return nil
}

func (s *Strangers) copy(id string) (copied, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c, ok := s.copies[id]
	return c, ok
}

// EndCopy implements faults.Strangers.
func (s *Strangers) EndCopy(id string) error {
	c, ok := s.copy(id)
	if !ok {
		return nil // it did not start
	}
	return c.Kill()
}

// refusal is part of the errors with which a copy of a running member ends.
const refusal = "already runs"

// Copy implements faults.Strangers.
func (s *Strangers) Copy(ctx context.Context, id string) (faults.CopyState, error) {
	c, ok := s.copy(id)
	if !ok {
		return faults.CopyState{}, fmt.Errorf("%s has no copy", id)
	}
	ctx, cancel := context.WithTimeout(ctx, chaos.AskTimeout)
	defer cancel()
	state := faults.CopyState{Detail: "it runs"}
	select {
	case <-c.Done():
		state.Detail = "it has ended"
		if err := c.Err(); err != nil && strings.Contains(err.Error(), refusal) {
			state.Noticed, state.Detail = true, "it has ended: "+refusal
		}
	default:
		state.Serves = s.first.AskReady(ctx, c.member) == nil
	}
	status, err := s.first.REST().Cluster(ctx)
	if err != nil {
		return state, err
	}
	for _, clash := range status.Clashes {
		state.Displaces = state.Displaces || clash.Address == c.member.Gossip
		if slices.Contains(clash.Others, c.member.Gossip) {
			state.Noticed = true
			state.Detail += fmt.Sprintf("; the cluster reports %s at %s and %v", clash.Member, clash.Address, clash.Others)
		}
	}
	return state, nil
}
