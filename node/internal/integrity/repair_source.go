package integrity

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/node/internal/repair"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

const repairCallTimeout = 5 * time.Second

// errStray means that a damaged copy gets no more entries, so the newer records of other replicas do not fit it.
var errStray = errors.New("this copy is no longer in use; the node deletes it " +
	"after the coordinators have reported enough other live copies of the partition")

func isStray(p *ring.Partition, self ring.Replica) bool {
	return !p.IsInSync(self) && !p.IsJoining(self)
}

// repairSource fetches data from other nodes during one attempt of a repair. It makes one call at a time.
type repairSource struct {
	node          *Config
	checker       *Checker
	peers         peerConnections
	timedOutNodes map[ring.NodeID]error     // this attempt does not wait for them again
	damagedStrays map[ring.PartitionID]bool // the copies to delete after the attempt, if the cluster can spare them
	spareStrays   func() []ring.PartitionID // StrayCopies.Spare, as of its first call
}

var _ repair.Source = (*repairSource)(nil)

func newRepairSource(node *Config, checker *Checker) *repairSource {
	return &repairSource{
		node: node, checker: checker, peers: newPeerConnections(node), spareStrays: sync.OnceValue(node.Strays.Spare),
		timedOutNodes: make(map[ring.NodeID]error), damagedStrays: make(map[ring.PartitionID]bool),
	}
}

// call runs f with a connection to m and a time limit.
func (s *repairSource) call(ctx context.Context, m *ring.Member, f func(context.Context, *grpc.ClientConn) error) error {
	if err := s.timedOutNodes[m.Node]; err != nil {
		return err
	}
	conn, err := s.peers.getOrDial(m.Address)
	if err != nil {
		return err
	}
	err = s.peers.meter.Call(ctx, repairCallTimeout, func(ctx context.Context) error { return f(ctx, conn) })
	if errors.Is(err, context.DeadlineExceeded) {
		s.timedOutNodes[m.Node] = err
	}
	return err
}

// Value asks the in-sync replicas first. Then it asks all other nodes, because a joiner or a stray copy may have the version.
func (s *repairSource) Value(ctx context.Context, v repair.Value) ([]byte, error) {
	t, self := s.node.Table(), s.node.Self()
	p := t.Partition(v.Partition)
	if p == nil {
		return nil, fmt.Errorf("the partition map lacks partition %d", v.Partition)
	}
	members := othersInSync(t, p, self)
	for i := range t.Members {
		if m := &t.Members[i]; m.Node != self.Node && m.State != ring.MemberDown && !p.IsInSync(m.Replica()) {
			members = append(members, m)
		}
	}
	open := slices.DeleteFunc(slices.Clone(p.InSync), func(r ring.Replica) bool { return r == self || !t.Holds(r) })
	var failures []error
	for _, m := range members {
		switch value, err := s.valueFrom(ctx, m, v); {
		case err == nil && v.Matches(value):
			return value, nil
		case err == nil || kverr.CodeOf(kverr.FromGRPC(err)) == kverr.Corrupt:
			open = slices.DeleteFunc(open, func(r ring.Replica) bool { return r == m.Replica() })
		case !p.IsInSync(m.Replica()):
		default:
			failures = append(failures, fmt.Errorf("%s: %w", m.Node, kverr.FromGRPC(err)))
		}
	}
	switch {
	case len(open) == 0:
		return nil, repair.ErrLost
	case isStray(p, self):
		return nil, errStray // it blocks no other copy, so the stray copy keeps its grace period
	case len(failures) == 0:
		return nil, fmt.Errorf("in-sync replica %s is down", open[0].Node)
	}
	return nil, failures[0]
}

func (s *repairSource) valueFrom(ctx context.Context, m *ring.Member, v repair.Value) (value []byte, err error) {
	err = s.call(ctx, m, func(ctx context.Context, conn *grpc.ClientConn) error {
		resp, err := kringv1.NewCheckServiceClient(conn).GetValue(ctx, &kringv1.GetValueRequest{
			ClusterId: s.node.ClusterID(), Replica: ringpb.FromReplica(m.Replica()), Partition: uint32(v.Partition), Key: v.Key, Version: v.Version,
		})
		value = resp.GetValue()
		return err
	})
	return value, err
}

// Admit also refuses a stray copy that is not behind yet, because the partition's next write would fail the attempt.
func (s *repairSource) Admit(id ring.PartitionID) error {
	if !slices.Contains(s.spareStrays(), id) {
		return nil
	}
	s.damagedStrays[id] = true
	return errStray
}

// Range takes the page from the first in-sync replica that can read its beginning.
func (s *repairSource) Range(ctx context.Context, r repair.Range) (page repair.Page, err error) {
	t := s.node.Table()
	p := t.Partition(r.Partition)
	if p == nil {
		return page, fmt.Errorf("partition %d cannot be repaired here", r.Partition)
	}
	self := s.node.Self()
	others, stray := othersInSync(t, p, self), isStray(p, self)
	failure := errors.New("no other replica is in sync")
	for _, m := range others {
		page, err = s.rangeFrom(ctx, m, r, stray)
		if err == nil || errors.Is(err, errStray) {
			return page, err
		}
		failure = fmt.Errorf("%s: %w", m.Node, kverr.FromGRPC(err))
	}
	return page, failure
}

func (s *repairSource) rangeFrom(ctx context.Context, m *ring.Member, r repair.Range, stray bool) (page repair.Page, err error) {
	c := s.checker
	err = s.call(ctx, m, func(ctx context.Context, conn *grpc.ClientConn) error {
		resp, err := kringv1.NewCheckServiceClient(conn).ReadRange(ctx, &kringv1.ReadRangeRequest{
			ClusterId: s.node.ClusterID(), Replica: ringpb.FromReplica(m.Replica()), Partition: uint32(r.Partition),
			From: r.From, To: r.To, LeastApplied: c.disk.LastApplied(r.Partition),
		})
		if err != nil {
			return err
		}
		page = repair.Page{Next: resp.GetNext(), Applied: resp.GetApplied()}
		for _, item := range resp.GetItems() {
			page.Items = append(page.Items, repair.Item{Key: item.GetKey(), Value: item.GetValue()})
		}
		if stray && page.Applied > c.disk.LastApplied(r.Partition) {
			return errStray
		}
		if err := c.awaitApplied(ctx, r.Partition, page.Applied); err != nil {
			return fmt.Errorf("the copy here has not caught up with it: %w", err)
		}
		return nil
	})
	return page, err
}
