package plan

import (
	"cmp"
	"slices"
	"sync"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// Limits for stored moves.
const (
	nodeExpiry       = time.Minute // a node that is silent for this long and no longer a member is dropped
	MaxTransfersTold = 256         // the most moves that one heartbeat reports
	// Moves count as in progress for moveIdleTimeout after the last report, so that a gap between two is no pause.
	moveIdleTimeout       = 5 * time.Second
	moveReportTTL         = 3 * time.Second // the moves of a node that is silent for this long are no longer reported
	limitsRefreshInterval = 200 * time.Millisecond
	minClientLoad         = 20 // with fewer small requests a second, moves do not make way for clients
)

// reasonRereplication is the reason of a move whose partition lacks copies.
const reasonRereplication = "repair"

// urgency says what the moves in progress are for. The highest one counts.
type urgency uint8

const (
	urgencyNormal        urgency = iota
	urgencyRereplication         // a partition lacks copies
	urgencyWritesBlocked         // a partition takes no writes until it has another copy
)

// Moves holds the leader's knowledge about moves, and their rate limits. It comes from heartbeats and is only in
// memory. A new leader starts without it. Until that leader sends limits, nodes keep the last ones.
type Moves struct {
	mu                 sync.Mutex
	nodes              map[ring.NodeID]*nodeMoveStats
	clientLatency      latencyTracker
	clientFigures      clientFigures
	throttle           throttle
	lastMoveReport     time.Time
	lastRefresh        time.Time
	lastThrottleUpdate time.Time
	tableVersion       uint64                   // version of the partition map at the last Look
	hasClients, moving bool                     // at the last update of the throttle
	futureFollowers    map[ring.NodeID][]uint32 // see SetFutureFollowers
	nodesOnCores       map[uint64]int           // by the ID of a set of cores, at the last Look
	settings           *kringv1.Rebalance
	rereplications     map[ring.NodeID][]uint32 // partitions with a joiner that lack copies, by sender and joiner; sorted
	urgency            urgency
	bottleneck         bottleneck   // found at the last update of the throttle
	accounts           moveAccounts // collected at the last Look
	pace               Pace
}

// nodeMoveStats holds the reports of one node.
type nodeMoveStats struct {
	bootCount          uint64
	lastHeartbeat      time.Time
	lastBackupActivity time.Time // when it last worked for a backup or a check
	load               *kringv1.Load
	receivedBytes      rateMeter
	clientLoad         rateMeter
	times              moveTimes
	incoming           map[ring.PartitionID]*incomingMove
	outgoing           []*kringv1.MoveAccount

	fullLogPartitions, shortLogPartitions []uint32 // copied from its last CopySizes
}

// incomingMove is a copy that a node receives.
type incomingMove struct {
	progress   *kringv1.TransferProgress
	rate       rateMeter
	lastActive time.Time // when it was first reported, or last in transfer
}

// NewMoves returns Moves without moves.
func NewMoves() *Moves {
	return &Moves{nodes: map[ring.NodeID]*nodeMoveStats{}, throttle: throttle{rateShare: 1}}
}

// Forget drops everything, because this coordinator has gained or lost leadership.
func (m *Moves) Forget(now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.nodes)
	m.throttle, m.lastThrottleUpdate, m.bottleneck, m.accounts = throttle{rateShare: 1}, time.Time{}, bottleneck{}, nil
	m.lastMoveReport, m.lastRefresh, m.tableVersion = time.Time{}, time.Time{}, 0
	m.settings, m.rereplications, m.futureFollowers = nil, nil, nil
	m.hasClients, m.moving = false, false
	m.clientLatency.reset(now)
	m.clientFigures = clientFigures{}
	m.pace.reset()
}

// Pace returns how fast copies finish. It follows the moves.
func (m *Moves) Pace() *Pace { return &m.pace }

// Heard processes an accepted heartbeat.
func (m *Moves) Heard(req *kringv1.HeartbeatRequest, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.clientLatency.add(req.GetLatency(), now)
	m.clientFigures.add(req, now)
	if req.GetRole() == kringv1.HeartbeatRole_HEARTBEAT_ROLE_GATEWAY {
		return
	}
	id := ring.NodeID(req.GetId())
	n := m.nodes[id]
	if n == nil || n.bootCount != req.GetBootCount() {
		n = &nodeMoveStats{bootCount: req.GetBootCount()}
		m.nodes[id] = n
	}
	n.lastHeartbeat, n.load = now, req.GetLoad()
	n.receivedBytes.add(now, req.GetTransferBytesReceived())
	n.clientLoad.add(now, req.GetClientLoad())
	n.times.add(req, now)
	if sizes := req.GetCopySizes(); sizes.GetSurvey() != 0 {
		n.fullLogPartitions, n.shortLogPartitions = sizes.GetWholeLogs(), sizes.GetShortLogs()
	}
	n.outgoing = req.GetMoveAccounts()[:min(len(req.GetMoveAccounts()), MaxTransfersTold)]
	if req.GetBackingUp() {
		n.lastBackupActivity = now
	}
	reported := req.GetTransfers()
	if len(reported) > 0 || req.GetBackingUp() {
		m.lastMoveReport = now
	}
	n.setIncomingMoves(reported[:min(len(reported), MaxTransfersTold)], now)
}

// setIncomingMoves replaces the moves that the node receives.
func (n *nodeMoveStats) setIncomingMoves(reported []*kringv1.TransferProgress, now time.Time) {
	if len(reported) == 0 {
		n.incoming = nil
		return
	}
	next := make(map[ring.PartitionID]*incomingMove, len(reported))
	for _, t := range reported {
		id := ring.PartitionID(t.GetPartition())
		known := n.incoming[id]
		if known == nil || known.progress.GetStartedUnixMillis() != t.GetStartedUnixMillis() {
			known = &incomingMove{lastActive: now}
		}
		if t.GetPhase() != kringv1.TransferProgress_PHASE_WAITING {
			known.lastActive = now
		}
		known.progress = t
		known.rate.add(now, t.GetBytesDone())
		next[id] = known
	}
	n.incoming = next
}

// Due reports whether it is time for another Look.
func (m *Moves) Due(t *ring.Table, now time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return t.Version != m.tableVersion || now.Sub(m.lastRefresh) >= limitsRefreshInterval
}

// Look runs the throttle and computes the limits for the answers to heartbeats. settings must have no zero fields.
func (m *Moves) Look(t *ring.Table, v View, settings *kringv1.Rebalance, now time.Time) {
	rereplications, needs := rereplicationsOf(t, v)
	m.pace.setRateLimit(settings.GetNodeBytesPerSecond())
	m.pace.observeTable(t, now)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lastRefresh, m.tableVersion, m.settings, m.rereplications = now, t.Version, settings, rereplications
	m.urgency, m.accounts = m.maxUrgency(needs, now), m.currentAccounts(now)
	m.pace.setMoveAccounts(m.accounts)
	m.nodesOnCores = map[uint64]int{}
	for id, n := range m.nodes {
		if now.Sub(n.lastHeartbeat) <= moveReportTTL {
			m.nodesOnCores[n.times.delays.GetWork().GetCoreSet().GetId()]++
		}
		if now.Sub(n.lastHeartbeat) > nodeExpiry && t.Member(id) == nil {
			delete(m.nodes, id)
			m.bottleneck = bottleneck{}
		}
	}
	if now.Sub(m.lastThrottleUpdate) < limitsRefreshInterval {
		return
	}
	m.clientFigures.refresh(now)
	m.lastThrottleUpdate, m.bottleneck = now, m.findBottleneck(now)
	load := m.clientLoad(now) // a load near the bound must not switch the limits on and off
	m.hasClients = !settings.GetGuard().GetOff() && (load >= minClientLoad || m.hasClients && load >= minClientLoad/2)
	m.moving = now.Sub(m.lastMoveReport) < moveIdleTimeout
	in := throttleInput{now: now, moving: m.moving}
	if p99 := time.Duration(settings.GetGuard().GetP99Micros()) * time.Microsecond; p99 > 0 && m.hasClients {
		in.threshold, in.latencySinceStep = p99, m.clientLatency.summarize(m.throttle.stepEffectiveAt(), now)
		in.recentRequests = m.clientLatency.summarize(time.Time{}, now).requests
		in.usedShare = m.bytesPerSender(now) / float64(settings.GetNodeBytesPerSecond())
	}
	if m.urgency > urgencyNormal {
		in.threshold, in.usedShare = in.threshold*rereplicationTolerance, 0 // so a cut only halves the share
	}
	m.throttle.update(in)
}

// clientLoad returns the work of all nodes for clients, in small requests a second. Not all calls have a latency, so
// the number of latencies is only a lower bound. The caller must hold mu.
func (m *Moves) clientLoad(now time.Time) (sum float64) {
	for _, n := range m.nodes {
		sum += n.clientLoad.perSecond(now)
	}
	if sum >= minClientLoad {
		return sum
	}
	return max(sum, m.clientLatency.summarize(time.Time{}, now).perSecond)
}

// SetFutureFollowers takes the result of Planner.FutureFollowers, for the answers to heartbeats.
func (m *Moves) SetFutureFollowers(byNode map[ring.NodeID][]uint32) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.futureFollowers = byNode
}

// maxUrgency returns the highest need among the moves that nodes report. A joiner that is down or sidelined reports none. A move
// that keeps waiting for its sender has no need, because it could not use the rate of others. The caller must hold mu.
func (m *Moves) maxUrgency(needs map[ring.PartitionID]urgency, now time.Time) (highest urgency) {
	for _, n := range m.nodes {
		for id, move := range n.incoming {
			if now.Sub(n.lastHeartbeat) <= moveReportTTL && now.Sub(move.lastActive) <= moveIdleTimeout {
				highest = max(highest, needs[id])
			}
		}
	}
	return highest
}

// rereplicationsOf returns the partitions that have a joiner and fewer live in-sync copies than planned. They are grouped by
// the nodes that work on them: the primary and the joiners.
func rereplicationsOf(t *ring.Table, v View) (rereplications map[ring.NodeID][]uint32, needs map[ring.PartitionID]urgency) {
	rereplications, needs = map[ring.NodeID][]uint32{}, map[ring.PartitionID]urgency{}
	for i := range t.Partitions {
		p := &t.Partitions[i]
		living := len(Filter(p.Joining, func(r ring.Replica) bool { return v.Follows(t, p, r) }))
		if len(Filter(p.Joining, func(r ring.Replica) bool { return !t.Holds(r) || !t.Member(r.Node).Full })) == living {
			continue // no joiner receives anything
		}
		for _, r := range p.InSync {
			if !v.isLost(t, r) {
				living++
			}
		}
		if living < int(t.Settings.Replicas) {
			for _, r := range append([]ring.Replica{p.Primary}, p.Joining...) {
				rereplications[r.Node] = append(rereplications[r.Node], uint32(p.ID))
			}
			needs[p.ID] = urgencyRereplication
		}
		if living < int(t.Settings.MinInSync) {
			needs[p.ID] = urgencyWritesBlocked
		}
	}
	return rereplications, needs
}

// preemptedRateDivisor divides the rate of a node's other moves while it works on re-replications. They nearly stop, but keep their progress.
// Backups share that rate, and a continuous one must not fall behind just then. So a node that serves one is exempt.
const preemptedRateDivisor = 8

// Limits returns the limits of moves for a node, or nil before the first Look.
func (m *Moves) Limits(id ring.NodeID) *kringv1.TransferLimits {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.settings == nil {
		return nil
	}
	full := float64(m.settings.GetNodeBytesPerSecond())
	moves, repairs := m.throttle.rateShare, m.throttle.rateShare
	if m.urgency > urgencyNormal {
		moves /= 2
		if n := m.nodes[id]; len(m.rereplications[id]) > 0 && (n == nil || m.lastRefresh.Sub(n.lastBackupActivity) > moveIdleTimeout) {
			moves /= preemptedRateDivisor
		}
	}
	if m.urgency == urgencyWritesBlocked { // clients wait for this re-replication, so a slower one would only harm them
		repairs = 1
	}
	limits := &kringv1.TransferLimits{
		BytesPerSecond:       max(uint64(full*moves), 1), // 0 would mean no limit
		RepairBytesPerSecond: max(uint64(full*repairs), m.settings.GetRepairFloorBytesPerSecond(), 1),
		Transfers:            m.settings.GetTransfersPerNode(),
		Repairs:              m.rereplications[id],
		FutureFollowers:      m.futureFollowers[id],
		Throttled:            m.throttle.rateShare < 1,
	}
	if m.hasClients {
		limits.TimePermille, limits.SharedCpu = 1, float32(1-m.ownCPUPart(id))
	}
	return limits
}

// ownCPUPart returns the part of its CPU quota that a node has if the nodes on its cores divide them. Each would
// otherwise claim all idle time for its moves. The caller must hold mu.
func (m *Moves) ownCPUPart(id ring.NodeID) float64 {
	n := m.nodes[id]
	if n == nil || n.times.delays.GetWork().GetCoreSet().GetCores() == 0 {
		return 1
	}
	set := n.times.delays.GetWork().GetCoreSet()
	own := float64(set.GetCores()) / float64(max(m.nodesOnCores[set.GetId()], 1))
	return min(1000*own/float64(n.times.delays.GetMillicores()), 1)
}

// Report adds the moves and the state of the throttle to resp. A move has a reason only if its partition lacks
// copies.
func (m *Moves) Report(resp *kringv1.GetRebalanceResponse, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	resp.Transfers, resp.BytesPerSecond = m.listTransfers(now), m.bytesPerSecond(now)
	resp.GuardShare, resp.GuardP99Micros = m.throttle.rateShare, uint64(m.throttle.threshold.Microseconds())
	if len(resp.Transfers) > 0 {
		resp.Outrun = m.accounts.rateLimitAdvice(m.settings.GetNodeBytesPerSecond())
		resp.LimitedBy = m.describeBottleneck()
		if resp.Outrun != "" {
			resp.LimitedBy = "the clients: " + resp.Outrun
		}
	}
	resp.Clients = m.clientFigures.shown
}

// listTransfers returns the moves, sorted by partition. The caller must hold mu.
func (m *Moves) listTransfers(now time.Time) []*kringv1.Transfer {
	rereplicating := map[uint32]bool{}
	for _, ids := range m.rereplications {
		for _, id := range ids {
			rereplicating[id] = true
		}
	}
	var out []*kringv1.Transfer
	for id, n := range m.nodes {
		if now.Sub(n.lastHeartbeat) > moveReportTTL {
			continue
		}
		for _, moving := range n.incoming {
			t := moving.progress
			shown := &kringv1.Transfer{
				Partition: t.GetPartition(), From: t.GetFrom().GetNodeId(), To: string(id), BytesDone: t.GetBytesDone(),
				BytesTotal: t.GetBytesTotal(), StartedUnixMillis: t.GetStartedUnixMillis(), Phase: phaseText(t.GetPhase()),
				BytesPerSecond: uint64(moving.rate.perSecond(now)), Account: m.accounts.forJoiner(ring.PartitionID(t.GetPartition()), id),
			}
			if shown.Account != nil {
				shown.BytesTotal = shown.BytesDone + remainingBytes(shown.Account)
			}
			if rereplicating[t.GetPartition()] {
				shown.Reason = reasonRereplication
			}
			out = append(out, shown)
		}
	}
	slices.SortFunc(out, func(a, b *kringv1.Transfer) int {
		return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.To, b.To))
	})
	return out
}

// bytesPerSecond returns the rate at which all nodes together receive copies. The caller must hold mu.
func (m *Moves) bytesPerSecond(now time.Time) uint64 {
	sum := 0.0
	for _, n := range m.nodes {
		sum += n.receivedBytes.perSecond(now)
	}
	return uint64(sum)
}

// bytesPerSender returns the mean rate of the nodes that send copies. A move that keeps waiting for a slot, or whose
// joiner is silent, has no sender. The caller must hold mu.
func (m *Moves) bytesPerSender(now time.Time) float64 {
	senders := map[string]bool{}
	for _, n := range m.nodes {
		for _, move := range n.incoming {
			if now.Sub(move.lastActive) <= moveIdleTimeout {
				senders[move.progress.GetFrom().GetNodeId()] = true
			}
		}
	}
	return float64(m.bytesPerSecond(now)) / float64(max(len(senders), 1))
}

// Received returns the rate at which each node receives copies, in bytes a second.
func (m *Moves) Received(now time.Time) map[ring.NodeID]uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	rates := map[ring.NodeID]uint64{}
	for id, n := range m.nodes {
		if rate := n.receivedBytes.perSecond(now); rate > 0 {
			rates[id] = uint64(rate)
		}
	}
	return rates
}

func phaseText(p kringv1.TransferProgress_Phase) string {
	switch p {
	case kringv1.TransferProgress_PHASE_SNAPSHOT:
		return "snapshot"
	case kringv1.TransferProgress_PHASE_LOG:
		return "log"
	default:
		return "waits"
	}
}

// A majority of the coordinators syncs every decision. Then every node and gateway receives it and builds a new
// partition map. Without batching, moves caused 80 decisions a second, which took more CPU time than the moves
// themselves. So changes that can wait (ring.CanWait) are decided together, and the planner's steps have the same
// interval. The interval is usually too short to notice. While clients send requests, it is longer, and a node
// with less than a core stretches it, because a decision costs every node the same CPU time.
const (
	idleBatchInterval = 20 * time.Millisecond
	GatherForClients  = 100 * time.Millisecond
	maxBatchInterval  = 500 * time.Millisecond // a primary repeats its request after a second
)

// HasClients reports whether moves make way for the requests of clients.
func (m *Moves) HasClients() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.hasClients
}

// GatherFor returns the interval between decisions about moves.
func (m *Moves) GatherFor() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.hasClients && m.moving {
		return m.busyBatchInterval()
	}
	return idleBatchInterval
}

// busyBatchInterval returns the interval between decisions beside clients. The caller must hold mu.
func (m *Moves) busyBatchInterval() time.Duration {
	millicores := uint32(1000)
	for _, n := range m.nodes {
		millicores = min(cmp.Or(n.times.delays.GetMillicores(), millicores), millicores)
	}
	return min(GatherForClients*1000/time.Duration(millicores), maxBatchInterval)
}
