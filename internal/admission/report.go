package admission

import (
	"sync"
	"time"
)

const (
	reportEvery = time.Second
	// reportFor is how long an overload is reported after its last refusal, so that an operator can see a short one.
	reportFor = 10 * time.Second
)

// Report turns a count of refusals into a state for operators. The zero Report is ready, and safe for concurrent use.
type Report struct {
	mu        sync.Mutex
	at        time.Time // of the last reading
	refused   uint64
	perSecond float64 // in the last interval with refusals
	until     time.Time
}

// Read takes the number of refusals since the start. It returns their recent rate; 0: there is no overload.
func (r *Report) Read(now time.Time, refused uint64) (perSecond float64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if elapsed := now.Sub(r.at); elapsed >= reportEvery {
		if refused > r.refused && !r.at.IsZero() {
			r.perSecond, r.until = float64(refused-r.refused)/elapsed.Seconds(), now.Add(reportFor)
		}
		r.at, r.refused = now, refused
	}
	if now.After(r.until) {
		return 0
	}
	return r.perSecond
}
