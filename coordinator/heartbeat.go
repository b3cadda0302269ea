package coordinator

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/coordinator/internal/capacity"
	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/internal/stall"
	"github.com/kringdb/kring/internal/wallclock"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	maxGateways           = 4096
	gatewayExpiry         = time.Minute // a gateway that is silent for this long is no longer listed
	gatewayIDHoldDuration = time.Second // a gateway that was heard within this time keeps its ID
)

// heartbeatTracker holds what the leader has heard, in memory only. A new leader starts without any heartbeats. It treats a
// node as silent only after it has itself led for the required time of silence.
type heartbeatTracker struct {
	silentAfter, hungAfter time.Duration
	minDiskFree            uint64      // bytes
	stallMeter             stall.Meter // measures this process

	mu             sync.Mutex
	listeningSince time.Time // when this coordinator began to listen; zero: it does not lead
	// pausedDuration is how long in total this coordinator could not listen. What looked like the silence of a node during that
	// time may have been its own.
	pausedDuration       time.Duration
	nodes                map[ring.NodeID]nodeHeartbeat
	pendingRegistrations map[pendingRegistration]time.Time // when each one expires
	gateways             map[string]gatewayHeartbeat
	// The sidelined nodes whose sidelined copies all followed the log at the last healthView.
	sidelinedCaughtUp map[ring.NodeID]bool
	clockComparison   clockComparison
	readdedByPrimary  map[ring.NodeID]bool // failed nodes that a primary has added to an in-sync set; see recordInSyncAdditions

	wipePermits wipePermits // has a lock of its own
}

// nodeHeartbeat is the newest heartbeat of a node.
type nodeHeartbeat struct {
	receivedAt           time.Time
	leaderPausedDuration time.Duration // heartbeatTracker.pausedDuration when this heartbeat arrived
	bootCount            uint64
	registeredAt         time.Time     // when this start registered here; zero: with an earlier leader
	load                 *kringv1.Load // nil: the node has registered, but sent no heartbeat since
	tableVersion         uint64
	diskProgress         uint64
	clockSkew            time.Duration // its wall clock minus ours, including the network delay
	hasClock             bool          // clockSkew and wallNanos are known
	wallNanos            int64         // its wall clock, in Unix nanoseconds
	expiryClockNanos     int64         // the time by which keys expire there, in Unix nanoseconds; 0: not reported
	leaving              bool
	maxSupportedLevel    uint32

	accessVersion    uint64                    // the version of the list of tokens that it uses
	copiesAhead      uint32                    // copies whose epoch is above that of the partition map
	aheadSince       time.Time                 // zero: there are none
	diskStuckSince   time.Time                 // when its disk stopped syncing waiting records; zero: it works
	unreachablePeers map[ring.NodeID]time.Time // nodes that it cannot reach, and since when it reports that
	refusingPeers    []string                  // the unreachable peers whose address refuses connections
	timerLag         time.Duration             // how late its timers fire

	wantsEmptyStore bool
	disk            plan.Disk
	work            *capacity.Meter
	sidelinedCopies []*kringv1.Standby

	concerns        []*kringv1.Concern
	partitionStalls []*kringv1.Stall
	stalledSince    time.Time // when its stalls or its full disk began; zero: it has neither
}

type gatewayHeartbeat struct {
	nearReads         *kringv1.NearReads
	receivedAt        time.Time
	address           string
	maxSupportedLevel uint32

	accessVersion uint64 // the version of the list of tokens that it uses
	concerns      []*kringv1.Concern
	clock         clockReading
	work          *capacity.Meter
}

func newHeartbeatTracker(silentAfter, hungAfter time.Duration, minDiskFree uint64) *heartbeatTracker {
	return &heartbeatTracker{
		silentAfter: silentAfter, hungAfter: hungAfter, minDiskFree: minDiskFree,
		nodes: map[ring.NodeID]nodeHeartbeat{}, gateways: map[string]gatewayHeartbeat{}, readdedByPrimary: map[ring.NodeID]bool{},
	}
}

// startListening starts a new period of listening: after an election, or after a long pause of this process.
func (h *heartbeatTracker) startListening(now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.listeningSince, h.pausedDuration = now, 0
	for id, b := range h.nodes { // nodes that registered before
		b.leaderPausedDuration = 0
		h.nodes[id] = b
	}
}

// recordLoopGap tells h that the leader's loop ran at last and then at now. After a long gap, this process was stopped or its
// machine was too busy. The gap does not count as silence of any node. Earlier silence still counts: on a busy machine
// gaps may repeat, and dead nodes must be found anyway. Only a gap longer than silentAfter starts a new period of
// listening, because nodes may have turned to other coordinators.
func (h *heartbeatTracker) recordLoopGap(last, now time.Time) {
	pause := now.Sub(last)
	if pause <= leaderStallThreshold {
		return
	}
	if pause > h.silentAfter {
		h.startListening(now)
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pausedDuration += pause
}

// stopListening forgets everything, because this coordinator no longer leads.
func (h *heartbeatTracker) stopListening() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.listeningSince = time.Time{}
	clear(h.nodes)
	h.sidelinedCaughtUp = nil
	clear(h.gateways)
	clear(h.readdedByPrimary)
	clear(h.pendingRegistrations)
}

// checkHeartbeat refuses a heartbeat if its sender is not the newest start of the node in the partition map.
func checkHeartbeat(t *ring.Table, req *kringv1.HeartbeatRequest) error {
	own := t.Settings.ClusterID
	switch {
	case own == "":
		return kverr.New(kverr.Unavailable, "the cluster has no id yet")
	case req.GetClusterId() != "" && req.GetClusterId() != own:
		return kverr.Newf(kverr.WrongCluster, "the heartbeat is for cluster %s, this is cluster %s", req.GetClusterId(), own)
	case req.GetId() == "":
		return kverr.New(kverr.BadRequest, "a heartbeat without an id")
	case req.GetRole() == kringv1.HeartbeatRole_HEARTBEAT_ROLE_GATEWAY:
		return nil
	case req.GetRole() != kringv1.HeartbeatRole_HEARTBEAT_ROLE_NODE:
		return kverr.Newf(kverr.BadRequest, "a heartbeat of role %d, which is none", req.GetRole())
	}
	m := t.Member(ring.NodeID(req.GetId()))
	switch {
	case m == nil:
		return kverr.Newf(kverr.NotFound, "node %s is not registered: register first", req.GetId())
	case uint64(m.Store) != req.GetStoreId(), req.GetBootCount() < m.Boot:
		return kverr.Newf(kverr.WrongStore, "node %s runs elsewhere: store %x, start %d is registered, this is store %x, start %d",
			m.Node, uint64(m.Store), m.Boot, req.GetStoreId(), req.GetBootCount())
	case req.GetBootCount() > m.Boot:
		return kverr.Newf(kverr.Unavailable, "start %d of node %s is not registered: register first", req.GetBootCount(), m.Node)
	}
	return nil
}

// checkNodeIDTakeover refuses a start with another disk while the node with this id is still heard. Two processes may have
// the same id by mistake, and the one that works must keep it. The refusal is temporary.
func (h *heartbeatTracker) checkNodeIDTakeover(t *ring.Table, m *kringv1.Member, now time.Time) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	old := t.Member(ring.NodeID(m.GetNodeId()))
	if old == nil || uint64(old.Store) == m.GetStoreId() {
		return nil
	}
	if silence := h.silenceDuration(old, now); silence < h.silentAfter {
		return kverr.Retry(kverr.Unavailable, h.silentAfter-silence, fmt.Sprintf("node %s was seen %s ago with another data directory "+
			"(store %x, this one is %x): stop that process, or give this one an id of its own", old.Node, silence.Round(time.Millisecond),
			uint64(old.Store), m.GetStoreId()))
	}
	return nil
}

// recordHeartbeat records a heartbeat that passed checkHeartbeat.
func (h *heartbeatTracker) recordHeartbeat(req *kringv1.HeartbeatRequest, now time.Time) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if req.GetRole() == kringv1.HeartbeatRole_HEARTBEAT_ROLE_GATEWAY {
		return h.recordGatewayHeartbeat(req.GetId(), gatewayHeartbeat{
			receivedAt: now, address: req.GetAddress(), maxSupportedLevel: req.GetNewestLevel(), accessVersion: req.GetAccessVersion(),
			concerns: req.GetConcerns(), clock: readClock(req.GetUnixNanos(), now), nearReads: req.GetNearReads(),
			work: h.gateways[req.GetId()].work.With(req),
		})
	}
	b := nodeHeartbeat{
		receivedAt: now, leaderPausedDuration: h.pausedDuration, bootCount: req.GetBootCount(), load: req.GetLoad(), tableVersion: req.GetTableVersion(),
		diskProgress: req.GetDiskProgress(), leaving: req.GetLeaving(), maxSupportedLevel: req.GetNewestLevel(),
		accessVersion: req.GetAccessVersion(), concerns: req.GetConcerns(), partitionStalls: req.GetStalls(),
	}
	if req.GetUnixNanos() != 0 {
		b.clockSkew, b.hasClock = time.Duration(req.GetUnixNanos()-wallclock.UnixNano(now)), true
	}
	b.wallNanos, b.expiryClockNanos = req.GetUnixNanos(), req.GetKeptUnixNanos()
	b.copiesAhead = req.GetPartitionsAhead()
	b.wantsEmptyStore = req.GetWantsEmptyStore()
	if before := h.nodes[ring.NodeID(req.GetId())]; before.bootCount == b.bootCount {
		b.registeredAt, b.timerLag, b.disk = before.registeredAt, before.timerLag, before.disk
		b.work = before.work
	}
	b.work = b.work.With(req)
	b.disk, b.sidelinedCopies = b.disk.Heard(req.GetLoad(), h.minDiskFree, now), req.GetStandbys()
	if req.GetDelays() != nil {
		b.timerLag = (2*b.timerLag + time.Duration(req.GetDelays().GetStallMicros())*time.Microsecond) / 3 // a mean of the last seconds
	}
	b.refusingPeers = req.GetRefusingPeers()
	h.carryOverConditions(&b, req)
	h.nodes[ring.NodeID(req.GetId())] = b
	return nil
}

// carryOverConditions copies lasting conditions from the previous heartbeat: since when the disk hangs, other nodes are silent, and
// epochs are ahead. After a gap longer than silentAfter these times start again, because the node reported nothing in
// between.
func (h *heartbeatTracker) carryOverConditions(b *nodeHeartbeat, req *kringv1.HeartbeatRequest) {
	before, ok := h.nodes[ring.NodeID(req.GetId())]
	if !ok || before.bootCount != b.bootCount || b.receivedAt.Sub(before.receivedAt) > h.silentAfter {
		before = nodeHeartbeat{receivedAt: b.receivedAt, diskProgress: b.diskProgress}
	}
	if req.GetDiskWaiting() && before.diskProgress == b.diskProgress {
		b.diskStuckSince = before.diskStuckSince
		if b.diskStuckSince.IsZero() {
			b.diskStuckSince = before.receivedAt
		}
	}
	if len(b.partitionStalls) > 0 || b.load.GetDiskFull() {
		b.stalledSince = cmp.Or(before.stalledSince, b.receivedAt)
	}
	if b.copiesAhead > 0 {
		b.aheadSince = before.aheadSince
		if b.aheadSince.IsZero() {
			b.aheadSince = b.receivedAt
		}
	}
	for _, id := range req.GetSilentPeers() {
		if len(b.unreachablePeers) >= ring.MaxMembers {
			break
		}
		if b.unreachablePeers == nil {
			b.unreachablePeers = make(map[ring.NodeID]time.Time, len(req.GetSilentPeers()))
		}
		since, lasting := before.unreachablePeers[ring.NodeID(id)]
		if !lasting {
			since = b.receivedAt
		}
		b.unreachablePeers[ring.NodeID(id)] = since
	}
}

// recordGatewayHeartbeat records the heartbeat of a gateway. If another gateway with this ID is alive, the list keeps that one.
func (h *heartbeatTracker) recordGatewayHeartbeat(id string, g gatewayHeartbeat) error {
	old, known := h.gateways[id]
	if known && old.address != g.address && g.receivedAt.Sub(old.receivedAt) < gatewayIDHoldDuration {
		return nil
	}
	if !known && len(h.gateways) >= maxGateways {
		h.expireGateways(g.receivedAt)
		if len(h.gateways) >= maxGateways {
			return kverr.Newf(kverr.Busy, "%d gateways are listed, more are not kept", maxGateways)
		}
	}
	h.gateways[id] = g
	return nil
}

func (h *heartbeatTracker) expireGateways(now time.Time) {
	for id, g := range h.gateways {
		if now.Sub(g.receivedAt) > gatewayExpiry {
			delete(h.gateways, id)
		}
	}
}

// recordRegistration counts a registration as a heartbeat.
func (h *heartbeatTracker) recordRegistration(req *kringv1.RegisterRequest, now time.Time) {
	m := req.GetMember()
	h.mu.Lock()
	defer h.mu.Unlock()
	// An earlier heartbeat with the same boot count may be that of another disk under this name.
	h.nodes[ring.NodeID(m.GetNodeId())] = nodeHeartbeat{receivedAt: now, leaderPausedDuration: h.pausedDuration, bootCount: m.GetBootCount(), registeredAt: now, maxSupportedLevel: req.GetNewestLevel()}
}

// silenceDuration returns for how long the node has been silent through its own fault. The time starts no earlier than this
// coordinator began to listen, and excludes the time in which the coordinator could not listen.
func (h *heartbeatTracker) silenceDuration(m *ring.Member, now time.Time) time.Duration {
	from, deaf := h.listeningSince, h.pausedDuration
	if b, ok := h.nodes[m.Node]; ok && b.bootCount == m.Boot && b.receivedAt.After(from) {
		from, deaf = b.receivedAt, h.pausedDuration-b.leaderPausedDuration
	}
	return max(now.Sub(from)-deaf, 0)
}

// heardWithin reports whether the current start of the node was heard within d. Unlike silenceDuration, it requires
// real evidence that the node lives.
func (h *heartbeatTracker) heardWithin(m *ring.Member, d time.Duration, now time.Time) bool {
	b, ok := h.nodes[m.Node]
	return ok && b.bootCount == m.Boot && now.Sub(b.receivedAt) <= d
}

// liveMembers lists the members that are up and were heard within hungAfter.
func (h *heartbeatTracker) liveMembers(t *ring.Table, now time.Time) []ring.Member {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []ring.Member
	for i := range t.Members {
		if t.Members[i].State == ring.MemberUp && h.heardWithin(&t.Members[i], h.hungAfter, now) {
			out = append(out, t.Members[i])
		}
	}
	return out
}

// allNodesStopping reports whether every member is stopping cleanly or is gone. Then no node is left for a handover.
func (h *heartbeatTracker) allNodesStopping(t *ring.Table, now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range t.Members {
		m := &t.Members[i]
		if b, ok := h.nodes[m.Node]; ok && b.bootCount == m.Boot && b.leaving {
			continue
		}
		down := m.State == ring.MemberDown && !h.heardWithin(m, h.silentAfter, now)
		if !down && h.silenceDuration(m, now) <= h.hungAfter {
			return false
		}
	}
	return true
}

// maxHeartbeatAge returns the longest silence of a member that is not down. It returns 0 if this coordinator does not lead.
func (h *heartbeatTracker) maxHeartbeatAge(t *ring.Table, now time.Time) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	var longest time.Duration
	if h.listeningSince.IsZero() {
		return 0
	}
	for i := range t.Members {
		if t.Members[i].State != ring.MemberDown {
			longest = max(longest, h.silenceDuration(&t.Members[i], now))
		}
	}
	return longest
}

// heartbeatAge returns the silence of a member. It returns 0 if this coordinator does not lead.
func (h *heartbeatTracker) heartbeatAge(m *ring.Member, now time.Time) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.listeningSince.IsZero() {
		return 0
	}
	return h.silenceDuration(m, now)
}

// lastHeartbeat returns the newest heartbeat of m's current start. If m reports its expiry clock, clockSkew is
// relative to that clock.
func (h *heartbeatTracker) lastHeartbeat(m *ring.Member) (nodeHeartbeat, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	b, ok := h.nodes[m.Node]
	if b.expiryClockNanos != 0 {
		b.clockSkew = time.Duration(b.wallNanos - b.expiryClockNanos)
	}
	return b, ok && b.bootCount == m.Boot
}

// copiesAheadOfTable returns how many of the node's copies follow decisions that t lacks. So the state of the coordinators was
// set back, for example by a restored backup. A node compares its epochs with its own partition map. If that map is
// older than t, the comparison proves nothing: a copy learns a decision from its primary, often before the map arrives.
func (h *heartbeatTracker) copiesAheadOfTable(b *nodeHeartbeat, t *ring.Table, now time.Time) int {
	if b.tableVersion < t.Version || now.Sub(b.aheadSince) < h.hungAfter {
		return 0
	}
	return int(b.copiesAhead)
}

// nodesAheadOfTable lists the members that have copiesAhead, and counts these copies.
func (h *heartbeatTracker) nodesAheadOfTable(t *ring.Table, now time.Time) (nodes []string, copies int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range t.Members {
		m := &t.Members[i]
		b, ok := h.nodes[m.Node]
		if ok && b.bootCount == m.Boot && h.copiesAheadOfTable(&b, t, now) > 0 && h.heardWithin(m, h.silentAfter, now) {
			nodes = append(nodes, string(m.Node))
			copies += int(b.copiesAhead)
		}
	}
	return nodes, copies
}

// gatewayList returns the gateways, sorted by id.
func (h *heartbeatTracker) gatewayList(now time.Time) []*kringv1.GatewayInfo {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.expireGateways(now)
	out := make([]*kringv1.GatewayInfo, 0, len(h.gateways))
	for id, g := range h.gateways {
		out = append(out, &kringv1.GatewayInfo{
			Id: id, HttpAddress: g.address, LastHeartbeatMillisAgo: uint64(max(now.Sub(g.receivedAt), 0).Milliseconds()),
			NewestLevel: g.maxSupportedLevel, NearReads: g.nearReads,
		})
	}
	slices.SortFunc(out, func(a, b *kringv1.GatewayInfo) int { return cmp.Compare(a.GetId(), b.GetId()) })
	return out
}
