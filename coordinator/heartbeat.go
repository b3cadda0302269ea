package coordinator

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/coordinator/plan"
	"github.com/kringdb/kring/internal/stall"
	"github.com/kringdb/kring/internal/wallclock"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	maxGateways    = 4096
	gatewayForgets = time.Minute // a gateway that is silent for this long is no longer listed
	gatewayKeeps   = time.Second // a gateway that was heard within this time keeps its ID
)

// heartbeats holds what the leader has heard, in memory only. A new leader starts without any heartbeats. It treats a
// node as silent only after it has itself led for the required time of silence.
type heartbeats struct {
	silentAfter, hungAfter time.Duration
	minDiskFree            uint64      // bytes
	stalls                 stall.Meter // of this process

	mu    sync.Mutex
	since time.Time // when this coordinator began to listen; zero: it does not lead
	// deaf is how long in total this coordinator could not listen. What looked like the silence of a node during that
	// time may have been its own.
	deaf      time.Duration
	nodes     map[ring.NodeID]beat
	arrivals  map[arrival]time.Time // until when each is expected
	gateways  map[string]gatewayBeat
	following map[ring.NodeID]bool // as of the last view: the sidelined nodes of which every sidelined copy follows the log
	compared  comparison
	reached   map[ring.NodeID]bool // failed nodes that a primary has added to an in-sync set; see noteAdditions

	permits permits // has a lock of its own
}

// beat is the newest heartbeat of a node.
type beat struct {
	at           time.Time
	deaf         time.Duration // heartbeats.deaf when this heartbeat arrived
	boot         uint64
	began        time.Time     // when this start registered here; zero: with an earlier leader
	load         *kringv1.Load // nil: the node has registered, but sent no heartbeat since
	tableVersion uint64
	diskProgress uint64
	skew         time.Duration // its wall clock minus ours, including the network delay
	told         bool          // skew and wall are known
	wall         int64         // its wall clock, in Unix nanoseconds
	kept         int64         // the time by which keys expire there, in Unix nanoseconds; 0: not reported
	leaving      bool
	newestLevel  uint32

	accessVersion uint64                    // of the list of tokens that it uses
	ahead         uint32                    // copies whose epoch is above that of the partition map
	aheadSince    time.Time                 // zero: there are none
	stuck         time.Time                 // since when its disk has not synced waiting records; zero: it works
	silent        map[ring.NodeID]time.Time // nodes that it cannot reach, and since when it reports that
	refusing      []string                  // those of them whose address refuses connections
	stall         time.Duration             // how late its timers fire

	wantsEmptyStore bool
	disk            plan.Disk
	sidelinedCopies []*kringv1.Standby

	concerns     []*kringv1.Concern
	stalls       []*kringv1.Stall
	stalledSince time.Time // since when it has had stalls or a full disk; zero: it has neither
}

type gatewayBeat struct {
	nearReads   *kringv1.NearReads
	at          time.Time
	address     string
	newestLevel uint32

	accessVersion uint64 // of the list of tokens that it uses
	concerns      []*kringv1.Concern
	clock         clockReading
}

func newHeartbeats(silentAfter, hungAfter time.Duration, minDiskFree uint64) *heartbeats {
	return &heartbeats{
		silentAfter: silentAfter, hungAfter: hungAfter, minDiskFree: minDiskFree,
		nodes: map[ring.NodeID]beat{}, gateways: map[string]gatewayBeat{}, reached: map[ring.NodeID]bool{},
	}
}

// listen starts a new period of listening: after an election, or after a long pause of this process.
func (h *heartbeats) listen(now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.since, h.deaf = now, 0
	for id, b := range h.nodes { // nodes that registered before
		b.deaf = 0
		h.nodes[id] = b
	}
}

// kept tells h that the leader's loop ran at last and then at now. After a long gap, this process was stopped or its
// machine was too busy. The gap does not count as silence of any node. Earlier silence still counts: on a busy machine
// gaps may repeat, and dead nodes must be found anyway. Only a gap longer than silentAfter starts a new period of
// listening, because nodes may have turned to other coordinators.
func (h *heartbeats) kept(last, now time.Time) {
	pause := now.Sub(last)
	if pause <= stallAfter {
		return
	}
	if pause > h.silentAfter {
		h.listen(now)
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.deaf += pause
}

// follow forgets everything, because this coordinator no longer leads.
func (h *heartbeats) follow() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.since = time.Time{}
	clear(h.nodes)
	h.following = nil
	clear(h.gateways)
	clear(h.reached)
	clear(h.arrivals)
}

// check refuses a heartbeat if its sender is not the newest start of the node in the partition map.
func check(t *ring.Table, req *kringv1.HeartbeatRequest) error {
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

// checkTakeover refuses a start with another disk while the node with this id is still heard. Two processes may have
// the same id by mistake, and the one that works must keep it. The refusal is temporary.
func (h *heartbeats) checkTakeover(t *ring.Table, m *kringv1.Member, now time.Time) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	old := t.Member(ring.NodeID(m.GetNodeId()))
	if old == nil || uint64(old.Store) == m.GetStoreId() {
		return nil
	}
	if silence := h.silence(old, now); silence < h.silentAfter {
		return kverr.Retry(kverr.Unavailable, h.silentAfter-silence, fmt.Sprintf("node %s was seen %s ago with another data directory "+
			"(store %x, this one is %x): stop that process, or give this one an id of its own", old.Node, silence.Round(time.Millisecond),
			uint64(old.Store), m.GetStoreId()))
	}
	return nil
}

// heard records a heartbeat that passed check.
func (h *heartbeats) heard(req *kringv1.HeartbeatRequest, now time.Time) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if req.GetRole() == kringv1.HeartbeatRole_HEARTBEAT_ROLE_GATEWAY {
		return h.heardGateway(req.GetId(), gatewayBeat{
			at: now, address: req.GetAddress(), newestLevel: req.GetNewestLevel(), accessVersion: req.GetAccessVersion(),
			concerns: req.GetConcerns(), clock: readClock(req.GetUnixNanos(), now), nearReads: req.GetNearReads(),
		})
	}
	b := beat{
		at: now, deaf: h.deaf, boot: req.GetBootCount(), load: req.GetLoad(), tableVersion: req.GetTableVersion(),
		diskProgress: req.GetDiskProgress(), leaving: req.GetLeaving(), newestLevel: req.GetNewestLevel(),
		accessVersion: req.GetAccessVersion(), concerns: req.GetConcerns(), stalls: req.GetStalls(),
	}
	if req.GetUnixNanos() != 0 {
		b.skew, b.told = time.Duration(req.GetUnixNanos()-wallclock.UnixNano(now)), true
	}
	b.wall, b.kept = req.GetUnixNanos(), req.GetKeptUnixNanos()
	b.ahead = req.GetPartitionsAhead()
	b.wantsEmptyStore = req.GetWantsEmptyStore()
	if before := h.nodes[ring.NodeID(req.GetId())]; before.boot == b.boot {
		b.began, b.stall, b.disk = before.began, before.stall, before.disk
	}
	b.disk, b.sidelinedCopies = b.disk.Heard(req.GetLoad(), h.minDiskFree, now), req.GetStandbys()
	if req.GetDelays() != nil {
		b.stall = (2*b.stall + time.Duration(req.GetDelays().GetStallMicros())*time.Microsecond) / 3 // a mean of the last seconds
	}
	b.refusing = req.GetRefusingPeers()
	h.keepConditions(&b, req)
	h.nodes[ring.NodeID(req.GetId())] = b
	return nil
}

// keepConditions copies lasting conditions from the previous heartbeat: since when the disk hangs, other nodes are silent, and
// epochs are ahead. After a gap longer than silentAfter these times start again, because the node reported nothing in
// between.
func (h *heartbeats) keepConditions(b *beat, req *kringv1.HeartbeatRequest) {
	before, ok := h.nodes[ring.NodeID(req.GetId())]
	if !ok || before.boot != b.boot || b.at.Sub(before.at) > h.silentAfter {
		before = beat{at: b.at, diskProgress: b.diskProgress}
	}
	if req.GetDiskWaiting() && before.diskProgress == b.diskProgress {
		b.stuck = before.stuck
		if b.stuck.IsZero() {
			b.stuck = before.at
		}
	}
	if len(b.stalls) > 0 || b.load.GetDiskFull() {
		b.stalledSince = cmp.Or(before.stalledSince, b.at)
	}
	if b.ahead > 0 {
		b.aheadSince = before.aheadSince
		if b.aheadSince.IsZero() {
			b.aheadSince = b.at
		}
	}
	for _, id := range req.GetSilentPeers() {
		if len(b.silent) >= ring.MaxMembers {
			break
		}
		if b.silent == nil {
			b.silent = make(map[ring.NodeID]time.Time, len(req.GetSilentPeers()))
		}
		since, lasting := before.silent[ring.NodeID(id)]
		if !lasting {
			since = b.at
		}
		b.silent[ring.NodeID(id)] = since
	}
}

// heardGateway records the heartbeat of a gateway. If another gateway with this ID is alive, the list keeps that one.
func (h *heartbeats) heardGateway(id string, g gatewayBeat) error {
	old, known := h.gateways[id]
	if known && old.address != g.address && g.at.Sub(old.at) < gatewayKeeps {
		return nil
	}
	if !known && len(h.gateways) >= maxGateways {
		h.forgetGateways(g.at)
		if len(h.gateways) >= maxGateways {
			return kverr.Newf(kverr.Busy, "%d gateways are listed, more are not kept", maxGateways)
		}
	}
	h.gateways[id] = g
	return nil
}

func (h *heartbeats) forgetGateways(now time.Time) {
	for id, g := range h.gateways {
		if now.Sub(g.at) > gatewayForgets {
			delete(h.gateways, id)
		}
	}
}

// registered counts a registration as a heartbeat.
func (h *heartbeats) registered(req *kringv1.RegisterRequest, now time.Time) {
	m, gatewayHTTP := req.GetMember(), req.GetGatewayHttp()
	h.mu.Lock()
	defer h.mu.Unlock()
	// An earlier heartbeat with the same boot count may be that of another disk under this name.
	h.nodes[ring.NodeID(m.GetNodeId())] = beat{at: now, deaf: h.deaf, boot: m.GetBootCount(), began: now, newestLevel: req.GetNewestLevel()}
	if gatewayHTTP != "" && len(h.gateways) < maxGateways {
		h.gateways[m.GetNodeId()] = gatewayBeat{at: now, address: gatewayHTTP, newestLevel: req.GetNewestLevel()}
	}
}

// silence returns for how long the node has been silent through its own fault. The time starts no earlier than this
// coordinator began to listen, and excludes the time in which the coordinator could not listen.
func (h *heartbeats) silence(m *ring.Member, now time.Time) time.Duration {
	from, deaf := h.since, h.deaf
	if b, ok := h.nodes[m.Node]; ok && b.boot == m.Boot && b.at.After(from) {
		from, deaf = b.at, h.deaf-b.deaf
	}
	return max(now.Sub(from)-deaf, 0)
}

// heardWithin reports whether the current start of the node was heard within d. Unlike silence, it requires real
// evidence that the node lives.
func (h *heartbeats) heardWithin(m *ring.Member, d time.Duration, now time.Time) bool {
	b, ok := h.nodes[m.Node]
	return ok && b.boot == m.Boot && now.Sub(b.at) <= d
}

// alive lists the members that are up and were heard within hungAfter.
func (h *heartbeats) alive(t *ring.Table, now time.Time) []ring.Member {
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

// nobodyStays reports whether every member is stopping cleanly or is gone. Then no node is left for a handover.
func (h *heartbeats) nobodyStays(t *ring.Table, now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range t.Members {
		m := &t.Members[i]
		if b, ok := h.nodes[m.Node]; ok && b.boot == m.Boot && b.leaving {
			continue
		}
		down := m.State == ring.MemberDown && !h.heardWithin(m, h.silentAfter, now)
		if !down && h.silence(m, now) <= h.hungAfter {
			return false
		}
	}
	return true
}

// oldest returns the longest silence of a member that is not down. It returns 0 if this coordinator does not lead.
func (h *heartbeats) oldest(t *ring.Table, now time.Time) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	var longest time.Duration
	if h.since.IsZero() {
		return 0
	}
	for i := range t.Members {
		if t.Members[i].State != ring.MemberDown {
			longest = max(longest, h.silence(&t.Members[i], now))
		}
	}
	return longest
}

// age returns the silence of a member. It returns 0 if this coordinator does not lead.
func (h *heartbeats) age(m *ring.Member, now time.Time) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.since.IsZero() {
		return 0
	}
	return h.silence(m, now)
}

// node returns the newest heartbeat of m's current start. If m reports its kept time, skew is relative to that time.
func (h *heartbeats) node(m *ring.Member) (beat, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	b, ok := h.nodes[m.Node]
	if b.kept != 0 {
		b.skew = time.Duration(b.wall - b.kept)
	}
	return b, ok && b.boot == m.Boot
}

// copiesAhead returns how many of the node's copies follow decisions that t lacks. So the state of the coordinators was
// set back, for example by a restored backup. A node compares its epochs with its own partition map. If that map is
// older than t, the comparison proves nothing: a copy learns a decision from its primary, often before the map arrives.
func (h *heartbeats) copiesAhead(b *beat, t *ring.Table, now time.Time) int {
	if b.tableVersion < t.Version || now.Sub(b.aheadSince) < h.hungAfter {
		return 0
	}
	return int(b.ahead)
}

// setBack lists the members that have copiesAhead, and counts these copies.
func (h *heartbeats) setBack(t *ring.Table, now time.Time) (nodes []string, copies int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range t.Members {
		m := &t.Members[i]
		b, ok := h.nodes[m.Node]
		if ok && b.boot == m.Boot && h.copiesAhead(&b, t, now) > 0 && h.heardWithin(m, h.silentAfter, now) {
			nodes = append(nodes, string(m.Node))
			copies += int(b.ahead)
		}
	}
	return nodes, copies
}

// gatewayList returns the gateways, sorted by id.
func (h *heartbeats) gatewayList(now time.Time) []*kringv1.GatewayInfo {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.forgetGateways(now)
	out := make([]*kringv1.GatewayInfo, 0, len(h.gateways))
	for id, g := range h.gateways {
		out = append(out, &kringv1.GatewayInfo{
			Id: id, HttpAddress: g.address, LastHeartbeatMillisAgo: uint64(max(now.Sub(g.at), 0).Milliseconds()),
			NewestLevel: g.newestLevel, NearReads: g.nearReads,
		})
	}
	slices.SortFunc(out, func(a, b *kringv1.GatewayInfo) int { return cmp.Compare(a.GetId(), b.GetId()) })
	return out
}
