package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kringdb/kring/internal/traffic"
	"github.com/kringdb/kring/node/internal/account"
	"github.com/kringdb/kring/node/internal/budget"
	"github.com/kringdb/kring/node/internal/fence"
	"github.com/kringdb/kring/node/internal/frozen"
	"github.com/kringdb/kring/node/internal/integrity"
	"github.com/kringdb/kring/node/internal/lineage"
	"github.com/kringdb/kring/node/internal/listing"
	"github.com/kringdb/kring/node/internal/pacer"
	"github.com/kringdb/kring/node/internal/relay"
	"github.com/kringdb/kring/node/internal/survey"
	"github.com/kringdb/kring/node/internal/usage"
	"github.com/kringdb/kring/proto/codec"
	"github.com/kringdb/kring/proto/guard"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/access"
	"github.com/kringdb/kring/ring/client"
)

// Node is one storage node. New only creates it; Run starts it.
type Node struct {
	kringv1.UnimplementedDataServiceServer
	kringv1.UnimplementedFeedServiceServer
	kringv1.UnimplementedPeerServiceServer
	kringv1.UnimplementedRecordsServiceServer
	kringv1.UnimplementedRelayServiceServer

	cfg     Config
	log     *slog.Logger
	metrics *metrics
	engine  *engine

	coordinators *client.Coordinators

	inFlight              atomic.Int64
	inFlightBytes         atomic.Int64
	overload              loadShedder
	diskReads             *diskReads
	readCount, writeCount atomic.Uint64 // requests passed to the protocol since the start
	failureCount          atomic.Uint64 // requests that failed because of this node, since the start
	pauseRefusalCount     atomic.Uint64 // refusals while a partition opens or is handed over, since the start
	latencies             latencyHistogram
	clientCalls           clientCalls
	directClientLatencies latencyHistogram  // requests of Go clients, since the last heartbeat
	traffic               *traffic.Observer // observes Go clients
	partitionLoad         *survey.Meter
	gatewayRates          gatewayRates
	delayReporter         delayReporter
	peerDisks             peerDisks

	joinedClusterID atomic.Pointer[string] // ID of the cluster that has accepted this node; nil: none yet
	// Partition maps of lower versions lack this start of the node; guarded by configMu.
	minTableVersion       uint64
	table                 atomic.Pointer[ring.Table]
	lastHeartbeatResponse atomic.Pointer[heartbeatResponse] // nil: no heartbeat was answered yet
	loggedSetBacks        setBackReplicas
	lastLoggedSkew        time.Duration               // skew of the wall clock that was logged last; used only by heartbeats
	rttFilter             rttFilter                   // used only by heartbeats
	accessList            atomic.Pointer[access.List] // nil: no coordinator has sent the list since the start
	accessChanged         chan struct{}               // capacity 1: accessList has changed
	refusalLogLimiter     rate.Sometimes              // limits how many refused calls are logged

	configMu sync.Mutex // held while the node adopts decisions, and while it reports them to coordinators
	// coordinatorsBehind says that the partition map has an older role or older settings than the disk.
	coordinatorsBehind atomic.Bool

	urgentChanges     *configChanger
	deferrableChanges *configChanger
	snapshotReceiver  *snapshotReceiver
	pacer             *pacer.Pacer
	listings          *listing.Reader
	moveBudget        *budget.Budget
	checker           *integrity.Checker
	repairer          *integrity.Repairer
	strays            *strayCollector
	frozenStates      *frozen.States
	surveyor          *survey.Surveyor
	relay             *relay.Server
	usage             *usage.Server
	moveProgress      moveProgress
	catchUp           catchUp
	moveAccounts      *account.Tracker
	statsSampler      *statsSampler
	backups           backupServer
	fence             fence.Server
	lineage           *lineage.Record
	snapshotSenders   sync.WaitGroup // snapshots that are being sent
	// Bytes sent to joiners, and received as a joiner, since the start.
	moveBytesSent, moveBytesReceived atomic.Uint64

	heartbeatNow     chan struct{} // capacity 1: a heartbeat is due now
	leaving          atomic.Bool   // a clean stop is in progress
	allNodesStopping chan struct{} // capacity 1: while leaving, the coordinators reported that no node stays
	missingFromMap   chan struct{} // capacity 1: a partition map does not contain this node
	haltOnce         sync.Once     // closes halted
	halted           chan struct{} // closed: stop at once, like a crash

	// Run shuts down in this order.
	draining           atomic.Bool    // new requests are refused
	closeClientStreams chan struct{}  // closed: batch streams accept no more frames, and end once all requests are answered
	openSessions       atomic.Int64   // batch streams that are open
	drained            chan struct{}  // capacity 1: while draining, inFlight or openSessions has reached 0
	closePeerStreams   chan struct{}  // closed: the streams of peers end too
	streamReceivers    sync.WaitGroup // goroutines that wait for messages of streams
}

// New creates a node.
func New(cfg Config) (*Node, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	if cfg.Clock == nil {
		cfg.Clock = now
	}
	if cfg.AdvertiseAddress == "" {
		cfg.AdvertiseAddress = cfg.Listener.Addr().String()
	}
	identity := cfg.Store.Identity()
	if identity.Node != cfg.ID {
		return nil, fmt.Errorf("node: the store belongs to node %q, not %q: give the data directory of %[2]s or --id %[1]s", identity.Node, cfg.ID)
	}
	n := &Node{
		cfg: cfg, log: cfg.Logger.With("node", cfg.ID), refusalLogLimiter: rate.Sometimes{Interval: time.Second},
		heartbeatNow: make(chan struct{}, 1), halted: make(chan struct{}), drained: make(chan struct{}, 1),
		allNodesStopping: make(chan struct{}, 1), missingFromMap: make(chan struct{}, 1), accessChanged: make(chan struct{}, 1),
		closeClientStreams: make(chan struct{}), closePeerStreams: make(chan struct{}),
	}
	n.pacer = cfg.Store.Pacer()
	n.diskReads = newDiskReads(cfg.Store.Disk())
	n.moveBudget = budget.New(n.pacer)
	n.traffic = traffic.NewObserver(n.log, cfg.AuditWrites)
	n.urgentChanges, n.deferrableChanges, n.snapshotReceiver = newConfigChanger(n), newConfigChanger(n), newSnapshotReceiver(n)
	var err error
	n.peerDisks.table = &n.table
	if n.engine, err = newEngine(cfg.replicaConfig(), n.diskReader(), cfg.Clock); err != nil {
		return nil, err
	}
	n.engine.urgentChanges, n.engine.deferrableChanges, n.engine.snapshotReceiver, n.engine.reportSetBack = n.urgentChanges, n.deferrableChanges, n.snapshotReceiver, n.reportSetBack
	n.engine.links.node = n
	n.lineage = lineage.New(cfg.Store, n.log)
	n.createSideJobs()
	n.statsSampler = &statsSampler{node: n}
	n.backups.DiskHistories = n.lineage.DiskHistories
	n.coordinators, err = client.NewCoordinators(client.CoordinatorsConfig{
		Seeds: cfg.Seeds, DialOptions: cfg.DialOptions, Logger: n.log, ClusterID: cfg.Store.Identity().ClusterID,
	})
	if err != nil {
		return nil, err
	}
	n.metrics, err = newMetrics(n, cfg.Registry)
	return n, err
}

// isClusterFormed reports whether this node has the partition map of a formed cluster. From then on it serves the partitions of
// which it is the primary.
func (n *Node) isClusterFormed() bool {
	t := n.table.Load()
	return t != nil && t.Formed()
}

func (n *Node) self() ring.Replica {
	return ring.Replica{Node: n.cfg.ID, Store: n.cfg.Store.Identity().Store}
}

func (n *Node) bootCount() uint64 { return n.cfg.Store.Identity().Boot }

func (n *Node) clusterID() string {
	if id := n.joinedClusterID.Load(); id != nil {
		return *id
	}
	return ""
}

// partitionCount returns the number of partitions of the cluster; 0: not known yet.
func (n *Node) partitionCount() uint32 {
	if t := n.table.Load(); t != nil {
		return t.Settings.Partitions
	}
	return 0
}

// dialOptions returns the options of a connection to another member. Those of the Config override extra.
func (n *Node) dialOptions(extra ...grpc.DialOption) []grpc.DialOption {
	options := append(codec.DialOptions(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	return append(append(options, extra...), n.cfg.DialOptions...)
}

// tickInterval is the interval between ticks. The protocol needs at least two in each beacon interval. Every tick wakes an
// idle process, so there are not many more.
const tickInterval = 100 * time.Millisecond

// Run serves until ctx ends or the node fails. When ctx ends, the node first hands over the partitions of which it is
// the primary (handOverBeforeStop). Then it shuts down: it stops accepting requests, ends the streams of peers, and
// stops the protocol. Logged entries stay in the log. The caller must close the store after Run.
func (n *Node) Run(ctx context.Context) error {
	work, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	n.cfg.Store.Start(n.engine.onLogSynced)

	// Stop waits for the handlers, because they use parts that are closed after the server.
	options := append(codec.ServerOptions(), grpc.WaitForHandlers(true))
	options = append(options, guard.ServerOptions(n.checkToken, n.logRefusedCall)...)
	options = append(options, grpc.ChainUnaryInterceptor(
		n.directClientLatencies.unaryInterceptor, n.clientCalls.unaryInterceptor))
	server := grpc.NewServer(append(options, n.cfg.ServerOptions...)...)
	if n.cfg.Services != nil {
		n.cfg.Services(server)
	}
	kringv1.RegisterDataServiceServer(server, n.fence.GuardListings(n))
	n.clientCalls.node = n
	kringv1.RegisterClientServiceServer(server, &n.clientCalls)
	kringv1.RegisterFeedServiceServer(server, n)
	kringv1.RegisterPeerServiceServer(server, peerServer{n})
	kringv1.RegisterRecordsServiceServer(server, n)
	kringv1.RegisterBackupServiceServer(server, n.backups)
	kringv1.RegisterFenceServiceServer(server, &n.fence)
	kringv1.RegisterRelayServiceServer(server, n)
	kringv1.RegisterUsageServiceServer(server, n.usage)
	kringv1.RegisterCheckServiceServer(server, n.checker)

	var tasks sync.WaitGroup
	run := func(f func(context.Context) error) {
		tasks.Go(func() {
			if err := f(work); err != nil && work.Err() == nil {
				n.engine.fail(err)
			}
		})
	}
	forever := func(f func(context.Context)) {
		run(func(ctx context.Context) error { f(ctx); return nil })
	}
	run(func(context.Context) error {
		return server.Serve(n.delayReporter.networkMeter.WrapListener(n.cfg.Listener))
	})
	forever(n.engine.applyLoop)
	forever(func(ctx context.Context) { n.engine.tickLoop(ctx, n.cfg.Phase) })
	forever(n.urgentChanges.run)
	forever(n.deferrableChanges.run)
	forever(n.snapshotReceiver.run)
	forever(n.persistAccessLoop)
	forever(n.lineage.Run)
	forever(n.delayReporter.stallMeter.Run)
	forever(n.probeDisk)
	run(func(ctx context.Context) error { return n.engine.expireLoop(ctx, n.cfg.Phase) })
	run(n.strays.run)
	run(n.frozenStates.Run)
	forever(n.checker.Run)
	forever(n.repairer.Run)
	forever(func(ctx context.Context) { n.partitionLoad.Run(ctx, n.cfg.Phase) })
	forever(n.surveyor.Run)
	run(n.runMembership)

	var err error
	select {
	case <-n.halted:
	case err = <-n.engine.fatalErr:
	case <-ctx.Done():
		err = n.handOverBeforeStop()
	}
	if err != nil {
		n.log.Error("node stops", "error", err)
	}
	n.stopServer(server, err == nil)
	end()
	n.engine.closeLinks()
	tasks.Wait()
	n.streamReceivers.Wait()
	n.diskReads.close()
	n.snapshotSenders.Wait()
	n.traffic.Audit.Flush()
	n.metrics.unregister()
	return errors.Join(err, n.coordinators.Close())
}

// stopServer stops admitting requests and ends all streams. If canEnd is set, it first waits until all requests in
// flight are answered, for a limited time. If they are, client streams end with status OK, and no outcome is unknown.
func (n *Node) stopServer(server *grpc.Server, canEnd bool) {
	n.draining.Store(true)
	if canEnd && n.drain() {
		close(n.closePeerStreams)
		n.stopServerGracefully(server)
	}
	server.Stop()
}

// drain waits until all requests in flight are answered and all batch streams have ended. It returns false if that
// takes longer than drainTimeout, or after Halt.
func (n *Node) drain() bool {
	close(n.closeClientStreams)
	timer := time.NewTimer(drainTimeout)
	defer timer.Stop()
	for n.inFlight.Load() > 0 || n.openSessions.Load() > 0 {
		select {
		case <-n.drained:
		case <-timer.C:
			return false
		case <-n.halted:
			return false
		}
	}
	return true
}

// stopServerGracefully closes the connections after the final status of every stream is sent. It waits at most gracefulStopTimeout for
// that.
func (n *Node) stopServerGracefully(server *grpc.Server) {
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		server.GracefulStop()
	}()
	select {
	case <-stopped:
	case <-time.After(gracefulStopTimeout):
		server.Stop() // also ends GracefulStop
		<-stopped
	case <-n.halted:
		server.Stop()
		<-stopped
	}
}
