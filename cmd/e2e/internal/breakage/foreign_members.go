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

// ForeignMembers implements faults.Strangers. All its processes run at one IP address.
type ForeignMembers struct {
	firstCluster  *chaos.Cluster
	host          string
	dir           string
	runner        local.Processes
	secondCluster secondCluster

	mu         sync.Mutex
	duplicates map[string]duplicateProcess // keyed by member ID
}

var _ faults.Strangers = (*ForeignMembers)(nil)

// duplicateProcess is a process that runs as a member of the first cluster.
type duplicateProcess struct {
	local.Handle
	member local.Member
}

// NewForeignMembers returns a ForeignMembers for processes beside the cluster first. They run at the IP address host
// and keep their data and logs below dir. adapt changes their commands as for a local.Processes, and may be nil.
func NewForeignMembers(first *chaos.Cluster, binary, host, dir string, adapt func(local.Member, *local.Command)) *ForeignMembers {
	s := &ForeignMembers{firstCluster: first, host: host, dir: dir, duplicates: make(map[string]duplicateProcess)}
	s.runner = local.Processes{Binary: binary, LogDir: filepath.Join(dir, "logs"), Env: resources.SharedMachineEnv(len(first.Local().Topology().Members)), AdaptCommand: adapt}
	return s
}

// Close ends all processes.
func (f *ForeignMembers) Close() error { return f.EndSecond() }

// StartCopy implements faults.Strangers.
func (f *ForeignMembers) StartCopy(id string, empty bool) error {
	now := f.firstCluster.Local().Topology()
	original, ok := now.Member(id)
	if !ok {
		return fmt.Errorf("no member is called %s", id)
	}
	moved, err := now.WithNewPorts(id)
	if err != nil {
		return err
	}
	m, _ := moved.Member(id)
	if err := m.SetHost(f.host); err != nil {
		return err
	}
	m.Data = filepath.Join(f.dir, "copies", id)
	if err := copyLiveDir(m.Data, original.Data, empty); err != nil {
		return fmt.Errorf("copy of the directory of %s: %w", id, err)
	}
	h, err := f.runner.Start(now, m)
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.duplicates[id] = duplicateProcess{Handle: h, member: m}
	return nil
}

func (f *ForeignMembers) duplicateOf(id string) (duplicateProcess, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	c, ok := f.duplicates[id]
	return c, ok
}

// EndCopy implements faults.Strangers.
func (f *ForeignMembers) EndCopy(id string) error {
	c, ok := f.duplicateOf(id)
	if !ok {
		return nil // it did not start
	}
	return c.Kill()
}

// duplicateErrorText is part of the errors with which a copy of a running member ends.
const duplicateErrorText = "already runs"

// Copy implements faults.Strangers.
func (f *ForeignMembers) Copy(ctx context.Context, id string) (faults.CopyState, error) {
	c, ok := f.duplicateOf(id)
	if !ok {
		return faults.CopyState{}, fmt.Errorf("%s has no copy", id)
	}
	ctx, cancel := context.WithTimeout(ctx, chaos.RequestTimeout)
	defer cancel()
	state := faults.CopyState{Detail: "it runs"}
	select {
	case <-c.Done():
		state.Detail = "it has ended"
		if err := c.Err(); err != nil && strings.Contains(err.Error(), duplicateErrorText) {
			state.Noticed, state.Detail = true, "it has ended: "+duplicateErrorText
		}
	default:
		state.Serves = f.firstCluster.CheckReady(ctx, c.member) == nil
	}
	status, err := f.firstCluster.REST().Cluster(ctx)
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
