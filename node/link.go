package node

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/node/internal/budget"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/node/internal/transit"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// link sends everything that this node has for one peer. It has its own stream, and opens a new one whenever that
// breaks.
type link struct {
	node       *Node
	peer       ring.Replica
	address    string
	wakeup     chan struct{} // capacity 1
	cancel     context.CancelFunc
	packetLoss packetLossMeter

	// Guarded by engine.mu.
	closed         bool               // the protocol no longer hears of this link, because another one may have replaced it
	lastUsedAt     replica.Time       // when the link was last needed; see needsLink
	lastReceivedAt replica.Time       // when the last frame came from the peer, or when the link was made
	connRefused    bool               // the peer's address refuses connections: its process has ended
	resetConn      context.CancelFunc // ends the connection; nil without one
	connectedAt    replica.Time       // when the connection was made

	sendWindow    *transit.Sender // belongs to the connection; nil without one, or if the peer sends no receipts
	beaconUnacked bool            // the last beacon has no answer yet
	lastPieceAt   replica.Time    // when the last piece of a large frame came from the peer
	bulkActivity  transit.BulkActivity
}

const (
	linkRetryMin = 20 * time.Millisecond
	linkRetryMax = 500 * time.Millisecond
	// helloTimeout limits connecting and both Hellos. After a cut link is restored, TCP alone takes longer to try
	// again.
	helloTimeout = 1500 * time.Millisecond
	// linkSilenceTimeout is how long a peer may be silent before the link replaces the connection. A connection that has lost
	// packets for a while retransmits less and less often.
	linkSilenceTimeout = 2 * time.Second
)

func (l *link) wakeSender() { wake(l.wakeup) }

// run keeps the stream open until ctx ends.
func (l *link) run(ctx context.Context) {
	log := l.node.log.With("peer", l.peer.Node)
	retry := backoff.Backoff{Base: linkRetryMin, Max: linkRetryMax}
	for ctx.Err() == nil {
		start := time.Now()
		err := l.connect(ctx)
		if ctx.Err() != nil {
			return
		}
		l.recordDisconnect(err)
		log.Log(ctx, logLevelOf(err), "connection to peer lost", "error", err)
		if time.Since(start) > time.Second {
			retry.Reset()
		}
		backoff.Sleep(ctx, retry.NextWithoutJitter())
	}
}

// logLevelOf returns the log level for a lost connection. Errors that the restart of a peer causes are logged only at
// debug level.
func logLevelOf(err error) slog.Level {
	if kverr.CodeOf(err) == kverr.Unavailable {
		return slog.LevelDebug
	}
	return slog.LevelWarn
}

// recordDisconnect records how a connection, or an attempt to connect, has ended. If the peer's process has ended, it
// triggers a heartbeat, so that the coordinators learn it at once.
func (l *link) recordDisconnect(err error) {
	e := l.node.engine
	e.mu.Lock()
	before := l.connRefused
	l.connRefused = isConnRefused(err)
	news := l.connRefused && !before
	e.mu.Unlock()
	if news {
		wake(l.node.heartbeatNow)
	}
}

// isConnRefused reports whether the address refused the connection. It compares the text of the error, because gRPC keeps
// nothing else.
func isConnRefused(err error) bool {
	return kverr.CodeOf(err) == kverr.Unavailable && strings.Contains(err.Error(), syscall.ECONNREFUSED.Error())
}

// markUp records that frames can be sent, and markDown that they cannot. Both tell the protocol.
func (l *link) markUp(boot uint64, reset context.CancelFunc, window *transit.Sender) {
	l.node.engine.withCore(func(now replica.Time, core *replica.Core) {
		if !l.closed {
			l.connRefused, l.resetConn, l.connectedAt, l.sendWindow = false, reset, now, window
			core.Step(now, &replica.PeerUp{Peer: l.peer, Boot: boot})
		}
	})
}

func (l *link) markDown() {
	l.node.engine.withCore(func(now replica.Time, core *replica.Core) {
		if !l.closed {
			l.resetConn, l.sendWindow = nil, nil
			core.Step(now, &replica.PeerDown{Peer: l.peer})
		}
	})
}

// resetSilentLinks ends the connection to each peer that has been silent for longer than linkSilenceTimeout, because a new one is
// more likely to work. A peer that has nothing to send does not count as silent. mu must be held.
func (e *engine) resetSilentLinks(at replica.Time) {
	var overdue []*link
	for _, l := range e.links.byPeer {
		if l.resetConn != nil && at-max(l.lastReceivedAt, l.connectedAt) > replica.Time(linkSilenceTimeout) {
			overdue = append(overdue, l)
		}
	}
	if len(overdue) == 0 {
		return
	}
	silent := e.core.Silent()
	for _, l := range overdue {
		if slices.Contains(silent, l.peer.Node) {
			l.resetConn()
			l.resetConn = nil
		}
	}
}

// connect opens a stream, exchanges Hellos, and sends frames until something fails.
func (l *link) connect(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conn, err := grpc.NewClient(l.address, l.node.dialOptions(grpc.WithContextDialer(l.node.delayReporter.networkMeter.WrapDialer(l.packetLoss.dial)))...)
	if err != nil {
		return fmt.Errorf("node: address %q of peer %s: %w", l.address, l.peer.Node, err)
	}
	defer conn.Close()
	stream, err := kringv1.NewPeerServiceClient(conn).Exchange(ctx)
	if err != nil {
		return kverr.FromGRPC(err)
	}
	hang := time.AfterFunc(helloTimeout, cancel)
	began := time.Now()
	hello, err := l.handshake(stream)
	hang.Stop()
	if err != nil {
		return err
	}
	l.packetLoss.peerReportsDuplicates.Store(hello.GetReportsDuplicates())
	l.packetLoss.peerOmitsDuplicateReports.Store(false)
	sender := &frameSender{link: l, stream: stream, moveLimiter: budget.LinkLimiter{Budget: l.node.moveBudget}}
	sender.window = transit.NewSender(l.node.engine.now(), time.Since(began), l.packetLoss.capacity)
	l.markUp(hello.GetBootCount(), cancel, sender.window)
	defer l.markDown()

	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel()
	broken := make(chan error, 1)
	watcher.Go(func() { broken <- sender.receiveReceipts(hello.GetQuickAcks()) })
	return sender.run(ctx, broken)
}

// handshake exchanges Hellos. It returns an error if another node than the peer answers at the address.
func (l *link) handshake(stream grpc.BidiStreamingClient[kringv1.PeerFrame, kringv1.PeerFrame]) (*kringv1.Hello, error) {
	if err := stream.Send(&kringv1.PeerFrame{Hello: l.node.hello()}); err != nil {
		_, err = stream.Recv() // the error of Send does not contain the reason
		return nil, kverr.FromGRPC(err)
	}
	frame, err := stream.Recv()
	if err != nil {
		return nil, kverr.FromGRPC(err)
	}
	hello := frame.GetHello()
	if got := ringpb.ToReplica(hello.GetReplica()); got != l.peer {
		return nil, kverr.Newf(kverr.WrongStore, "at %s answers %v, not %v", l.address, got, l.peer)
	}
	if hello.GetClusterId() != l.node.clusterID() {
		return nil, kverr.Newf(kverr.WrongCluster, "at %s answers a node of cluster %s", l.address, hello.GetClusterId())
	}
	return hello, nil
}

// recordJoinerBytes adds the entries that were sent to the peer as a joiner to the move metrics.
func (l *link) recordJoinerBytes(frame *replica.Frame) {
	t := l.node.table.Load()
	if t == nil {
		return
	}
	for i := range frame.Appends {
		a := &frame.Appends[i]
		if p := t.Partition(a.Partition); p == nil || len(p.Joining) == 0 || !p.IsJoining(l.peer) {
			continue
		}
		bytes := 0
		for _, e := range a.Entries {
			bytes += len(e.Bytes)
		}
		l.node.recordBytesSentToJoiner(a.Partition, viaLog, bytes)
	}
}

// collectFrame fills f with what the protocol has for the peer, and reports whether more is left. overdue means that f has
// a beacon, and that the one before it has no answer yet.
func (l *link) collectFrame(f *replica.Frame) (more, overdue bool, err error) {
	e := l.node.engine
	e.mu.Lock()
	defer e.mu.Unlock()
	if l.closed {
		return false, false, nil
	}
	defer e.startLoads()
	more, err = e.core.Collect(e.now(), l.peer, f)
	if needsLink(f) {
		l.lastUsedAt = f.SentAt
	}
	l.bulkActivity.ObserveFrame(f.SentAt, f, f.Room != nil && f.Room.Unfinished.SentAt != 0)
	if f.Beacon != nil {
		overdue, l.beaconUnacked = l.beaconUnacked, true
	}
	return more, overdue, err
}

// reportTransit tells the protocol what is on its way. engine.mu must be held.
func (l *link) reportTransit(now replica.Time) {
	if l.sendWindow == nil {
		return
	}
	oldest, confirmed := l.sendWindow.Progress()
	receiving := l.lastPieceAt != 0 && now-l.lastPieceAt < replica.Time(time.Second)
	if oldest != 0 || receiving {
		l.lastUsedAt = now
	}
	l.node.engine.core.Step(now, &replica.Transit{
		Peer: l.peer, Oldest: oldest, Moved: min(confirmed, l.lastReceivedAt), OneWay: l.bulkActivity.LastOneWayProgress(confirmed, l.lastReceivedAt), Receiving: receiving,
	})
}
