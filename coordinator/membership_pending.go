package coordinator

import (
	"maps"
	"time"

	"github.com/kringdb/kring/ring"
)

// pendingRegistrationTimeout limits how long a registration without a known outcome excuses a node's silence.
const pendingRegistrationTimeout = 15 * time.Second

// pendingRegistration is one start of a node whose registration the coordinators are deciding. The partition map has that start before
// the leader records its first sign of life. Without this entry, the node would seem silent since the leader's
// election.
type pendingRegistration struct {
	ring.Replica
	bootCount, startID uint64
}

func pendingRegistrationOf(m *ring.Member) pendingRegistration {
	return pendingRegistration{m.Replica(), m.Boot, m.Start}
}

// beginRegistration records that a's registration is about to be proposed.
func (h *heartbeatTracker) beginRegistration(a pendingRegistration, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.pendingRegistrations, func(_ pendingRegistration, until time.Time) bool { return !now.Before(until) })
	if h.pendingRegistrations == nil {
		h.pendingRegistrations = map[pendingRegistration]time.Time{}
	}
	h.pendingRegistrations[a] = now.Add(pendingRegistrationTimeout)
}

// endRegistration ends what beginRegistration began. If the registration was accepted, the caller must call
// recordRegistration first.
func (h *heartbeatTracker) endRegistration(a pendingRegistration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.pendingRegistrations, a)
}

// isRegistering reports whether m's registration has not been answered yet. The caller must hold mu.
func (h *heartbeatTracker) isRegistering(m *ring.Member, now time.Time) bool {
	return len(h.pendingRegistrations) > 0 && now.Before(h.pendingRegistrations[pendingRegistrationOf(m)])
}
