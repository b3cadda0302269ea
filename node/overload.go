package node

import (
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/traffic"
	"github.com/kringdb/kring/node/internal/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/concern"
)

// loadShedder refuses the writes that the node could not answer in time.
//
// Each client limits its own requests, and lets the others wait where they cost the node nothing. But the limits of many
// clients add up. Reads from memory need no such check: the node answers them at once, so their queue is in their
// own stream. diskReads refuses the others.
type loadShedder struct {
	backlog       admission.Backlog
	refusedCount  atomic.Uint64
	report        admission.OverloadReport
	repeatCredits repeatCredits
}

// maxBacklogDelay bounds the backlog also for callers with a long timeout, so that it leaves time for those with a
// short one.
const maxBacklogDelay = 500 * time.Millisecond

// admitWrite returns Busy for a write that would spend more than half its time behind the others. It spares a stream with
// less than its share of the node's requests.
//
// The pause that it asks for is the budget of retries: a client repeats each write at most about twice within the time
// that the node needs for its backlog.
func (l *loadShedder) admitWrite(s *session, req *kringv1.Request, at replica.Time, onStream int64) *kverr.Error {
	if !isMutation(req.Op) || req.Reservation != 0 {
		return nil
	}
	ahead := s.node.inFlight.Load()
	wait := l.backlog.EstimateWait(time.Duration(at), ahead)
	if wait == 0 || wait <= min(time.Duration(deadline(req, 0))/2, maxBacklogDelay) || onStream*s.node.openSessions.Load() < ahead/2 {
		return nil
	}
	l.refusedCount.Add(1)
	return kverr.Retry(kverr.Busy, min(wait, maxBacklogDelay)/2, "this node is overloaded: nothing was written; send fewer requests")
}

func (l *loadShedder) concerns(now time.Time, meter *traffic.Meter) []*kringv1.Concern {
	if refused := l.report.Read(now, l.refusedCount.Load()); refused > 0 {
		return concern.OfOverloadBy(refused, meter.BusiestClient(now))
	}
	return nil
}
