package view

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const (
	HistoryInterval  = 10 * time.Second
	MaxHistoryPoints = int(time.Hour / HistoryInterval)
)

// History keeps figures of the last hour, so that a live view does not start empty. It takes less than 100 KB.
type History struct {
	mu     sync.Mutex
	points []historyPoint // oldest first; there is none for a time without an answer of the coordinators
}

// historyPoint is [Unix time in seconds, requests a second, errors a second, p99 in microseconds, transferred bytes a
// second].
type historyPoint [5]int64

// Add appends the figures of one moment, unless those about clients are not known.
func (h *History) Add(r *kringv1.GetRebalanceResponse, now time.Time) {
	c := r.GetClients()
	if c == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for len(h.points) > 0 && h.points[len(h.points)-1][0] >= now.Unix() {
		h.points = h.points[:len(h.points)-1] // the clock was set back
	}
	if len(h.points) == MaxHistoryPoints {
		h.points = append(h.points[:0], h.points[1:]...)
	}
	h.points = append(h.points, historyPoint{
		now.Unix(), int64(c.GetRequestsPerSecond() + 0.5), int64(c.GetErrorsPerSecond() + 0.99), int64(c.GetP99Micros()), int64(r.GetBytesPerSecond()),
	})
}

// JSON returns all points, or nil if there are none.
func (h *History) JSON() ([]byte, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.points) == 0 {
		return nil, nil
	}
	return json.Marshal(struct {
		Points []historyPoint `json:"points"`
	}{h.points})
}

// Record asks the coordinators for the present figures at regular intervals until ctx ends.
func (h *History) Record(ctx context.Context, coordinators Coordinators, log *slog.Logger) {
	ticker := time.NewTicker(HistoryInterval)
	defer ticker.Stop()
	for {
		asking, cancel := context.WithTimeout(ctx, CoordinatorTimeout)
		r, err := coordinators.GetRebalance(asking)
		cancel()
		if err == nil {
			h.Add(r, time.Now())
		} else {
			log.Debug("no figures for the history", "error", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}
