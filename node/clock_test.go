package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// clockRig is the clusterClock of one node, which compares clocks five times a second. The node's monotonic clock is the
// true time.
type clockRig struct {
	t    *testing.T
	k    clusterClock
	at   replica.Time
	most time.Duration // largest error of the kept time so far
}

// pass lets time pass. walls are the errors of the wall clocks, this node's first. kept are the errors of the nodes'
// kept times; empty: no node has one.
func (r *clockRig) pass(d time.Duration, walls, kept []time.Duration) {
	for end := r.at + replica.Time(d); r.at < end; r.at += replica.Time(200 * time.Millisecond) {
		c := new(kringv1.Clocks)
		c.WallFrom, c.WallTo = r.middle(walls)
		if len(kept) > 0 {
			c.KeptFrom, c.KeptTo = r.middle(kept)
		}
		r.k.adjust(r.at, c)
		r.most = max(r.most, r.off().Abs())
	}
}

// middle returns the two middle clocks, as coordinators do. off must be sorted.
func (r *clockRig) middle(off []time.Duration) (from, to int64) {
	return int64(time.Duration(r.at) + off[(len(off)-1)/2]), int64(time.Duration(r.at) + off[len(off)/2])
}

func (r *clockRig) off() time.Duration { return r.k.unix(r.at) - time.Duration(r.at) }

func startClock(t *testing.T, wall time.Duration) *clockRig {
	r := &clockRig{t: t, at: replica.Time(time.Hour)}
	r.k.offset = wall
	return r
}

const hours = 8 * time.Hour

var right = []time.Duration{0, 0, 0}

func TestNoSingleClockMovesTheTime(t *testing.T) {
	for name, walls := range map[string][]time.Duration{
		"one of three nodes is ahead":             {0, 0, 0, hours},
		"one of three nodes is behind":            {-hours, 0, 0, 0},
		"one of two nodes":                        {0, 0, hours},
		"the only node, and not its coordinator":  {0, hours},
		"the only node's coordinator":             {-hours, 0},
		"two of four clocks, for what it matters": {0, 0, hours, hours},
	} {
		r := startClock(t, 0)
		r.pass(time.Second, right, nil)
		r.pass(time.Hour, walls, nil)
		require.Less(t, r.most, clockTolerance, name)
	}
}

func TestMostClocksAreFollowedOnceTheyStay(t *testing.T) {
	r := startClock(t, 0)
	r.pass(time.Second, right, nil)
	wrong := []time.Duration{hours, hours, hours}
	r.pass(wallClockStepDelay-time.Minute, wrong, nil)
	r.pass(time.Second, right, nil)
	r.pass(wallClockStepDelay-time.Minute, wrong, nil)
	require.Less(t, r.most, clockTolerance, "they were right in between")
	r.pass(2*time.Minute, wrong, nil)
	require.InDelta(t, hours, r.off(), float64(clockTolerance))
}

func TestClockFollowsSmallDifferencesSlowly(t *testing.T) {
	r := startClock(t, 0)
	r.pass(time.Second, right, nil)
	off := clockTolerance * 9 / 10
	r.pass(time.Second, []time.Duration{off, off, off}, nil)
	require.LessOrEqual(t, r.off(), time.Second/clockSlewDivisor+time.Millisecond)
	r.pass(time.Minute, []time.Duration{off, off, off}, nil)
	require.InDelta(t, off, r.off(), float64(time.Millisecond))
}

// TestStartTakesTheTimeOfTheOthers: a node starts with the kept time of the other nodes, whatever its own wall clock
// and all other wall clocks show.
func TestStartTakesTheTimeOfTheOthers(t *testing.T) {
	r := startClock(t, hours)
	r.k.adjust(r.at, &kringv1.Clocks{WallFrom: 1, WallTo: 1, Early: true})
	require.False(t, r.k.synced, "the coordinator has not heard the others yet")
	r.pass(time.Second, []time.Duration{hours, hours, hours}, right)
	require.Less(t, r.off().Abs(), clockTolerance)

	r = startClock(t, hours)
	r.pass(time.Second, []time.Duration{0, 0, hours}, nil)
	require.Less(t, r.off().Abs(), clockTolerance, "no member keeps a time yet: that of most wall clocks")

	r = startClock(t, hours)
	r.pass(time.Second, []time.Duration{0, hours}, nil)
	require.Less(t, r.off().Abs(), clockTolerance, "of two the earlier")

	r = startClock(t, hours)
	r.k.adjust(r.at, nil)
	require.Equal(t, hours, r.off(), "an answer without clocks changes nothing")
}

func TestGuessCorrectsOnlyAWrongClockAtTheStart(t *testing.T) {
	for wall, want := range map[time.Duration]time.Duration{hours: 0, -hours: 0, clockTolerance / 2: clockTolerance / 2} {
		r := startClock(t, wall)
		r.k.adjustCoarsely(r.at, &kringv1.Clocks{WallFrom: int64(r.at), WallTo: int64(r.at), Early: true})
		require.Equal(t, want, r.off())
		require.False(t, r.k.synced, "a guess must not steer other nodes")
		r.pass(time.Second, right, right)
		require.Zero(t, r.k.adjustCoarsely(r.at, &kringv1.Clocks{WallFrom: 1, WallTo: 1}))
	}
}

// TestLateClockRejoinsTheOthers: if only one machine was suspended, its kept time is behind that of the others. It is
// corrected within seconds.
func TestLateClockRejoinsTheOthers(t *testing.T) {
	r := startClock(t, 0)
	r.pass(time.Second, right, right)
	r.k.offset -= hours
	r.pass(nodeClockStepDelay+time.Second, right, right)
	require.Less(t, r.off().Abs(), clockTolerance)
}

// TestLongTripsCompareNoClocks: a node that has just opened its connection, or has waited for a busy coordinator, would
// otherwise let keys expire early.
func TestLongTripsCompareNoClocks(t *testing.T) {
	var near rttFilter
	require.False(t, near.acceptSample(300*time.Millisecond), "the first one opens the connection")
	require.True(t, near.acceptSample(time.Millisecond))
	require.False(t, near.acceptSample(100*time.Millisecond), "a busy coordinator")
	require.True(t, near.acceptSample(2*time.Millisecond))

	far := near
	for n := 1; !far.acceptSample(150 * time.Millisecond); n++ { // the coordinators are elsewhere now
		require.Less(t, n, 20)
	}
	require.True(t, far.acceptSample(150*time.Millisecond))
	require.False(t, far.acceptSample(maxClockSyncRTT+1))
}
