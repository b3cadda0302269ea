package impact

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const beat = 50 * time.Millisecond

// cluster drives a Recorder as a leader does. Its clock is an hour ahead of the leader's.
type cluster struct {
	Recorder
	now        time.Time
	operations []*kringv1.Operation
	gap        plan.ReportGap
	stores     int
	storeErr   error
}

func newCluster() *cluster {
	c := &cluster{now: time.Unix(1e9, 0)}
	c.Observe(nil, c.now) // the slots then end with each second
	return c
}

func (c *cluster) millis() int64 { return c.now.Add(time.Hour).UnixMilli() }

// traffic returns the report of one beat.
func traffic(perSecond, micros, failed uint64) *kringv1.LatencyCounts {
	return &kringv1.LatencyCounts{UpperMicros: []uint64{micros}, Counts: []uint64{perSecond / 20}, Failed: failed}
}

func (c *cluster) run(t *testing.T, d time.Duration, report *kringv1.LatencyCounts) {
	t.Helper()
	for range d / beat {
		c.now = c.now.Add(beat)
		c.Observe(report, c.now)
		if !c.Advance(c.operations, c.gap, c.now, time.UnixMilli(c.millis())) {
			continue
		}
		if err := c.Store(c.now, c.store); err != nil {
			require.ErrorIs(t, err, c.storeErr)
		}
	}
}

func (c *cluster) store(cmd *kringv1.RecordImpactCommand) error {
	if c.storeErr != nil {
		return c.storeErr
	}
	c.stores++
	for _, entry := range cmd.GetEntries() {
		c.operations[entry.GetOperationId()-1].Clients = entry.GetClients()
	}
	return nil
}

func (c *cluster) start(kind kringv1.OperationKind) *kringv1.Operation {
	op := &kringv1.Operation{
		Id: uint64(len(c.operations) + 1), Kind: kind, State: state.OpRunning, StartedUnixMillis: c.millis(),
	}
	c.operations = append(c.operations, op)
	return op
}

func (c *cluster) end(op *kringv1.Operation) {
	op.State, op.EndedUnixMillis = state.OpDone, c.millis()
}

func (c *cluster) periods(op *kringv1.Operation) []*kringv1.ClientPeriod {
	return c.WithFigures(op).GetClients().GetPeriods()
}

func requirePeriod(t *testing.T, p *kringv1.ClientPeriod, perSecond, p99 float64, failed uint64, partial bool) {
	t.Helper()
	require.InEpsilon(t, perSecond, 1000*float64(p.GetRequests())/float64(p.GetMeasuredMillis()), 0.05)
	require.InEpsilon(t, p99, p.GetP99Micros(), 0.125)
	require.Equal(t, failed, p.GetFailed())
	require.Equal(t, partial, p.GetPartial())
}

func TestThreePeriods(t *testing.T) {
	c := newCluster()
	c.run(t, time.Minute, traffic(9000, 900_000, 1)) // too long ago to count
	c.run(t, 10*time.Second, traffic(1000, 2000, 0))
	op := c.start(state.OpRemove)
	requirePeriod(t, c.periods(op)[0], 1000, 2000, 0, false)
	c.run(t, 30*time.Second, traffic(400, 80_000, 1))
	require.Len(t, c.periods(op), 2)
	c.end(op)
	c.run(t, 12*time.Second, traffic(800, 3000, 0))
	c.run(t, time.Minute, traffic(9000, 900_000, 1))

	require.Empty(t, c.accounts)
	c.Reset()
	periods := c.periods(op)
	requirePeriod(t, periods[0], 1000, 2000, 0, false)
	requirePeriod(t, periods[1], 400, 80_000, 600, false)
	requirePeriod(t, periods[2], 800, 3000, 0, false)
	require.Less(t, proto.Size(op.GetClients()), 64)
}

func TestNewLeaderContinues(t *testing.T) {
	c := newCluster()
	c.run(t, 20*time.Second, traffic(1000, 2000, 0))
	op := c.start(state.OpDrain)
	c.run(t, time.Second, traffic(1000, 500_000, 2))
	c.run(t, 10*time.Second, traffic(1000, 2000, 0))
	c.Reset()
	requirePeriod(t, c.periods(op)[1], 1000, 500_000, 40, true)

	c.now = c.now.Add(3 * time.Second)
	c.run(t, time.Second, traffic(20, 2000, 1)) // few members have found the leader
	c.run(t, 10*time.Second, traffic(1000, 2000, 0))
	requirePeriod(t, c.periods(op)[0], 1000, 2000, 0, false)
	requirePeriod(t, c.periods(op)[1], 1000, 500_000, 60, true)

	// No coordinator leads in the time after the operation.
	c.end(op)
	c.Reset()
	c.now = c.now.Add(time.Minute)
	c.run(t, 5*time.Second, traffic(1000, 2000, 0))
	require.True(t, isFinal(op.GetClients()))
	require.Zero(t, c.periods(op)[2].GetMeasuredMillis())
}

func TestWhatWasNotMeasuredStaysUnknown(t *testing.T) {
	c := newCluster()
	old, open := c.start(state.OpDrain), c.start(state.OpDrain)
	c.end(old)
	c.Reset()
	c.now = c.now.Add(time.Minute)
	c.run(t, 10*time.Second, traffic(1000, 2000, 0))
	require.Nil(t, c.WithFigures(old).GetClients())
	require.Zero(t, c.periods(open)[0].GetMeasuredMillis())
	requirePeriod(t, c.periods(open)[1], 1000, 2000, 0, true)
}

func TestSilenceIsNoRateOfZero(t *testing.T) {
	c := newCluster()
	c.run(t, 20*time.Second, traffic(1000, 2000, 0))
	op := c.start(state.OpDrain)
	c.run(t, 5*time.Second, traffic(1000, 2000, 0))
	for range 100 {
		c.now = c.now.Add(100 * time.Millisecond)
		c.Advance(c.operations, c.gap, c.now, time.UnixMilli(c.millis()))
	}
	c.run(t, 5*time.Second, traffic(1000, 2000, 0))
	requirePeriod(t, c.periods(op)[1], 1000, 2000, 0, true)
}

// TestGapOfAGateway has a gateway that stops in the last second of an operation. The leader notices that after the end.
func TestGapOfAGateway(t *testing.T) {
	for _, isTheOnlyOne := range []bool{false, true} {
		c := newCluster()
		c.run(t, 20*time.Second, traffic(1000, 2000, 0))
		op := c.start(state.OpDrain)
		c.run(t, 5*time.Second, traffic(1000, 2000, 0))
		c.end(op)
		c.run(t, time.Second, traffic(1000, 2000, 0))
		require.True(t, op.GetClients().GetPeriods()[1].GetClosed())

		c.gap = plan.ReportGap{From: c.now.Add(-2 * time.Second), To: c.now.Add(4 * time.Second)}
		meanwhile := traffic(1000, 2000, 0)
		if isTheOnlyOne {
			c.gap.AllUntil, meanwhile = c.gap.To, nil
		}
		c.run(t, 4*time.Second, meanwhile)
		c.run(t, 10*time.Second, traffic(1000, 2000, 0))
		for i, partial := range []bool{false, true, true} {
			requirePeriod(t, op.GetClients().GetPeriods()[i], 1000, 2000, 0, partial)
		}
	}
}

func TestJoinsLastUntilTheLastOneEnds(t *testing.T) {
	c := newCluster()
	c.run(t, 20*time.Second, traffic(1000, 2000, 0))
	first, drain := c.start(state.OpJoin), c.start(state.OpDrain)
	c.run(t, time.Second, traffic(1000, 2000, 0))
	second := c.start(state.OpJoin)
	c.run(t, time.Second, traffic(1000, 2000, 0))
	c.end(first)
	c.end(drain)
	c.run(t, 20*time.Second, traffic(1000, 2000, 0))
	c.run(t, time.Second, traffic(1000, 2000, 1))
	c.end(second)
	c.run(t, 20*time.Second, traffic(1000, 2000, 0))
	require.EqualValues(t, 20, c.periods(first)[1].GetFailed())
	require.Zero(t, c.periods(drain)[1].GetFailed())
}

func TestLogStaysSmall(t *testing.T) {
	c := newCluster()
	c.run(t, 20*time.Second, nil)
	op := c.start(state.OpDrain)
	c.run(t, time.Hour, nil)
	require.Equal(t, 1, c.stores, "without clients")

	wide := &kringv1.LatencyCounts{}
	for micros := uint64(1); micros < 1<<40; micros += micros/10 + 1 {
		wide.UpperMicros, wide.Counts = append(wide.UpperMicros, micros), append(wide.Counts, 1000)
	}
	c.run(t, 10*time.Minute, wide)
	require.LessOrEqual(t, c.stores, 12)
	require.Less(t, proto.Size(op.GetClients()), 1500)
}

func TestFiguresStayDueUntilTheyAreStored(t *testing.T) {
	c := newCluster()
	c.storeErr = errors.New("no majority")
	c.run(t, 20*time.Second, traffic(1000, 2000, 0))
	op := c.start(state.OpDrain)
	c.end(op)
	c.run(t, time.Minute, traffic(1000, 2000, 0))
	requirePeriod(t, c.periods(op)[1], 1000, 2000, 0, false)
	c.storeErr = nil
	c.run(t, time.Second, nil)
	require.True(t, isFinal(op.GetClients()))
}
