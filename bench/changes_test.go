package bench

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/proto/kverr"
)

// scriptedCluster is a target with a history that is fixed in advance. Its times are seconds since began.
type scriptedCluster struct {
	*Memory
	began      time.Time
	clockAhead time.Duration
	script     []scriptedOperation
	diesAt     float64 // n2 dies then; 0: never
	membersAt  func(now float64) []memberState
	refusal    error // of operations
}

type scriptedOperation struct {
	kind, node string
	begin, end float64
}

// A failover is decided detectionSeconds after the death, and requests wait for stallSeconds.
const detectionSeconds, stallSeconds = 1.1, 2.2

func (c *scriptedCluster) now() float64 { return time.Since(c.began).Seconds() }

func (c *scriptedCluster) clock(at float64) time.Time {
	return c.began.Add(c.clockAhead + time.Duration(at*float64(time.Second)))
}

// Put takes 1 ms, and 20 ms during an operation. Beside a dead node, every tenth key waits and then fails.
func (c *scriptedCluster) Put(_ context.Context, key, _ []byte) (uint64, error) {
	now, took := c.now(), time.Millisecond
	for _, op := range c.script {
		if op.begin <= now && now < op.end {
			took = 20 * time.Millisecond
		}
	}
	if c.diesAt > 0 && c.diesAt <= now && now < c.diesAt+stallSeconds && key[len(key)-1] == '0' {
		<-time.After(time.Duration((c.diesAt + stallSeconds - now) * float64(time.Second)))
		return 0, kverr.New(kverr.Unavailable, "")
	}
	<-time.After(took)
	return 1, nil
}

func (c *scriptedCluster) Events(_ context.Context, after uint64) (ClusterEvents, error) {
	id := func(at float64) uint64 { return uint64(1e6 * (at + 100)) }
	answer := ClusterEvents{Newest: id(c.now())}
	add := func(at float64, kind string) {
		if after < id(at) && at <= c.now() {
			answer.Events = append(answer.Events, ClusterEvent{Time: c.clock(at), Type: kind, Node: "n2", Text: kind})
		}
	}
	for _, op := range c.script {
		add(op.begin, "operation")
		add(op.end, "operation")
	}
	if c.diesAt > 0 {
		add(c.diesAt+detectionSeconds, "failover")
	}
	return answer, nil
}

func (c *scriptedCluster) movesLeft(context.Context) (int, error) { return 0, nil }

func (c *scriptedCluster) operations(context.Context) (all []clusterOperation, _ error) {
	for i, op := range c.script {
		one := clusterOperation{
			ID: uint64(i), Kind: op.kind, Node: op.node, State: "running", Started: c.clock(op.begin),
		}
		if op.end <= c.now() {
			one.State, one.Ended = "done", c.clock(op.end)
		}
		if op.begin <= c.now() {
			all = append(all, one)
		}
	}
	return all, c.refusal
}

func (c *scriptedCluster) members(context.Context) ([]memberState, error) {
	if c.membersAt != nil {
		return c.membersAt(c.now()), nil
	}
	n2 := memberState{role: roleNode, id: "n2"}
	if c.diesAt > 0 && c.now() > c.diesAt {
		n2.silence = time.Duration((c.now() - c.diesAt) * float64(time.Second))
		n2.down = c.now() >= c.diesAt+detectionSeconds
	}
	return []memberState{n2}, nil
}

func (c *scriptedCluster) run(t *testing.T, seconds int) (r *Result) {
	synctest.Test(t, func(t *testing.T) {
		c.Memory, c.began = NewMemory(), time.Now()
		r = runMix(t.Context(), t, Config{
			Target: c, Events: c, Workload: mixOf(t, "put", 10, 16), Pace: Pace{Rate: 100, Workers: 64},
			Duration: time.Duration(seconds) * time.Second,
		})
	})
	return r
}

func bordersOf(p *Period) []float64 {
	if p == nil {
		return nil
	}
	return []float64{p.From, p.To}
}

func TestRunReportsEachChange(t *testing.T) {
	for _, ahead := range []time.Duration{0, time.Hour, -time.Hour} {
		c := &scriptedCluster{clockAhead: ahead, diesAt: 12.4, script: []scriptedOperation{
			{"drain", "n9", -20, -10}, {"join", "n4", 3.4, 6.1}, {"join", "n5", 3.6, 7.4}, {"remove", "n1", 18.4, 99},
		}}
		r := c.run(t, 21)
		require.Len(t, r.Changes, 3, "clock %v ahead", ahead)
		join, failover, removal := r.Changes[0], r.Changes[1], r.Changes[2]

		require.Equal(t, []string{"n4", "n5"}, join.Nodes)
		require.InDelta(t, 4, join.Duration, 0.3)
		require.Equal(t, [][]float64{{0, 3}, {3, 8}, {8, 12}},
			[][]float64{bordersOf(join.Before), bordersOf(join.During), bordersOf(join.After)})
		require.InEpsilon(t, 100, join.During.PerSecond, 0.01)
		require.InEpsilon(t, 1_000, join.Before.P99, 0.02)
		require.InEpsilon(t, 20_000, join.During.P50, 0.02)
		require.InEpsilon(t, 1_000, join.After.P99, 0.02)

		require.Equal(t, "failover of n2, 2.2 s", failover.String(), "from the death to the last delayed answer")
		require.NotZero(t, r.Failed)
		require.Equal(t, r.Failed, failover.During.Failed)
		require.Equal(t, []float64{15, 18}, bordersOf(failover.After))

		require.Equal(t, "running", removal.State)
		require.Nil(t, removal.After)

		var text bytes.Buffer
		NewPrinter(&text).Figures(r)
		require.Regexp(t, `join of n4, n5, \d.\d s +before +0 to 3 +100 +1.0 ms +1.0 ms +0\n +during`, text.String())
		require.Regexp(t, `(?s)removal of n1, not done after .*after +not measured`, text.String())
	}
}

func TestChangeThatBeganBeforeTheRunHasNoTimeBefore(t *testing.T) {
	r := (&scriptedCluster{script: []scriptedOperation{{"join", "n4", -5, 1.5}}}).run(t, 4)
	require.Len(t, r.Changes, 1)
	require.Equal(t, "join of n4, 6.5 s", r.Changes[0].String())
	require.Nil(t, r.Changes[0].Before)
	require.InDeltaSlice(t, []float64{2, 4}, bordersOf(r.Changes[0].After), 0.1)
}

func TestRunSaysOnceThatItMayNotReadOperations(t *testing.T) {
	c := &scriptedCluster{refusal: kverr.New(kverr.Forbidden, ""), script: []scriptedOperation{{"join", "n4", 1, 2}}}
	r := c.run(t, 3)
	require.Empty(t, r.Changes)
	require.Len(t, r.Notes, 1)
	require.Contains(t, r.Notes[0], "may not read operations")
}

func TestOperationThatWaitsHidesNoLaterOne(t *testing.T) {
	for _, waiting := range []scriptedOperation{
		{"join", "n4", -30, 99}, {"join", "n4", 2.5, 99}, {"join", "n4", -2, 11},
	} {
		r := (&scriptedCluster{script: []scriptedOperation{waiting, {"join", "n5", 4.4, 5.5}}}).run(t, 12)
		require.Len(t, r.Changes, 2)
		require.Equal(t, "join of n5, 1.1 s", r.Changes[1].String())
		require.NotNil(t, r.Changes[1].Before)
		require.NotNil(t, r.Changes[1].After)
	}
}

func TestJoinsThatBeginTogetherLastUntilTheLastOneEnds(t *testing.T) {
	r := (&scriptedCluster{script: []scriptedOperation{{"join", "n4", 2.5, 20.5}, {"join", "n5", 3, 6}}}).run(t, 24)
	require.Len(t, r.Changes, 1)
	require.Equal(t, "join of n4, n5, 18.0 s", r.Changes[0].String())
	require.InEpsilon(t, 1_000, r.Changes[0].After.P99, 0.02)
}

func TestRunReportsTheChangesOfMembers(t *testing.T) {
	// Each history has the states of a member from 0, 3, 6 and 9 s on.
	up, down := memberState{incarnation: 1}, memberState{incarnation: 1, down: true}
	stopping, restarted := memberState{incarnation: 1, stopping: true}, memberState{incarnation: 2}
	for _, test := range []struct {
		history [4]memberState
		want    []string
	}{
		{[4]memberState{up, up, {}, up}, nil}, // a new leader does not know the start at first
		{[4]memberState{down, down, down, down}, nil},
		{[4]memberState{up, down, down, down}, []string{"failure 3"}},
		{[4]memberState{up, down, up, up}, []string{"failure 3", "return 6"}},
		{[4]memberState{up, stopping, down, down}, []string{"stop 6"}},
		{[4]memberState{up, restarted, restarted, {incarnation: 3}}, []string{"restart 3", "restart 9"}},
		{[4]memberState{up, stopping, {incarnation: 2, catchingUp: true}, restarted}, []string{"restart 9"}},
		{[4]memberState{up, down, restarted, restarted}, []string{"restart 6"}},
		{[4]memberState{up, up, {incarnation: 1, sidelined: true}, up}, []string{"sideline 6"}},
	} {
		c := &scriptedCluster{membersAt: func(now float64) []memberState {
			m := test.history[min(3, int(now/3))]
			m.role, m.id, m.silence = roleNode, "n3", 100*time.Millisecond
			return []memberState{m}
		}}
		var got []string
		for _, change := range c.run(t, 12).Changes {
			require.Equal(t, []string{"n3"}, change.Nodes)
			require.Equal(t, stateDone, change.State)
			require.NotNil(t, change.During)
			got = append(got, fmt.Sprint(change.Kind, " ", int(change.At+change.Duration)))
		}
		require.Equal(t, test.want, got)
	}
}
