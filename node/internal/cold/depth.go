package cold

import (
	"sync/atomic"
	"time"
)

const (
	// mostDepth bounds the threads and buffers of a disk that shows no limit.
	mostDepth = 128
	// An operation may take half as long again as it does alone, plus allowedWait. A sync of the log waits as long.
	allowedWait = 4 * time.Millisecond
	// samples is the number of operations behind each change of the depth.
	samples = 8
	// If no operation has run alone for drainEvery, the queue lets the device drain, for at most drainFor.
	drainEvery, drainFor = time.Second, 100 * time.Millisecond
	// period is longer than the bursts that an idle volume saves up.
	period = 200 * time.Millisecond
)

// depth finds how many slots the device serves without a long queue of its own. By Little's law, the load divided by
// the latency is the device's throughput. The depth is that throughput times the allowed latency. It therefore needs no
// model of the device, and follows a limit on operations, on bytes, or one that changes. The queue's mu guards it.
type depth struct {
	slots atomic.Int64 // may be read without the lock
	exact float64

	alone    [3]time.Duration // the usual time without a queue: of small reads, large reads and writes
	drained  time.Time
	draining time.Time // zero: the queue does not drain

	count, load int     // sums since the last change
	lateness    float64 // sum of the times, each divided by the allowed time

	ceiling float64       // the depth for the throughput of the last periods
	began   time.Time     // of this period
	served  time.Duration // in this period: the slots of each operation, times the time for which it may hold them
	late    bool          // in this period, the device has had a long queue
}

func (d *depth) set(slots float64) {
	d.exact = min(max(slots, 1), mostDepth)
	d.slots.Store(int64(d.exact + 0.5))
}

// limit returns the slots that may be in use now.
func (d *depth) limit(now time.Time) int {
	if now.Sub(d.drained) >= drainEvery {
		if d.draining.IsZero() {
			d.draining = now
		}
		if now.Sub(d.draining) < drainFor {
			return 1
		}
		d.noteDrained(now)
	}
	return int(d.slots.Load())
}

func (d *depth) noteDrained(now time.Time) { d.drained, d.draining = now, time.Time{} }

// sustain limits the depth by the throughput of whole periods. Within a burst, any load has a short latency, and the
// next such load would queue in the device.
func (d *depth) sustain(now time.Time, o *operation, mayHold time.Duration) {
	if o.started.Sub(d.began) > 2*period { // a pause says nothing about the device
		d.began, d.served = o.started, 0
	}
	d.served += time.Duration(o.slots()) * mayHold
	if lasted := now.Sub(d.began); lasted >= period {
		if d.late { // otherwise, the node may just have had little to do
			d.ceiling /= 2
		}
		d.ceiling = max(float64(d.served)/float64(lasted)+1, d.ceiling) // one slot is for the log
		d.began, d.served, d.late = now, 0, false
		d.set(min(d.exact, d.ceiling))
	}
}

func (d *depth) note(now time.Time, o *operation, took time.Duration) {
	alone := &d.alone[min(o.slots()-1, 1)]
	if o.write {
		alone = &d.alone[2]
	}
	switch {
	case !o.alone && *alone == 0: // small reads are the best guess so far
		alone = &d.alone[0]
	case *alone == 0:
		*alone = took
	case o.alone && took < *alone:
		*alone = (*alone + took) / 2
	case o.alone: // one pause of the device or the process must not allow a long queue
		*alone += (min(took, allowed(*alone)) - *alone) / samples
	}
	if o.alone {
		d.noteDrained(now)
	}
	d.sustain(now, o, allowed(*alone)+now.Sub(o.started)-took) // it has also waited for a processor
	d.count, d.load, d.lateness = d.count+1, d.load+o.load, d.lateness+float64(took)/float64(allowed(*alone))
	if d.count < samples {
		return
	}
	// The depth falls at once, and grows in steps.
	if fitting := float64(d.load) / d.lateness; d.lateness > samples {
		d.set(min(fitting, d.exact))
		d.late = true
	} else if fitting > d.exact {
		d.set(min(fitting, d.exact*1.25, d.ceiling))
	}
	d.count, d.load, d.lateness = 0, 0, 0
}

func allowed(alone time.Duration) time.Duration { return alone*3/2 + allowedWait }
