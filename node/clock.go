package node

import (
	"context"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/wallclock"
	"github.com/kringdb/kring/node/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// keptClock keeps the time by which keys expire (the kept time): the node's own monotonic clock plus an offset. An
// expiry cannot be undone, so the offset does not follow any single wall clock, not even this node's own. It follows
// the median of all members' clocks, which the coordinators send in their answers to heartbeats. Without such answers,
// the kept time continues at the rate of the monotonic clock.
type keptClock struct {
	offset time.Duration // Unix time minus the node's monotonic clock
	told   bool          // a coordinator has sent an exact time since this start; before that, see guess
	at     replica.Time  // time of the newest comparison

	kept departure // from the median of the nodes' kept times
	wall departure // from the median of the wall clocks
}

// departure is a lasting difference of the kept time from another time.
type departure struct {
	by    time.Duration // 0: there is none
	since replica.Time
}

const (
	// clockNear is how far apart two times may be and still count as equal. Such a difference is corrected gradually:
	// the kept time runs faster or slower, by at most one part in clockRate.
	clockNear = time.Second
	clockRate = 20
	// followWalls is how long the median of the wall clocks must show another time before the node adopts it. Clocks
	// are often wrong for a moment: after a suspend, or if a time server sends a wrong time.
	followWalls = 5 * time.Minute
	// followNodes is the same for the median of the nodes' kept times. It is short, because each node has already
	// waited.
	followNodes = 3 * time.Second
	// clockTrip is the longest round trip of a heartbeat whose answer is used to compare clocks.
	clockTrip = 500 * time.Millisecond
)

func (k *keptClock) unix(at replica.Time) time.Duration { return time.Duration(at) + k.offset }

func (k *keptClock) millis(at replica.Time) uint64 { return uint64(max(k.unix(at).Milliseconds(), 0)) }

// learn compares the kept time with the members' clocks and corrects it. wall is this node's wall clock in Unix time.
// It is used alone if c is nil, because coordinators of an earlier version send no clocks. stepped is how far the kept
// time jumped; 0: by no more than clockNear.
func (k *keptClock) learn(at replica.Time, wall time.Duration, c *kringv1.Clocks) (stepped time.Duration) {
	if c == nil {
		c = &kringv1.Clocks{WallFrom: int64(wall), WallTo: int64(wall)}
	}
	if c.GetEarly() {
		return 0
	}
	passed := time.Duration(at - k.at)
	k.at = at
	if !k.told {
		k.told = true
		return k.step(k.firstStep(at, c))
	}
	if c.GetKeptFrom() != 0 {
		if off := outside(k.unix(at), c.GetKeptFrom(), c.GetKeptTo()); k.kept.lasts(off, at, followNodes) {
			return k.step(off)
		}
	}
	off := outside(k.unix(at), c.GetWallFrom(), c.GetWallTo())
	if k.wall.lasts(off, at, followWalls) {
		return k.step(off)
	}
	if off.Abs() <= clockNear {
		k.offset += min(max(off, -passed/clockRate), passed/clockRate)
	}
	return 0
}

// guess corrects a wall clock that is far off, until the node has an exact time. A slow or early answer suffices for that.
func (k *keptClock) guess(at replica.Time, c *kringv1.Clocks) (stepped time.Duration) {
	if k.told || c == nil {
		return 0
	}
	if by := k.firstStep(at, c); by.Abs() > clockNear {
		return k.step(by)
	}
	return 0
}

// firstStep returns the way to the nodes' kept time, or to the time of the wall clocks if no node has a kept time yet. If the two middle
// clocks disagree, it takes the earlier one. Keys then expire late, which can be corrected.
func (k *keptClock) firstStep(at replica.Time, c *kringv1.Clocks) time.Duration {
	from, to := c.GetWallFrom(), c.GetWallTo()
	if c.GetKeptFrom() != 0 {
		from, to = c.GetKeptFrom(), c.GetKeptTo()
	}
	if to-from > int64(clockNear) {
		to = from
	}
	return outside(k.unix(at), from, to)
}

func (k *keptClock) step(by time.Duration) time.Duration {
	k.offset += by
	k.kept, k.wall = departure{}, departure{}
	if by.Abs() <= clockNear {
		return 0
	}
	return by
}

// outside returns how far at must move to lie between from and to.
func outside(at time.Duration, from, to int64) time.Duration {
	return min(max(at, time.Duration(from)), time.Duration(to)) - at
}

// lasts records a difference, and reports whether it has stayed about the same for at least long.
func (d *departure) lasts(by time.Duration, at replica.Time, long time.Duration) bool {
	switch {
	case by.Abs() <= clockNear:
		*d = departure{}
		return false
	case d.by == 0 || (by-d.by).Abs() > clockNear:
		*d = departure{by: by, since: at}
	}
	return time.Duration(at-d.since) >= long
}

// keptUnixNanos returns the kept time in Unix nanoseconds; 0: no coordinator has sent the time yet.
func (e *engine) keptUnixNanos() int64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.clock.told {
		return 0
	}
	return int64(e.clock.unix(e.now()))
}

// skew returns how far the wall clock is ahead of the kept time.
func (e *engine) skew() time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	return time.Duration(wallclock.UnixNano(time.Now())) - e.clock.unix(e.now())
}

// compareClocks corrects the kept time with the members' clocks from the answer to a heartbeat. It also logs, once for
// each change, how far this machine's wall clock is from the kept time.
func (n *Node) compareClocks(sent, answered replica.Time, c *kringv1.Clocks) {
	trip := answered - sent
	e := n.engine
	e.mu.Lock()
	stepped := e.clock.guess(sent+trip/2, c)
	if n.trips.usable(time.Duration(trip)) {
		stepped += e.clock.learn(sent+trip/2, time.Duration(wallclock.UnixNano(time.Now())), c)
	}
	e.mu.Unlock()
	if stepped != 0 {
		n.log.Warn("the time by which keys expire was set to that of the other members", "by", stepped.Round(time.Millisecond))
	}
	skew := e.skew()
	switch {
	case (skew - n.toldSkew).Abs() <= clockNear:
		return
	case skew.Abs() > clockNear:
		n.log.Warn("this machine's wall clock is wrong, or the other members' clocks are; keys expire by the time that the members keep "+
			"together: synchronise the clocks", "ahead", skew.Round(time.Millisecond))
	default:
		n.log.Info("this machine's wall clock agrees with the other members' clocks again")
		skew = 0
	}
	n.toldSkew = skew
}

// trips decides whether the answer to a heartbeat gives an exact time. The coordinator has read the clocks at
// an unknown moment of the round trip, so a long one gives a wrong time. The first one also opens the connection, and is
// never used.
type trips struct {
	usual time.Duration // about the shortest recent round trip; 0: there was none
}

// tripSlack is how much longer than usual a round trip may be, besides twice the usual time.
const tripSlack = 20 * time.Millisecond

func (t *trips) usable(trip time.Duration) bool {
	first := t.usual == 0
	ok := !first && trip <= 2*t.usual+tripSlack && trip <= clockTrip
	if first || trip < t.usual {
		t.usual = max(trip, 1)
	} else if !ok {
		t.usual += t.usual/4 + time.Millisecond // the way to the coordinators may have become longer
	}
	return ok
}

const (
	askTimeFor   = 2 * time.Second // after that, a guess suffices
	askTimeEvery = 50 * time.Millisecond
)

// askTime gets the time from the coordinators before this node serves requests. Otherwise keys would expire by its own
// wall clock, which may be wrong. It returns false if the coordinators have accepted no heartbeat for some time.
func (n *Node) askTime(ctx context.Context) bool {
	n.upkeep.update(time.Now()) // its loop does not run yet
	began := time.Now()
	for last := (lastHeartbeat{at: began}); time.Since(began) < askTimeFor+registerAgain; {
		n.heartbeat(ctx, n.nextHeartbeat(&last))
		guessed := n.heard.Load() != nil && time.Since(began) >= askTimeFor
		if guessed || n.engine.keptUnixNanos() != 0 || !backoff.Pause(ctx, askTimeEvery) {
			return true
		}
	}
	n.log.Warn("no coordinator accepts a heartbeat in time; this node needs the cluster's clock before it serves")
	return false
}
