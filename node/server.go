package node

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/flow"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/node/internal/transit"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/proto/guard"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// Batch serves a client's batch stream.
func (n *Node) Batch(stream grpc.BidiStreamingServer[kringv1.BatchRequest, kringv1.BatchResponse]) error {
	if err := n.checkCluster(stream.Context()); err != nil {
		return err
	}
	n.openSessions.Add(1)
	defer n.decrementAndSignalDrain(&n.openSessions)
	return newSession(n, stream).serve()
}

// checkCluster returns an error if a call is meant for another cluster. This node may have the former address of one of
// that cluster's nodes. A stream is checked only when it opens, so a node without a cluster accepts only calls that name
// none.
func (n *Node) checkCluster(ctx context.Context) error {
	own := n.cfg.Store.Identity().ClusterID
	if own == "" && guard.NamesCluster(ctx) {
		return kverr.ToGRPC(kverr.New(kverr.Unavailable, "this node has not been accepted by its cluster yet"))
	}
	return kverr.ToGRPC(guard.CheckCluster(ctx, own))
}

// Single serves one request in a call of its own.
func (n *Node) Single(ctx context.Context, req *kringv1.Request) (*kringv1.Response, error) {
	if err := n.checkCluster(ctx); err != nil {
		return nil, err
	}
	s := &session{node: n, caller: callerOf(ctx), fromGateway: guard.FromGateway(ctx), address: guard.AddressOf(ctx)}
	one := &unarySink{session: s, done: make(chan struct{})}
	r := &request{sink: one, req: req, mutation: new(mutation)}
	r.response.Id = req.Id
	at := n.cfg.Clock()
	if refusal := s.admit(r, req, n.partitionCount()); refusal != nil {
		r.refuse(refusal)
		return &r.response, nil
	}
	var work eventBatch
	n.prepareRequest(&work, r, req, at)
	n.submitBatch(&work)
	select {
	case <-one.done:
		return &r.response, nil
	case <-ctx.Done(): // the protocol's answer comes later and is dropped
		return nil, kverr.ToGRPC(kverr.New(kverr.OutcomeUnknown, "the caller went away"))
	}
}

// unarySink is the sink of one unary call.
type unarySink struct {
	session *session
	done    chan struct{}
}

func (s *unarySink) respond(r *request) {
	s.session.node.releaseInFlight(r)
	r.responseBytes = r.response.SizeVT()
	s.session.recordTraffic(r)
	close(s.done)
}

func (s *unarySink) wakeWriter() {}

// Exchange receives the frames of another node.
func (n *Node) Exchange(stream grpc.BidiStreamingServer[kringv1.PeerFrame, kringv1.PeerFrame]) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	from, boot, refusal := n.validateHello(first.GetHello())
	if refusal != nil {
		return kverr.ToGRPC(refusal)
	}
	n.engine.ensureLink(from)
	if err := stream.Send(&kringv1.PeerFrame{Hello: n.hello()}); err != nil {
		return err
	}
	received := make(chan error, 1)
	n.streamReceivers.Go(func() { received <- n.receivePeerFrames(stream, from, boot) })
	select {
	case err := <-received:
		return err
	case <-n.closePeerStreams:
		return kverr.ToGRPC(kverr.New(kverr.Unavailable, "this node is stopping"))
	}
}

// receivePeerFrames passes a peer's frames to the protocol until the stream ends.
func (n *Node) receivePeerFrames(stream grpc.ServerStream, from ring.Replica, boot uint64) error {
	var receiver transit.Receiver
	var in kringv1.PeerFrame
	defer n.peerDisks.setPressure(from, pressureNone)
	for {
		// The arrays are used again, because decoded frames refer only to the frame's bytes.
		appends, acks := in.Appends, in.Acks
		clear(appends)
		clear(acks)
		in.Reset()
		in.Appends, in.Acks = appends[:0], acks[:0]
		if err := stream.RecvMsg(&in); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		n.peerDisks.setPressure(from, diskPressure(in.DiskPressure))
		n.fence.ObservePeerFence(in.ClosedFence)
		joined, err := receiver.Reassemble(&in)
		if err == nil {
			err = handlePeerFrame(n, from, boot, &in)
		}
		if err == nil && joined != nil {
			err = handlePeerFrame(n, from, boot, joined)
		}
		if err != nil {
			n.log.Error("frame from peer refused", "peer", from.Node, "error", err)
			return kverr.ToGRPC(kverr.New(kverr.Corrupt, err.Error()))
		}
		if receipt := receiver.Receipt(n.engine.now(), &in); receipt != nil {
			if err := stream.SendMsg(receipt); err != nil {
				return err
			}
		}
	}
}

// handlePeerFrame checks a peer's frame, and passes it to the protocol.
func handlePeerFrame(n *Node, from ring.Replica, boot uint64, in *kringv1.PeerFrame) error {
	frame, err := decodeFrame(in, n.partitionCount())
	if err != nil {
		return err
	}
	n.dropJoinerAppendsIfExhausted(frame)
	n.moveProgress.recordLogBytes(frame, func(id ring.PartitionID, bytes int) { n.recordBytesReceivedAsJoiner(id, viaLog, bytes) })
	n.engine.receiveFrame(&replica.Received{From: from, Boot: boot, Frame: frame}, in)
	return nil
}

func (n *Node) hello() *kringv1.Hello {
	reportsDuplicates, _ := kernelReportsDuplicates()
	return &kringv1.Hello{
		ClusterId: n.clusterID(), Replica: ringpb.FromReplica(n.self()), BootCount: n.bootCount(),
		LeaseNanos: int64(n.cfg.Lease), Drift: n.cfg.Drift, Receipts: true, QuickAcks: flow.QuickAcks(),
		ReportsDuplicates: reportsDuplicates,
	}
}

// validateHello checks the identity of the calling node, and that it uses the same lease settings as this node.
func (n *Node) validateHello(h *kringv1.Hello) (from ring.Replica, boot uint64, refusal *kverr.Error) {
	if h == nil {
		return from, 0, kverr.New(kverr.BadRequest, "the first frame says who sends it")
	}
	from, boot, refusal = n.validatePeer(h.GetClusterId(), ringpb.ToReplica(h.GetReplica()), h.GetBootCount())
	if refusal == nil && (h.GetLeaseNanos() != int64(n.cfg.Lease) || h.GetDrift() != n.cfg.Drift) {
		refusal = kverr.Newf(kverr.Conflict, "leases here last %v at a drift of %g, those of %s %v at %g: give all nodes the same settings",
			n.cfg.Lease, n.cfg.Drift, from.Node, time.Duration(h.GetLeaseNanos()), h.GetDrift())
	}
	return from, boot, refusal
}

// validatePeer checks that another node belongs to this cluster, and that the partition map contains it with this disk and this
// start.
func (n *Node) validatePeer(theirs string, from ring.Replica, boot uint64) (ring.Replica, uint64, *kverr.Error) {
	cluster := n.clusterID()
	switch {
	case from.IsZero() || boot == 0:
		return from, 0, kverr.New(kverr.BadRequest, "a node says who it is")
	case cluster == "":
		return from, 0, kverr.New(kverr.Unavailable, "this node has not been accepted by its cluster yet")
	case theirs != cluster:
		return from, 0, kverr.Newf(kverr.WrongCluster, "this node belongs to cluster %s, the caller to %s", cluster, theirs)
	case !n.isKnownMember(from, boot):
		return from, 0, kverr.Newf(kverr.Unavailable, "this node's partition map does not know %v in its start %d (yet)", from, boot)
	case from.Node == n.cfg.ID:
		return from, 0, kverr.Newf(kverr.WrongStore, "two nodes run under the name %s", n.cfg.ID)
	}
	return from, boot, nil
}

// isKnownMember reports whether the partition map contains this replica as a member, in this start or a later one.
func (n *Node) isKnownMember(r ring.Replica, boot uint64) bool {
	t := n.table.Load()
	if t == nil {
		return false
	}
	m := t.Member(r.Node)
	return m != nil && m.Store == r.Store && boot <= m.Boot
}

// CountCopies audits the copies on this node's disk.
func (n *Node) CountCopies(ctx context.Context, req *kringv1.CountCopiesRequest) (*kringv1.CountCopiesResponse, error) {
	if err := n.checkCluster(ctx); err != nil {
		return nil, err
	}
	wanted := req.GetPartitions()
	if len(wanted) == 0 {
		wanted = n.localPartitions()
	}
	resp := &kringv1.CountCopiesResponse{NodeId: string(n.cfg.ID)}
	for _, p := range wanted {
		if ctx.Err() != nil {
			return nil, kverr.ToGRPC(ctx.Err())
		}
		c, err := n.cfg.Store.Count(ring.PartitionID(p))
		if err != nil {
			return nil, kverr.ToGRPC(err)
		}
		newest, err := n.lastHybridTime(&c)
		if err != nil {
			return nil, kverr.ToGRPC(err)
		}
		resp.Copies = append(resp.Copies, &kringv1.CountCopiesResponse_Copy{
			Partition: p, Keys: c.Keys, Applied: c.Applied, Digest: c.Digest,
			Last: c.Last, LastEpoch: uint64(c.LastEpoch), NewestUnixMillis: newest >> 16, StoreId: uint64(n.self().Store),
		})
	}
	return resp, nil
}

// lastHybridTime returns the hybrid time of a copy's last entry, applied or not. After a restart, a node applies entries only
// when it has learned that they are committed.
func (n *Node) lastHybridTime(c *store.Copy) (uint64, error) {
	if c.Last <= c.Applied {
		return c.HybridTime, nil
	}
	encoded, err := n.cfg.Store.Entries(c.Partition, c.Last, c.Last, 1)
	if errors.Is(err, store.ErrTrimmed) {
		return c.HybridTime, nil // the entry was trimmed since the copy was counted
	}
	if err != nil {
		return 0, err
	}
	var e entry.Entry
	if err := entry.Decode(encoded[0], &e); err != nil {
		return 0, err
	}
	return max(c.HybridTime, e.HybridTime), nil
}

// localPartitions returns the partitions of which this node is a member, from the partition map.
func (n *Node) localPartitions() []uint32 {
	var out []uint32
	if t := n.table.Load(); t != nil {
		self := n.self()
		for i := range t.Partitions {
			if p := &t.Partitions[i]; p.IsInSync(self) || p.IsJoining(self) {
				out = append(out, uint32(p.ID))
			}
		}
	}
	return out
}
