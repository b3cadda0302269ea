package member

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/internal/backoff"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/concern"
)

// Supervisors stop members without asking the cluster: a rollout continues while another pod is down, and scaling down
// stops several pods at once. So a member may delay its stop until the cluster can spare it.
//
// Stopping members agree on their order through gossip, because the coordinators may be stopping too. Each one publishes
// that it waits, and decides only after stopGossipDelay. If gossip takes less than half of that time, two members never
// count on each other. Slower gossip can cost availability, but no data.

const (
	stopGossipDelay  = time.Second
	stopPollInterval = 100 * time.Millisecond
	stopLogInterval  = 30 * time.Second
)

// redundancy says at one moment which members of one role the cluster needs.
type redundancy interface {
	// members returns the IDs of the members of this role.
	members() []string
	// whyNeeded returns why the member id must stay if only the members in up continue; empty if it may stop.
	whyNeeded(id string, up map[string]bool) string
}

// stopWait is the state of AwaitSafeToStop.
type stopWait struct {
	timeout    time.Duration
	redundancy func() redundancy      // nil: the cluster can always spare the member
	reason     atomic.Pointer[string] // why the member waits; nil: it does not
}

func (w *stopWait) concerns() []*kringv1.Concern {
	reason := w.reason.Load()
	if reason == nil {
		return nil
	}
	return []*kringv1.Concern{concern.New(concern.StopWaits, "start the members that are down, free a full disk, or wait until copies have caught up",
		"delays its stop for at most %s: %s", w.timeout, *reason)}
}

// AwaitSafeToStop returns when the cluster can spare this member, after CommonConfig.StopWait, or when ctx ends. The
// member must be running, and the caller must stop it afterwards.
func (m *Member) AwaitSafeToStop(ctx context.Context) {
	if m.stopWait.timeout <= 0 || m.stopWait.redundancy == nil {
		return
	}
	m.publishStop(gossip.StopWaiting)
	defer m.publishStop(gossip.StopBegun)
	defer m.stopWait.reason.Store(nil)
	if len(m.stopWait.redundancy().members()) < 2 {
		return
	}
	began := time.Now()
	var lastLog time.Time
	for pause := min(stopGossipDelay, m.stopWait.timeout); ; pause = stopPollInterval {
		if !backoff.Sleep(ctx, pause) {
			return
		}
		reason := reasonToStay(m.id, m.role, m.gossip.Members(), m.stopWait.redundancy())
		waited := time.Since(began)
		switch {
		case reason == "":
			m.logger.Info("stopping: the wait is over", "after", waited.Round(time.Millisecond))
			return
		case waited >= m.stopWait.timeout:
			m.logger.Error("stopping although the cluster cannot spare this member, because --stop-wait is over", "reason", reason)
			return
		case time.Since(lastLog) >= stopLogInterval:
			lastLog = time.Now()
			m.logger.Warn("stopping: waiting until the cluster can spare this member; a second signal ends it at once", "reason", reason,
				"left", (m.stopWait.timeout - waited).Round(time.Second))
		}
		m.stopWait.reason.Store(&reason)
	}
}

func (m *Member) publishStop(s gossip.Stop) {
	if err := m.gossip.SetStop(s); err != nil {
		m.logger.Error("other members do not learn of this stop, and may stop at the same time", "error", err)
	}
}

// reasonToStay returns why the waiting member self may not stop yet; empty if it may. Waiting members take their turns in the
// order of their IDs. If no member of the role stays, the whole cluster is stopping, and a wait would never end.
func reasonToStay(self string, role gossip.Role, all []gossip.Member, r redundancy) string {
	members := map[string]bool{}
	for _, id := range r.members() {
		members[id] = true
	}
	up := map[string]bool{self: true}
	var before []string
	stays := false
	for _, m := range all {
		if m.Role != role || m.ID == self || !members[m.ID] || !m.Alive || m.Leaving || m.Stop == gossip.StopBegun {
			continue
		}
		stays = stays || m.Stop == gossip.StopNone
		up[m.ID] = role != gossip.RoleCoordinator || m.Disk == gossip.DiskUsed
		if m.Stop == gossip.StopWaiting && m.ID < self {
			before = append(before, m.ID)
		}
	}
	if !stays {
		return ""
	}
	slices.Sort(before)
	for _, id := range before {
		if r.whyNeeded(id, up) == "" {
			up[id] = false
		}
	}
	return r.whyNeeded(self, up)
}
