package admission

import (
	"sync"
	"time"
)

const (
	reportInterval = time.Second
	// reportDuration is how long an overload is reported after its last refusal, so that an operator can see a short one.
	reportDuration = 10 * time.Second
)

// OverloadReport turns a count of refusals into a state for operators. The zero value is ready, and safe for
// concurrent use.
type OverloadReport struct {
	mu        sync.Mutex
	lastRead  time.Time
	refused   uint64
	perSecond float64 // the rate in the last interval with refusals
	expiresAt time.Time
}

// Read takes the number of refusals since the start. It returns their recent rate; 0: there is no overload.
func (r *OverloadReport) Read(now time.Time, refused uint64) (perSecond float64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if elapsed := now.Sub(r.lastRead); elapsed >= reportInterval {
		if refused > r.refused && !r.lastRead.IsZero() {
			r.perSecond, r.expiresAt = float64(refused-r.refused)/elapsed.Seconds(), now.Add(reportDuration)
		}
		r.lastRead, r.refused = now, refused
	}
	if now.After(r.expiresAt) {
		return 0
	}
	return r.perSecond
}
