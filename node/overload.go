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

// loadShedder tells the clients how much the node takes, and refuses the writes that it could not answer in time.
//
// Each client keeps within its grant, and lets the excess wait where it costs the node nothing. Reads from memory need
// no refusals: the node answers them at once, so their queue is in their own stream. diskReads refuses the others.
type loadShedder struct {
	intake        admission.Intake
	refusedCount  atomic.Uint64
	report        admission.OverloadReport
	repeatCredits repeatCredits
}

// clockMillis is never 0.
func clockMillis(t replica.Time) uint64 { return uint64(time.Duration(t).Milliseconds()) + 1 }

func (l *loadShedder) addGrant(frame *kringv1.BatchResponse, now replica.Time, ages *frameAges) {
	g := l.intake.Grant(time.Duration(ages.least.Load()))
	frame.ClockMillis, frame.HorizonMillis, frame.Drain = clockMillis(now), millis(g.Horizon), g.Drain
}

// frameAges measures the way of a stream's frames.
type frameAges struct {
	// latest is how long ago the present frame was sent, plus the least time that answers need; 0: it is not known.
	latest   time.Duration
	measured bool
	least    atomic.Int64 // the round trip to the client
}

func (a *frameAges) observe(frame *kringv1.BatchRequest, now replica.Time) {
	a.latest = 0
	if frame.SentAtMillis == 0 {
		return
	}
	a.latest = time.Duration(clockMillis(now)-min(frame.SentAtMillis, clockMillis(now))) * time.Millisecond
	if !a.measured || int64(a.latest) < a.least.Load() {
		a.measured = true
		a.least.Store(int64(a.latest))
	}
}

// admitWrite takes the age of its frame from the timeout of a write. It returns Busy if the caller has given up, or
// would before the node has worked off so many requests.
func (l *loadShedder) admitWrite(req *kringv1.Request, age time.Duration, ahead int64) *kverr.Error {
	if req.Attempt == 0 { // only writes count their attempts
		return nil
	}
	left := time.Duration(deadline(req, 0)) - age
	if left < time.Millisecond {
		return kverr.Retry(kverr.Busy, busyRetryAfter, "the write has reached the node too late: nothing was written")
	}
	req.TimeoutMillis = millis(left)
	if latency := l.intake.ExpectedLatency(ahead); left < latency*3/2 && req.Reservation == 0 {
		l.refusedCount.Add(1)
		return kverr.Retry(kverr.Busy, latency/2, "this node is overloaded: nothing was written; send fewer requests")
	}
	return nil
}

func (l *loadShedder) concerns(now time.Time, meter *traffic.Meter) []*kringv1.Concern {
	if refused := l.report.Read(now, l.refusedCount.Load()); refused > 0 {
		return concern.OfOverloadBy(refused, meter.BusiestClient(now))
	}
	return nil
}
