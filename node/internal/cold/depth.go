package cold

import (
	"sync/atomic"
	"time"
)

const (
	// maxDepth bounds the threads and buffers of a disk that shows no limit.
	maxDepth = 128
	// An operation may take half as long again as it does alone, plus allowedQueueDelay. A sync of the log waits as long.
	allowedQueueDelay = 4 * time.Millisecond
	// samplesPerAdjustment is the number of operations behind each change of the depth.
	samplesPerAdjustment = 8
	// If no operation has run alone for drainInterval, the queue lets the device drain, for at most drainTimeout.
	drainInterval, drainTimeout = time.Second, 100 * time.Millisecond
	// throughputPeriod is longer than the bursts that an idle volume saves up.
	throughputPeriod = 200 * time.Millisecond
)

// depthController finds how many slots the device serves without a long queue of its own. By Little's law, the load divided by
// the latency is the device's throughput. The depth is that throughput times the allowed latency. It therefore needs no
// model of the device, and follows a limit on operations, on bytes, or one that changes. The queue's mu guards it.
type depthController struct {
	slots      atomic.Int64 // may be read without the lock
	exactSlots float64

	baseLatency     [3]time.Duration // the usual time without a queue: of small reads, large reads and writes
	schedulingDelay time.Duration    // see Disk.SetSchedulingDelay
	lastDrainedAt   time.Time
	drainStartedAt  time.Time // zero: the queue does not drain

	sampleCount, loadSum int     // sums since the last change
	latencyRatioSum      float64 // sum of the times, each divided by the allowed time

	ceiling         float64 // the depth for the throughput of the last periods
	periodStart     time.Time
	periodSlotTime  time.Duration // the sum of the slots of each operation, times the time for which it may hold them
	periodCongested bool          // in this period, the device has had a long queue
}

func (d *depthController) set(slots float64) {
	d.exactSlots = min(max(slots, 1), maxDepth)
	d.slots.Store(int64(d.exactSlots + 0.5))
}

// limit returns the slots that may be in use now.
func (d *depthController) limit(now time.Time) int {
	if now.Sub(d.lastDrainedAt) >= drainInterval {
		if d.drainStartedAt.IsZero() {
			d.drainStartedAt = now
		}
		if now.Sub(d.drainStartedAt) < drainTimeout {
			return 1
		}
		d.markDrained(now)
	}
	return int(d.slots.Load())
}

func (d *depthController) markDrained(now time.Time) {
	d.lastDrainedAt, d.drainStartedAt = now, time.Time{}
}

// updateCeiling limits the depth by the throughput of whole periods. Within a burst, any load has a short latency, and the
// next such load would queue in the device.
func (d *depthController) updateCeiling(now time.Time, o *operation, mayHold time.Duration) {
	if o.startedAt.Sub(d.periodStart) > 2*throughputPeriod { // a pause says nothing about the device
		d.periodStart, d.periodSlotTime = o.startedAt, 0
	}
	d.periodSlotTime += time.Duration(o.slots()) * mayHold
	if lasted := now.Sub(d.periodStart); lasted >= throughputPeriod {
		if d.periodCongested { // otherwise, the node may just have had little to do
			d.ceiling /= 2
		}
		d.ceiling = max(float64(d.periodSlotTime)/float64(lasted)+1, d.ceiling) // one slot is for the log
		d.periodStart, d.periodSlotTime, d.periodCongested = now, 0, false
		d.set(min(d.exactSlots, d.ceiling))
	}
}

func (d *depthController) observeLatency(now time.Time, o *operation, took time.Duration) {
	alone := &d.baseLatency[min(o.slots()-1, 1)]
	if o.write {
		alone = &d.baseLatency[2]
	}
	switch {
	case !o.uncontended && *alone == 0: // small reads are the best guess so far
		alone = &d.baseLatency[0]
	case *alone == 0:
		*alone = took
	case o.uncontended && took < *alone:
		*alone = (*alone + took) / 2
	case o.uncontended: // one pause of the device or the process must not allow a long queue
		*alone += (min(took, d.allowedLatency(*alone)) - *alone) / samplesPerAdjustment
	}
	if o.uncontended {
		d.markDrained(now)
	}
	d.updateCeiling(now, o, d.allowedLatency(*alone)+now.Sub(o.startedAt)-took) // it has also waited for a processor
	d.sampleCount++
	d.loadSum += o.slotsInUseAtStart
	d.latencyRatioSum += float64(took) / float64(d.allowedLatency(*alone))
	if d.sampleCount < samplesPerAdjustment {
		return
	}
	// The depth falls at once, and grows in steps.
	if fitting := float64(d.loadSum) / d.latencyRatioSum; d.latencyRatioSum > samplesPerAdjustment {
		d.set(min(fitting, d.exactSlots))
		d.periodCongested = true
	} else if fitting > d.exactSlots {
		d.set(min(fitting, d.exactSlots*1.25, d.ceiling))
	}
	d.sampleCount, d.loadSum, d.latencyRatioSum = 0, 0, 0
}

// allowedLatency returns the longest time of an operation that shows no queue in the device. An operation that ends
// while a CPU quota has stopped the process returns only after that stop, which lasts twice the mean delay.
func (d *depthController) allowedLatency(alone time.Duration) time.Duration {
	return alone*3/2 + allowedQueueDelay + 2*d.schedulingDelay
}
