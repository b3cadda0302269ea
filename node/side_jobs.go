package node

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/flow"
	"github.com/kringdb/kring/node/internal/backup"
	"github.com/kringdb/kring/node/internal/budget"
	"github.com/kringdb/kring/node/internal/feed"
	"github.com/kringdb/kring/node/internal/fence"
	"github.com/kringdb/kring/node/internal/frozen"
	"github.com/kringdb/kring/node/internal/host"
	"github.com/kringdb/kring/node/internal/integrity"
	"github.com/kringdb/kring/node/internal/listing"
	"github.com/kringdb/kring/node/internal/relay"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/node/internal/survey"
	"github.com/kringdb/kring/node/internal/usage"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// createSideJobs gives each package of node/internal what it needs of n.
func (n *Node) createSideJobs() {
	h := host.Host{
		Store: n.cfg.Store, Pacer: n.pacer, Log: n.log, Self: n.self, ClusterID: n.clusterID, CheckCluster: n.checkCluster,
		Table: n.table.Load, IsClusterFormed: n.isClusterFormed, PartitionCount: n.partitionCount, Disk: n.diskReads.disk,
	}
	n.usage = &usage.Server{Host: h, Draining: n.draining.Load}
	n.relay = &relay.Server{Host: h, Dial: flow.TCP(), Go: n.streamReceivers.Go, Closing: n.closePeerStreams}
	n.partitionLoad = survey.NewMeter(n.partitionCount)
	n.surveyor, n.moveAccounts = newSurveyor(n), newMoveAccounts(n)
	n.engine.feeds = feed.Server{Host: h, Go: n.streamReceivers.Go, Closing: n.closeClientStreams, RecordLoad: n.partitionLoad.CountChanges}
	n.backups = backupServer{backup.New(backup.Config{
		Host: h, Position: n.engine.position, WaitForBudget: n.reserveSentBytes, ChargeBudget: n.chargeSentBytes,
		RateBesideClients: n.moveBudget.RateBesideClients,
	}), n.engine, &n.fence.Gate}
	n.strays = &strayCollector{node: n}
	n.checker, n.repairer = integrity.New(&integrity.Config{
		Host: h, CheckInterval: n.cfg.CheckEvery, DialOptions: n.dialOptions(), WaitForBudget: n.waitForMoveBudget, Fail: n.engine.fail,
		HasTokens: func() bool { return n.accessList.Load().Version() != 0 },
		Strays:    n.strays,
	})
	n.listings = listing.New(h, n.cfg.Store)
	n.frozenStates = &frozen.States{Store: n.cfg.Store, MaxKeys: maxScanKeys, MaxBytes: maxScanBytes}
	connectFence(&n.fence, n.engine, n.checkCluster)
}

// connectFence gives package fence what it needs of the engine.
func connectFence(s *fence.Server, e *engine, checkCluster func(context.Context) error) {
	s.CheckCluster = checkCluster
	s.LogStatuses = func() (logs []replica.Status) {
		e.withCore(func(_ replica.Time, core *replica.Core) { logs = core.Status() })
		return logs
	}
	s.LeasedPositions = func() (leased []replica.Position) {
		e.withCore(func(now replica.Time, core *replica.Core) { leased = core.LeasedPositions(now) })
		return leased
	}
}

// waitForMoveBudget waits until the rate limit of moves allows a side job to use bytes.
func (n *Node) waitForMoveBudget(ctx context.Context, bytes int) error {
	return n.moveBudget.Acquire(ctx, budget.NoPartition, bytes, time.Hour, func() error { return nil })
}

// reserveSentBytes is waitForMoveBudget for bytes that count as sent.
func (n *Node) reserveSentBytes(ctx context.Context, bytes int) error {
	err := n.waitForMoveBudget(ctx, bytes)
	if err == nil {
		n.moveBytesSent.Add(uint64(bytes))
	}
	return err
}

// chargeSentBytes is reserveSentBytes without the wait. It may overdraw the limit.
func (n *Node) chargeSentBytes(bytes int) {
	n.moveBudget.Charge(budget.NoPartition, bytes)
	n.moveBytesSent.Add(uint64(bytes))
}

// newSurveyor gives package survey what it needs of n.
func newSurveyor(n *Node) *survey.Surveyor {
	return survey.New(survey.Config{
		Store: n.cfg.Store, Logs: n.cfg.Store,
		Load: n.partitionLoad, Log: n.log, Pacer: n.pacer, OnAnswer: func() { wake(n.heartbeatNow) },
		Primaries: func() (ids []ring.PartitionID) {
			t, self := n.table.Load(), n.self()
			for i := 0; t != nil && i < len(t.Partitions); i++ {
				if t.Partitions[i].Primary == self {
					ids = append(ids, t.Partitions[i].ID)
				}
			}
			return ids
		},
		LargestKey: n.usage.LargestKey,
	})
}

// Connect relays a connection to another node of the partition map.
func (n *Node) Connect(stream grpc.BidiStreamingServer[kringv1.RelayRequest, kringv1.RelayResponse]) error {
	return n.relay.Connect(stream)
}

// Echo returns the padding of the request.
func (n *Node) Echo(_ context.Context, req *kringv1.EchoRequest) (*kringv1.EchoResponse, error) {
	return relay.Echo(req)
}

// Feed serves the watches of a client.
func (n *Node) Feed(stream grpc.BidiStreamingServer[kringv1.FeedRequest, kringv1.FeedResponse]) error {
	if c := callerOf(stream.Context()); c != nil {
		return n.engine.feeds.Serve(stream, c.currentRights)
	}
	return n.engine.feeds.Serve(stream, nil)
}
