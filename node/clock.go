package node

import (
	"context"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/wallclock"
	"github.com/kringdb/kring/node/internal/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// clusterClock keeps the time by which keys expire (the cluster time): the node's own monotonic clock plus an offset.
// An expiry cannot be undone, so the offset does not follow any single wall clock, not even this node's own. It
// follows the median of all members' clocks, which the coordinators send in their answers to heartbeats. Without such
// answers, the cluster time continues at the rate of the monotonic clock.
type clusterClock struct {
	offset     time.Duration // Unix time minus the node's monotonic clock
	synced     bool          // a coordinator has sent an exact time since this start; before that, see adjustCoarsely
	lastSyncAt replica.Time  // time of the newest comparison

	nodeDeviation clockDeviation // difference from the median of the nodes' cluster times
	wallDeviation clockDeviation // difference from the median of the wall clocks
}

// clockDeviation is a lasting difference of the cluster time from another time.
type clockDeviation struct {
	offset time.Duration // 0: there is none
	since  replica.Time
}

const (
	// clockTolerance is how far apart two times may be and still count as equal. Such a difference is corrected gradually:
	// the cluster time runs faster or slower, by at most one part in clockSlewDivisor.
	clockTolerance   = time.Second
	clockSlewDivisor = 20
	// wallClockStepDelay is how long the median of the wall clocks must show another time before the node adopts it. Clocks
	// are often wrong for a moment: after a suspend, or if a time server sends a wrong time.
	wallClockStepDelay = 5 * time.Minute
	// nodeClockStepDelay is the same for the median of the nodes' cluster times. It is short, because each node has
	// already waited.
	nodeClockStepDelay = 3 * time.Second
	// maxClockSyncRTT is the longest round trip of a heartbeat whose answer is used to compare clocks.
	maxClockSyncRTT = 500 * time.Millisecond
)

func (cc *clusterClock) unix(at replica.Time) time.Duration { return time.Duration(at) + cc.offset }

func (cc *clusterClock) millis(at replica.Time) uint64 {
	return uint64(max(cc.unix(at).Milliseconds(), 0))
}

// adjust compares the cluster time with the members' clocks and corrects it. stepped is how far the kept time jumped;
// 0: by no more than clockTolerance.
func (cc *clusterClock) adjust(at replica.Time, c *kringv1.Clocks) (stepped time.Duration) {
	if c == nil || c.GetEarly() {
		return 0
	}
	passed := time.Duration(at - cc.lastSyncAt)
	cc.lastSyncAt = at
	if !cc.synced {
		cc.synced = true
		return cc.step(cc.initialOffset(at, c))
	}
	if c.GetKeptFrom() != 0 {
		if off := offsetToRange(cc.unix(at), c.GetKeptFrom(), c.GetKeptTo()); cc.nodeDeviation.hasPersisted(off, at, nodeClockStepDelay) {
			return cc.step(off)
		}
	}
	off := offsetToRange(cc.unix(at), c.GetWallFrom(), c.GetWallTo())
	if cc.wallDeviation.hasPersisted(off, at, wallClockStepDelay) {
		return cc.step(off)
	}
	if off.Abs() <= clockTolerance {
		cc.offset += min(max(off, -passed/clockSlewDivisor), passed/clockSlewDivisor)
	}
	return 0
}

// adjustCoarsely corrects a wall clock that is far off, until the node has an exact time. A slow or early answer suffices for that.
func (cc *clusterClock) adjustCoarsely(at replica.Time, c *kringv1.Clocks) (stepped time.Duration) {
	if cc.synced || c == nil {
		return 0
	}
	if by := cc.initialOffset(at, c); by.Abs() > clockTolerance {
		return cc.step(by)
	}
	return 0
}

// initialOffset returns the offset to the nodes' cluster time, or to the time of the wall clocks if no node has a
// cluster time yet. If the two middle clocks disagree, it takes the earlier one. Keys then expire late, which can be
// corrected.
func (cc *clusterClock) initialOffset(at replica.Time, c *kringv1.Clocks) time.Duration {
	from, to := c.GetWallFrom(), c.GetWallTo()
	if c.GetKeptFrom() != 0 {
		from, to = c.GetKeptFrom(), c.GetKeptTo()
	}
	if to-from > int64(clockTolerance) {
		to = from
	}
	return offsetToRange(cc.unix(at), from, to)
}

func (cc *clusterClock) step(by time.Duration) time.Duration {
	cc.offset += by
	cc.nodeDeviation, cc.wallDeviation = clockDeviation{}, clockDeviation{}
	if by.Abs() <= clockTolerance {
		return 0
	}
	return by
}

// offsetToRange returns how far at must move to lie between from and to.
func offsetToRange(at time.Duration, from, to int64) time.Duration {
	return min(max(at, time.Duration(from)), time.Duration(to)) - at
}

// hasPersisted records a difference, and reports whether it has stayed about the same for at least long.
func (d *clockDeviation) hasPersisted(by time.Duration, at replica.Time, long time.Duration) bool {
	switch {
	case by.Abs() <= clockTolerance:
		*d = clockDeviation{}
		return false
	case d.offset == 0 || (by-d.offset).Abs() > clockTolerance:
		*d = clockDeviation{offset: by, since: at}
	}
	return time.Duration(at-d.since) >= long
}

// clusterUnixNanos returns the cluster time in Unix nanoseconds; 0: no coordinator has sent the time yet.
func (e *engine) clusterUnixNanos() int64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.clock.synced {
		return 0
	}
	return int64(e.clock.unix(e.now()))
}

// nowMillis returns the cluster time in Unix milliseconds.
func (e *engine) nowMillis() uint64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.clock.millis(e.now())
}

// clockSkew returns how far the wall clock is ahead of the cluster time.
func (e *engine) clockSkew() time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	return time.Duration(wallclock.UnixNano(time.Now())) - e.clock.unix(e.now())
}

// syncClock corrects the cluster time with the members' clocks from the answer to a heartbeat. It also logs, once for
// each change, how far this machine's wall clock is from the cluster time.
func (n *Node) syncClock(sent, answered replica.Time, c *kringv1.Clocks) {
	trip := answered - sent
	e := n.engine
	e.mu.Lock()
	stepped := e.clock.adjustCoarsely(sent+trip/2, c)
	if n.rttFilter.acceptSample(time.Duration(trip)) {
		stepped += e.clock.adjust(sent+trip/2, c)
	}
	e.mu.Unlock()
	if stepped != 0 {
		n.log.Warn("the time by which keys expire was set to that of the other members", "by", stepped.Round(time.Millisecond))
	}
	skew := e.clockSkew()
	switch {
	case (skew - n.lastLoggedSkew).Abs() <= clockTolerance:
		return
	case skew.Abs() > clockTolerance:
		n.log.Warn("this machine's wall clock is wrong, or the other members' clocks are; keys expire by the time that the members keep "+
			"together: synchronise the clocks", "ahead", skew.Round(time.Millisecond))
	default:
		n.log.Info("this machine's wall clock agrees with the other members' clocks again")
		skew = 0
	}
	n.lastLoggedSkew = skew
}

// rttFilter decides whether the answer to a heartbeat gives an exact time. The coordinator has read the clocks at
// an unknown moment of the round trip, so a long one gives a wrong time. The first one also opens the connection, and is
// never used.
type rttFilter struct {
	baselineRTT time.Duration // about the shortest recent round trip; 0: there was none
}

// rttSlack is how much longer than usual a round trip may be, besides twice the usual time.
const rttSlack = 20 * time.Millisecond

func (f *rttFilter) acceptSample(trip time.Duration) bool {
	first := f.baselineRTT == 0
	ok := !first && trip <= 2*f.baselineRTT+rttSlack && trip <= maxClockSyncRTT
	if first || trip < f.baselineRTT {
		f.baselineRTT = max(trip, 1)
	} else if !ok {
		f.baselineRTT += f.baselineRTT/4 + time.Millisecond // the way to the coordinators may have become longer
	}
	return ok
}

const (
	clockSyncTimeout  = 2 * time.Second // after that, a guess suffices
	clockSyncInterval = 50 * time.Millisecond
)

// fetchClusterTime gets the time from the coordinators before this node serves requests. Otherwise keys would expire by its own
// wall clock, which may be wrong. It returns false if the coordinators have accepted no heartbeat for some time.
func (n *Node) fetchClusterTime(ctx context.Context) bool {
	n.statsSampler.update(time.Now()) // its loop does not run yet
	began := time.Now()
	for last := (lastHeartbeat{at: began}); time.Since(began) < clockSyncTimeout+registerRetryDelay; {
		n.sendHeartbeat(ctx, n.buildHeartbeat(&last))
		guessed := n.lastHeartbeatResponse.Load() != nil && time.Since(began) >= clockSyncTimeout
		if guessed || n.engine.clusterUnixNanos() != 0 || !backoff.Sleep(ctx, clockSyncInterval) {
			return true
		}
	}
	n.log.Warn("no coordinator accepts a heartbeat in time; this node needs the cluster's clock before it serves")
	return false
}
