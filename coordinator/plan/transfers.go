package plan

import (
	"cmp"
	"slices"
	"sync"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// Limits for stored transfers.
const (
	nodeForgets      = time.Minute // a node that is silent for this long and no longer a member is dropped
	MaxTransfersTold = 256         // in one heartbeat
	// Transfers count as in progress for movingFor after the last report, so that a gap between two is no pause.
	movingFor       = 5 * time.Second
	transferForgets = 3 * time.Second // the transfers of a node that is silent for this long are no longer reported
	movesEvery      = 200 * time.Millisecond
)

// reasonRepair is the reason of a transfer whose partition lacks copies.
const reasonRepair = "repair"

// Moves holds the leader's knowledge about transfers, and their rate limits. It comes from heartbeats and is only in
// memory. A new leader starts without it. Until that leader sends limits, nodes keep the last ones.
type Moves struct {
	mu       sync.Mutex
	nodes    map[ring.NodeID]*movingNode
	clients  clientWindow
	guard    guard
	moved    time.Time // when a transfer was last reported
	looked   time.Time
	guarded  time.Time // when the guard last looked
	version  uint64    // version of the partition map at the last look
	recent   clientWait
	settings *kringv1.Rebalance
	repairs  map[ring.NodeID][]uint32 // partitions with a joiner that lack copies, by the node of their primary; sorted
	need     need                     // of the transfers at the last look
	pace     Pace
}

// movingNode holds the reports of one node.
type movingNode struct {
	boot      uint64
	at        time.Time
	received  meter
	transfers map[ring.PartitionID]*transfer
}

// transfer is a copy that a node receives.
type transfer struct {
	told *kringv1.TransferProgress
	rate meter
}

// NewMoves returns Moves without transfers.
func NewMoves() *Moves { return &Moves{nodes: map[ring.NodeID]*movingNode{}, guard: newGuard()} }

// Forget drops everything, because this coordinator has gained or lost leadership.
func (m *Moves) Forget(now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.nodes)
	m.guard, m.guarded = newGuard(), time.Time{}
	m.moved, m.looked, m.version, m.recent, m.settings, m.repairs = time.Time{}, time.Time{}, 0, clientWait{}, nil, nil
	m.clients.forget(now)
	m.pace.forget()
}

// Pace returns how fast copies finish. It follows the transfers.
func (m *Moves) Pace() *Pace { return &m.pace }

// Heard processes an accepted heartbeat.
func (m *Moves) Heard(req *kringv1.HeartbeatRequest, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.clients.add(req.GetLatency(), now)
	if req.GetRole() == kringv1.HeartbeatRole_HEARTBEAT_ROLE_GATEWAY {
		return
	}
	id := ring.NodeID(req.GetId())
	n := m.nodes[id]
	if n == nil || n.boot != req.GetBootCount() {
		n = &movingNode{boot: req.GetBootCount()}
		m.nodes[id] = n
	}
	n.at = now
	n.received.add(now, req.GetTransferBytesReceived())
	told := req.GetTransfers()
	if len(told) > 0 || req.GetBackingUp() {
		m.moved = now
	}
	n.take(told[:min(len(told), MaxTransfersTold)], now)
}

// take replaces the transfers that the node receives.
func (n *movingNode) take(told []*kringv1.TransferProgress, now time.Time) {
	if len(told) == 0 {
		n.transfers = nil
		return
	}
	next := make(map[ring.PartitionID]*transfer, len(told))
	for _, t := range told {
		id := ring.PartitionID(t.GetPartition())
		known := n.transfers[id]
		if known == nil || known.told.GetStartedUnixMillis() != t.GetStartedUnixMillis() {
			known = &transfer{}
		}
		known.told = t
		known.rate.add(now, t.GetBytesDone())
		next[id] = known
	}
	n.transfers = next
}

// Due reports whether it is time for another Look.
func (m *Moves) Due(t *ring.Table, now time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return t.Version != m.version || now.Sub(m.looked) >= movesEvery
}

// Look runs the guard and computes the limits for the answers to heartbeats. settings must have no zero fields.
func (m *Moves) Look(t *ring.Table, v View, settings *kringv1.Rebalance, now time.Time) {
	repairs, needs := repairsOf(t, v)
	m.pace.look(t, now)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.looked, m.version, m.settings, m.repairs = now, t.Version, settings, repairs
	m.need = m.highest(needs, now)
	for id, n := range m.nodes {
		if now.Sub(n.at) > nodeForgets && t.Member(id) == nil {
			delete(m.nodes, id)
		}
	}
	if now.Sub(m.guarded) < movesEvery {
		return
	}
	m.guarded, m.recent = now, m.clients.waited(time.Time{}, now, 0)
	m.guard.look(guardLook{
		now: now, settings: settings.GetGuard(), moving: !m.moved.IsZero() && now.Sub(m.moved) < movingFor,
		need: m.need, recent: m.recent, fresh: m.clients.waited(m.guard.evidenceFrom(), now, m.guard.threshold),
		harmed: m.clients.waited(m.guard.evidenceFrom(), now, repairTolerance*m.guard.threshold),
	})
}

// highest returns the highest need among the transfers that nodes report. A joiner that is down or stands by reports none. The
// caller must hold mu.
func (m *Moves) highest(needs map[ring.PartitionID]need, now time.Time) (highest need) {
	for _, n := range m.nodes {
		for id := range n.transfers {
			if now.Sub(n.at) <= transferForgets {
				highest = max(highest, needs[id])
			}
		}
	}
	return highest
}

// repairsOf returns the partitions that have a joiner and fewer live in-sync copies than planned. They are grouped by
// the node of their primary, which sends the data to joiners.
func repairsOf(t *ring.Table, v View) (repairs map[ring.NodeID][]uint32, needs map[ring.PartitionID]need) {
	repairs, needs = map[ring.NodeID][]uint32{}, map[ring.PartitionID]need{}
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
			repairs[p.Primary.Node] = append(repairs[p.Primary.Node], uint32(p.ID))
			needs[p.ID] = needRepair
		}
		if living < int(t.Settings.MinInSync) {
			needs[p.ID] = needWrites
		}
	}
	return repairs, needs
}

// fetchesApart spreads the small copies that one decision starts, while clients send requests. If a node took them all at once,
// its writes would wait for a core until the last one is stored. A small copy costs its two nodes about 8 ms of CPU time.
const fetchesApart = 16 * time.Millisecond

// Limits returns the transfer limits for a node, or nil before the first Look.
func (m *Moves) Limits(id ring.NodeID) *kringv1.TransferLimits {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.settings == nil {
		return nil
	}
	full, places := float64(m.settings.GetNodeBytesPerSecond()), m.guard.moves.part
	rate := full * m.guard.moves.part
	repair := max(rate, min(repairAmple*m.guard.repairs.part, full))
	if m.need >= needRepair {
		rate, places = rate/2, max(places, m.guard.repairs.part) // repairs stay faster than moves
	}
	var apart time.Duration
	if m.guard.watching {
		apart = fetchesApart
	}
	return &kringv1.TransferLimits{
		FetchesApartMicros:   uint32(apart.Microseconds()),
		BytesPerSecond:       max(uint64(rate), 1), // 0 would mean no limit
		RepairBytesPerSecond: max(uint64(repair), m.settings.GetRepairFloorBytesPerSecond(), 1),
		// The rate alone would not protect the link of a joiner, because it limits each of many senders.
		Transfers: max(uint32(float64(m.settings.GetTransfersPerNode())*places), 1),
		Repairs:   m.repairs[id],
	}
}

// Report adds the transfers and the state of the guard to resp. A transfer has a reason only if its partition lacks
// copies.
func (m *Moves) Report(resp *kringv1.GetRebalanceResponse, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	resp.Transfers, resp.BytesPerSecond = m.transfers(now), m.bytesPerSecond(now)
	resp.GuardShare, resp.GuardP99Micros = m.guard.moves.part, uint64(m.guard.threshold.Microseconds())
	resp.Clients = &kringv1.ClientLatency{
		RequestsPerSecond: m.recent.perSecond, ErrorsPerSecond: m.recent.errors,
		P50Micros: uint64(m.recent.p50.Microseconds()), P99Micros: uint64(m.recent.p99.Microseconds()),
	}
}

// transfers returns the transfers, sorted by partition. The caller must hold mu.
func (m *Moves) transfers(now time.Time) []*kringv1.Transfer {
	repairing := map[uint32]bool{}
	for _, ids := range m.repairs {
		for _, id := range ids {
			repairing[id] = true
		}
	}
	var out []*kringv1.Transfer
	for id, n := range m.nodes {
		if now.Sub(n.at) > transferForgets {
			continue
		}
		for _, moving := range n.transfers {
			t := moving.told
			shown := &kringv1.Transfer{
				Partition: t.GetPartition(), From: t.GetFrom().GetNodeId(), To: string(id), BytesDone: t.GetBytesDone(),
				BytesTotal: t.GetBytesTotal(), StartedUnixMillis: t.GetStartedUnixMillis(), Phase: phaseText(t.GetPhase()),
				BytesPerSecond: uint64(moving.rate.perSecond(now)),
			}
			if repairing[t.GetPartition()] {
				shown.Reason = reasonRepair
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
// partition map. Without batching, transfers caused 80 decisions a second, which took more CPU time than the transfers
// themselves. So changes that can wait (ring.CanWait) are decided together, and the planner's steps have the same
// interval. The interval is usually too short to notice. While clients send requests, it is longer.
const (
	gatherFor        = 20 * time.Millisecond
	GatherForClients = 200 * time.Millisecond
)

// GatherFor returns the interval between decisions about moves.
func (m *Moves) GatherFor() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.guard.guarding {
		return GatherForClients
	}
	return gatherFor
}
