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
	nodeForgets      = time.Minute // a node that is silent for this long and no longer a member is dropped
	MaxTransfersTold = 256         // in one heartbeat
	// Moves count as in progress for movingFor after the last report, so that a gap between two is no pause.
	movingFor   = 5 * time.Second
	moveForgets = 3 * time.Second // the moves of a node that is silent for this long are no longer reported
	movesEvery  = 200 * time.Millisecond
)

// reasonRereplication is the reason of a move whose partition lacks copies.
const reasonRereplication = "repair"

// Moves holds the leader's knowledge about moves, and their rate limits. It comes from heartbeats and is only in
// memory. A new leader starts without it. Until that leader sends limits, nodes keep the last ones.
type Moves struct {
	mu             sync.Mutex
	nodes          map[ring.NodeID]*movingNode
	clients        clientWindow
	throttle       throttle
	moved          time.Time // when a move was last reported
	looked         time.Time
	throttled      time.Time // when the throttle last looked
	version        uint64    // version of the partition map at the last look
	recent         clientWait
	settings       *kringv1.Rebalance
	rereplications map[ring.NodeID][]uint32 // partitions with a joiner that lack copies, by sender and joiner; sorted
	need           need                     // of the moves at the last look
	limit          limit                    // of the moves when the throttle last looked
	accounts       accounts                 // at the last look
	pace           Pace

	answered, served steadiness // of the requests that have a latency, and of the nodes' work for clients
}

// movingNode holds the reports of one node.
type movingNode struct {
	boot     uint64
	at       time.Time
	backedUp time.Time // when it last worked for a backup or a check
	load     *kringv1.Load
	received meter
	served   meter // the load of clients
	times    moveTimes
	incoming map[ring.PartitionID]*incomingMove
	outgoing []*kringv1.MoveAccount

	wholeLogs, shortLogs []uint32 // as in its last CopySizes
}

// incomingMove is a copy that a node receives.
type incomingMove struct {
	told   *kringv1.TransferProgress
	rate   meter
	active time.Time // when it was first reported, or last in transfer
}

// NewMoves returns Moves without moves.
func NewMoves() *Moves {
	return &Moves{nodes: map[ring.NodeID]*movingNode{}, throttle: throttle{share: 1}}
}

// Forget drops everything, because this coordinator has gained or lost leadership.
func (m *Moves) Forget(now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.nodes)
	m.throttle, m.throttled, m.limit, m.accounts = throttle{share: 1}, time.Time{}, limit{}, nil
	m.moved, m.looked, m.version, m.recent, m.settings, m.rereplications = time.Time{}, time.Time{}, 0, clientWait{}, nil, nil
	m.clients.forget(now)
	m.answered, m.served = steadiness{}, steadiness{}
	m.pace.forget()
}

// Pace returns how fast copies finish. It follows the moves.
func (m *Moves) Pace() *Pace { return &m.pace }

// Heard processes an accepted heartbeat.
func (m *Moves) Heard(req *kringv1.HeartbeatRequest, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.clients.add(req.GetLatency(), now)
	var answered uint64
	for _, count := range req.GetLatency().GetCounts() {
		answered += count
	}
	m.answered.add(answered, now)
	if req.GetRole() == kringv1.HeartbeatRole_HEARTBEAT_ROLE_GATEWAY {
		return
	}
	id := ring.NodeID(req.GetId())
	n := m.nodes[id]
	if n == nil || n.boot != req.GetBootCount() {
		n = &movingNode{boot: req.GetBootCount()}
		m.nodes[id] = n
	}
	n.at, n.load = now, req.GetLoad()
	n.received.add(now, req.GetTransferBytesReceived())
	m.served.add(req.GetClientLoad()-min(n.served.newest.total, req.GetClientLoad()), now)
	n.served.add(now, req.GetClientLoad())
	n.times.add(req, now)
	if sizes := req.GetCopySizes(); sizes.GetSurvey() != 0 {
		n.wholeLogs, n.shortLogs = sizes.GetWholeLogs(), sizes.GetShortLogs()
	}
	n.outgoing = req.GetMoveAccounts()[:min(len(req.GetMoveAccounts()), MaxTransfersTold)]
	if req.GetBackingUp() {
		n.backedUp = now
	}
	told := req.GetTransfers()
	if len(told) > 0 || req.GetBackingUp() {
		m.moved = now
	}
	n.take(told[:min(len(told), MaxTransfersTold)], now)
}

// take replaces the moves that the node receives.
func (n *movingNode) take(told []*kringv1.TransferProgress, now time.Time) {
	if len(told) == 0 {
		n.incoming = nil
		return
	}
	next := make(map[ring.PartitionID]*incomingMove, len(told))
	for _, t := range told {
		id := ring.PartitionID(t.GetPartition())
		known := n.incoming[id]
		if known == nil || known.told.GetStartedUnixMillis() != t.GetStartedUnixMillis() {
			known = &incomingMove{active: now}
		}
		if t.GetPhase() != kringv1.TransferProgress_PHASE_WAITING {
			known.active = now
		}
		known.told = t
		known.rate.add(now, t.GetBytesDone())
		next[id] = known
	}
	n.incoming = next
}

// Due reports whether it is time for another Look.
func (m *Moves) Due(t *ring.Table, now time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return t.Version != m.version || now.Sub(m.looked) >= movesEvery
}

// Look runs the throttle and computes the limits for the answers to heartbeats. settings must have no zero fields.
func (m *Moves) Look(t *ring.Table, v View, settings *kringv1.Rebalance, now time.Time) {
	rereplications, needs := rereplicationsOf(t, v)
	m.pace.limit(settings.GetNodeBytesPerSecond())
	m.pace.look(t, now)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.looked, m.version, m.settings, m.rereplications = now, t.Version, settings, rereplications
	m.need, m.accounts = m.highest(needs, now), m.currentAccounts(now)
	m.pace.setAccounts(m.accounts)
	for id, n := range m.nodes {
		if now.Sub(n.at) > nodeForgets && t.Member(id) == nil {
			delete(m.nodes, id)
			m.limit = limit{}
		}
	}
	if now.Sub(m.throttled) < movesEvery {
		return
	}
	m.throttled, m.recent, m.limit = now, m.clients.waited(time.Time{}, now, 0), m.findLimit(now)
	m.throttle.look(throttleLook{
		now: now, settings: settings.GetGuard(), moving: !m.moved.IsZero() && now.Sub(m.moved) < movingFor,
		need: m.need, load: m.load(now), busy: m.limit.busy && m.limit.kind != limitLink,
		rare:   !m.answered.holds(now) && !m.served.holds(now),
		recent: m.recent, fresh: m.clients.waited(m.throttle.evidenceFrom(), now, m.throttle.threshold),
	})
}

// load returns the work of all nodes for clients, in small requests a second. The caller must hold mu.
func (m *Moves) load(now time.Time) (sum float64) {
	for _, n := range m.nodes {
		sum += n.served.perSecond(now)
	}
	return sum
}

// highest returns the highest need among the moves that nodes report. A joiner that is down or sidelined reports none. A move
// that keeps waiting for its sender has no need, because it could not use the rate of others. The caller must hold mu.
func (m *Moves) highest(needs map[ring.PartitionID]need, now time.Time) (highest need) {
	for _, n := range m.nodes {
		for id, move := range n.incoming {
			if now.Sub(n.at) <= moveForgets && now.Sub(move.active) <= movingFor {
				highest = max(highest, needs[id])
			}
		}
	}
	return highest
}

// rereplicationsOf returns the partitions that have a joiner and fewer live in-sync copies than planned. They are grouped by
// the nodes that work on them: the primary and the joiners.
func rereplicationsOf(t *ring.Table, v View) (rereplications map[ring.NodeID][]uint32, needs map[ring.PartitionID]need) {
	rereplications, needs = map[ring.NodeID][]uint32{}, map[ring.PartitionID]need{}
	for i := range t.Partitions {
		p := &t.Partitions[i]
		living := len(Filter(p.Joining, func(r ring.Replica) bool { return v.Follows(t, p, r) }))
		if len(Filter(p.Joining, func(r ring.Replica) bool { return !t.Holds(r) || !t.Member(r.Node).Full })) == living {
			continue // no joiner receives anything
		}
		for _, r := range p.InSync {
			if !v.lost(t, r) {
				living++
			}
		}
		if living < int(t.Settings.Replicas) {
			for _, r := range append([]ring.Replica{p.Primary}, p.Joining...) {
				rereplications[r.Node] = append(rereplications[r.Node], uint32(p.ID))
			}
			needs[p.ID] = needRereplication
		}
		if living < int(t.Settings.MinInSync) {
			needs[p.ID] = needWrites
		}
	}
	return rereplications, needs
}

// timePermille is the most time that a node's snapshots get beside clients. The times of concurrent ones add up.
const timePermille = 600

// displacedBy divides the rate of a node's other moves while it works on re-replications. They nearly stop, but keep their progress.
// Backups share that rate, and a continuous one must not fall behind just then. So a node that serves one is exempt.
const displacedBy = 8

// olderNodesApartMicros tells nodes that there are clients. Those of older releases start snapshots so far apart.
const olderNodesApartMicros = 16_000

// Limits returns the limits of moves for a node, or nil before the first Look.
func (m *Moves) Limits(id ring.NodeID) *kringv1.TransferLimits {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.settings == nil {
		return nil
	}
	full := float64(m.settings.GetNodeBytesPerSecond())
	moves, repairs := m.throttle.share, m.throttle.share
	if m.need > needMove {
		moves /= 2
		if n := m.nodes[id]; len(m.rereplications[id]) > 0 && (n == nil || m.looked.Sub(n.backedUp) > movingFor) {
			moves /= displacedBy
		}
	}
	if m.need == needWrites { // clients wait for this re-replication, so a slower one would only harm them
		repairs = 1
	}
	limits := &kringv1.TransferLimits{
		BytesPerSecond:       max(uint64(full*moves), 1), // 0 would mean no limit
		RepairBytesPerSecond: max(uint64(full*repairs), m.settings.GetRepairFloorBytesPerSecond(), 1),
		Transfers:            m.settings.GetTransfersPerNode(),
		Repairs:              m.rereplications[id],
	}
	if m.throttle.watching {
		// The rate alone would not protect the link of a joiner, because it limits each of many senders.
		limits.Transfers = max(uint32(float64(limits.Transfers)*max(moves, repairs)), 1)
		limits.TimePermille, limits.RepairTimePermille = timePermille, 2*timePermille
		limits.FetchesApartMicros = olderNodesApartMicros
		limits.Throttled = m.throttle.share < 1
	}
	return limits
}

// Report adds the moves and the state of the throttle to resp. A move has a reason only if its partition lacks
// copies.
func (m *Moves) Report(resp *kringv1.GetRebalanceResponse, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	resp.Transfers, resp.BytesPerSecond = m.list(now), m.bytesPerSecond(now)
	resp.GuardShare, resp.GuardP99Micros = m.throttle.share, uint64(m.throttle.threshold.Microseconds())
	if len(resp.Transfers) > 0 {
		resp.Outrun = m.accounts.outrun(m.settings.GetNodeBytesPerSecond())
		resp.LimitedBy = m.limitedBy()
		if resp.Outrun != "" {
			resp.LimitedBy = "the clients: " + resp.Outrun
		}
	}
	resp.Clients = &kringv1.ClientLatency{
		RequestsPerSecond: m.recent.perSecond, ErrorsPerSecond: m.recent.errors,
		P50Micros: uint64(m.recent.p50.Microseconds()), P99Micros: uint64(m.recent.p99.Microseconds()),
	}
}

// list returns the moves, sorted by partition. The caller must hold mu.
func (m *Moves) list(now time.Time) []*kringv1.Transfer {
	rereplicating := map[uint32]bool{}
	for _, ids := range m.rereplications {
		for _, id := range ids {
			rereplicating[id] = true
		}
	}
	var out []*kringv1.Transfer
	for id, n := range m.nodes {
		if now.Sub(n.at) > moveForgets {
			continue
		}
		for _, moving := range n.incoming {
			t := moving.told
			shown := &kringv1.Transfer{
				Partition: t.GetPartition(), From: t.GetFrom().GetNodeId(), To: string(id), BytesDone: t.GetBytesDone(),
				BytesTotal: t.GetBytesTotal(), StartedUnixMillis: t.GetStartedUnixMillis(), Phase: phaseText(t.GetPhase()),
				BytesPerSecond: uint64(moving.rate.perSecond(now)), Account: m.accounts.of(ring.PartitionID(t.GetPartition()), id),
			}
			if shown.Account != nil {
				shown.BytesTotal = shown.BytesDone + lacks(shown.Account)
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
		sum += n.received.perSecond(now)
	}
	return uint64(sum)
}

// Received returns the rate at which each node receives copies, in bytes a second.
func (m *Moves) Received(now time.Time) map[ring.NodeID]uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	rates := map[ring.NodeID]uint64{}
	for id, n := range m.nodes {
		if rate := n.received.perSecond(now); rate > 0 {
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
// interval. The interval is usually too short to notice. While clients send requests, it is longer.
const (
	gatherFor        = 20 * time.Millisecond
	GatherForClients = 200 * time.Millisecond
)

// HasClients reports whether moves make way for the requests of clients.
func (m *Moves) HasClients() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.throttle.watching
}

// LightLoad reports whether the nodes have time to spare, and the present moves have not delayed the clients.
func (m *Moves) LightLoad() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.throttle.light
}

// GatherFor returns the interval between decisions about moves.
func (m *Moves) GatherFor() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.throttle.throttling {
		return GatherForClients
	}
	return gatherFor
}
