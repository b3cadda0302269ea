package local

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/cmd/internal/diagnosis"
	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/member"
)

// ClusterName is the cluster name in gossip of clusters on one machine.
const ClusterName = "kring-dev"

// InProcess runs members in this process. Each has sockets, gossip and a disk of its own, as in a real cluster.
type InProcess struct {
	Logger      *slog.Logger
	Version     string
	Settings    map[string]string // the settings of this process, see diagnosis.Process
	MemoryBytes int64             // memory that all members together may use; 0: unknown
	Gateways    member.HTTP       // settings of all gateways; the topology has their addresses
	AuditWrites []string          // applies to all gateways and nodes
}

// Start opens the member and runs it.
func (p InProcess) Start(t *Topology, spec Member) (Handle, error) {
	disk := &slowDisk{FS: vfs.Default}
	m, err := p.open(t, spec, disk)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	h := &inProcessHandle{member: m, disk: disk, cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(h.done)
		err := m.Run(ctx)
		h.mu.Lock()
		defer h.mu.Unlock()
		h.err = err
	}()
	return h, nil
}

func (p InProcess) open(t *Topology, spec Member, disk vfs.FS) (*member.Member, error) {
	common := member.CommonConfig{
		ID: spec.ID, ClusterName: ClusterName, Gossip: spec.Gossip, Join: t.JoinAddresses(), Logger: p.Logger.With("member", spec.ID),
		MemoryBytes: p.MemoryBytes / int64(len(t.Members)), Process: diagnosis.Process{Version: p.Version, Settings: p.Settings},
		AuditWrites: p.AuditWrites,
	}
	if path := t.IdentityFile(spec.Role); path != "" {
		file, err := identity.Open(path, identity.Role(spec.Role), ClusterName, common.Logger)
		if err != nil {
			return nil, err
		}
		common.Security.File = file
	}
	switch spec.Role {
	case Coordinator:
		return member.NewCoordinator(member.CoordinatorConfig{
			CommonConfig: common, Data: spec.Data, Listen: spec.Listen, Raft: spec.Raft, Metrics: spec.Metrics,
			BootstrapCoordinators: len(t.MembersWithRole(Coordinator)), BootstrapNodes: len(t.MembersWithRole(Node)),
			Partitions: t.Partitions, Replicas: t.Replicas, MinInSync: t.MinInSync, OutAfter: t.OutAfter,
			Release: p.Version,
		})
	case Node:
		return member.NewNode(member.NodeConfig{
			CommonConfig: common, Data: spec.Data, Listen: spec.Listen, Metrics: spec.Metrics, FS: disk,
		})
	case Gateway:
		h := p.Gateways
		// kring dev has checked the address that the user chose. All others are on loopback.
		h.Listen, h.ListenTLS, h.InsecureHTTP, h.Version = spec.HTTP, spec.HTTPS, true, p.Version
		h.Redis = member.Redis{Listen: spec.Redis, ListenTLS: spec.RedisTLS, AllowFlush: t.RedisFlush, KeyOrder: t.RedisKeyOrder}
		return member.NewGateway(member.GatewayConfig{CommonConfig: common, HTTP: h})
	}
	return nil, fmt.Errorf("%s has the role %q, which is none", spec.ID, spec.Role)
}

// inProcessHandle is a member that runs in this process.
type inProcessHandle struct {
	member *member.Member
	disk   *slowDisk // only nodes have one
	cancel context.CancelFunc
	done   chan struct{}

	mu            sync.Mutex
	stopRequested bool
	err           error // result of Run, set before done is closed
}

func (h *inProcessHandle) Done() <-chan struct{} { return h.done }
func (h *inProcessHandle) Pid() int              { return 0 }

func (h *inProcessHandle) Err() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.stopRequested {
		return nil
	}
	return h.err
}

func (h *inProcessHandle) Stop(grace time.Duration) error {
	h.requestStop()
	timer := time.NewTimer(grace)
	defer timer.Stop()
	select {
	case <-h.done:
		return h.runError()
	case <-timer.C:
		return fmt.Errorf("%s did not stop within %s", h.member.ID(), grace)
	}
}

// Kill silences the member before it stops it. It cannot lose writes that the member has not synced: for that, members
// must run as processes. Kill ignores the errors that the member reports after its crash.
func (h *inProcessHandle) Kill() error {
	crashed := h.member.Crash()
	h.requestStop()
	<-h.done
	return crashed
}

func (h *inProcessHandle) requestStop() {
	h.mu.Lock()
	h.stopRequested = true
	h.mu.Unlock()
	h.cancel()
}

func (h *inProcessHandle) runError() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.err
}
