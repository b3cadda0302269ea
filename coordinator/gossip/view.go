package gossip

import (
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// view is this package's own copy of the member list. memberlist calls its methods under the library's lock. They
// therefore only change the map and raise flags, and never block. No change is lost: a raised flag stands for all
// changes since the subscriber last read it.
type view struct {
	logger *slog.Logger

	mu                    sync.Mutex // never held during a call to memberlist
	instances             map[string]Member
	sortedMembers         []Member // the result of members; nil: it has changed
	subscribers           map[*Subscription]struct{}
	meta                  []byte               // this process's encoded metadata
	clusterDigest         uint64               // digest of the ID of this process's cluster; 0: it belongs to none yet
	loggedForeignClusters map[uint64]bool      // digests of the other clusters that were logged
	foreignAddresses      map[string]time.Time // addresses of members of other clusters, and when they were last seen there
	clashes               map[memberKey]Clash
	loggedDuplicates      map[uint64]bool // boot IDs of other processes that run as the same member, once logged
	displacedByBootID     uint64          // boot ID of the one that started before this process; 0: none
}

var (
	_ memberlist.EventDelegate = (*view)(nil)
	_ memberlist.Delegate      = (*view)(nil)
	_ memberlist.AliveDelegate = (*view)(nil)
)

func newView(logger *slog.Logger, meta []byte) *view {
	return &view{
		logger: logger, meta: meta,
		instances: make(map[string]Member), subscribers: make(map[*Subscription]struct{}),
		loggedForeignClusters: make(map[uint64]bool), clashes: make(map[memberKey]Clash), foreignAddresses: make(map[string]time.Time), loggedDuplicates: make(map[uint64]bool),
	}
}

// Subscription sends on C after the members have changed. One value may stand for many changes, so read Members again.
type Subscription struct {
	C    <-chan struct{}
	c    chan struct{}
	view *view
}

// Close ends the subscription. It does not close C.
func (s *Subscription) Close() {
	s.view.mu.Lock()
	defer s.view.mu.Unlock()
	delete(s.view.subscribers, s)
}

func (v *view) subscribe() *Subscription {
	c := make(chan struct{}, 1)
	s := &Subscription{C: c, c: c, view: v}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.subscribers[s] = struct{}{}
	return s
}

func (v *view) members() []Member {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.sortedMembers == nil {
		v.sortedMembers = membersFromInstances(v.instances, v.clusterDigest)
	}
	return slices.Clone(v.sortedMembers)
}

// member returns one member. It costs less than members, for callers that look up one member often.
func (v *view) member(n memberKey) (Member, bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	boots := map[string]Member{}
	for key, m := range v.instances {
		if m.key() == n {
			boots[key] = m
		}
	}
	found := membersFromInstances(boots, v.clusterDigest)
	if len(found) == 0 {
		return Member{}, false
	}
	return found[0], true
}

// NotifyJoin implements memberlist.EventDelegate: n is alive.
func (v *view) NotifyJoin(n *memberlist.Node) { v.recordMember(n, true) }

// NotifyUpdate implements memberlist.EventDelegate: n's metadata has changed.
func (v *view) NotifyUpdate(n *memberlist.Node) { v.recordMember(n, true) }

// NotifyLeave implements memberlist.EventDelegate: n is dead or has left. n.State may still say alive, so only the call
// counts.
func (v *view) NotifyLeave(n *memberlist.Node) { v.recordMember(n, false) }

func (v *view) recordMember(n *memberlist.Node, alive bool) {
	m, err := decodeMember(n)
	if err != nil {
		v.logger.Warn("gossip: member ignored", "name", n.Name, "error", err)
		return
	}
	m.Alive, m.Since = alive, time.Now()
	v.mu.Lock()
	defer v.mu.Unlock()
	if old, ok := v.instances[n.Name]; ok && old.Alive == alive {
		m.Since = old.Since
	}
	m.addressKnownSince = m.Since
	for _, old := range v.instances {
		if old.key() == m.key() && old.Address == m.Address && old.addressKnownSince.Before(m.addressKnownSince) {
			m.addressKnownSince = old.addressKnownSince
		}
	}
	v.instances[n.Name] = m
	v.pruneDeadInstances(&m)
	v.notifySubscribers()
}

// notifySubscribers tells all subscribers that the members have changed. Called with mu held.
func (v *view) notifySubscribers() {
	v.sortedMembers = nil
	for s := range v.subscribers {
		select {
		case s.c <- struct{}{}:
		default:
		}
	}
}

// pruneDeadInstances removes dead boots that a newer boot of the same role and ID replaces. Above maxRememberedDead, it also
// removes the boot that has been dead the longest.
func (v *view) pruneDeadInstances(changed *Member) {
	dead, oldest := 0, ""
	for name, m := range v.instances {
		if m.Alive {
			continue
		}
		if m.key() == changed.key() && m.BootID != changed.BootID && (changed.Alive || m.startedBefore(changed)) {
			delete(v.instances, name)
			continue
		}
		dead++
		if oldest == "" || m.Since.Before(v.instances[oldest].Since) {
			oldest = name
		}
	}
	if dead > maxRememberedDead {
		delete(v.instances, oldest)
	}
}

func (v *view) setMeta(meta []byte) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.meta = meta
}

// NodeMeta implements memberlist.Delegate. encodeMeta has already checked that the metadata fits.
func (v *view) NodeMeta(int) []byte {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.meta
}

// NotifyMsg implements memberlist.Delegate. Kring sends no messages over gossip.
func (v *view) NotifyMsg([]byte) {}

// GetBroadcasts implements memberlist.Delegate; see NotifyMsg.
func (v *view) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState implements memberlist.Delegate. It tells a process that joins who has answered; see Gossip.queryCluster.
func (v *view) LocalState(join bool) []byte {
	if !join {
		return nil
	}
	return v.NodeMeta(0)
}

// MergeRemoteState implements memberlist.Delegate; see NotifyMsg.
func (v *view) MergeRemoteState([]byte, bool) {}
