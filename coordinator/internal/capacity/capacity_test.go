package capacity

import (
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/internal/movecost"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// newTable returns a balanced cluster with three copies, and a node for each entry of zones. Zones must take turns.
func newTable(zones ...string) *ring.Table {
	t := &ring.Table{Settings: ring.Settings{Replicas: 3, MinInSync: 2}}
	for i, zone := range zones {
		t.Members = append(t.Members, ring.Member{
			Node: ring.NodeID(fmt.Sprint("n", i+1)), Zone: zone, Weight: ring.DefaultWeight, State: ring.MemberUp,
		})
	}
	for i := range 120 {
		var p ring.Partition
		for j := range 3 {
			p.InSync = append(p.InSync, t.Members[(i+j)%len(zones)].Replica())
		}
		p.Primary = p.InSync[0]
		t.Partitions = append(t.Partitions, p)
	}
	return t
}

func withoutZones(nodes int) *ring.Table { return newTable(make([]string, nodes)...) }

// report returns the heartbeat of a node that has a process of its own and 0.15 cores, and serves values of 1 KiB.
func report(used, requests, records, syncs, frames float32) *kringv1.HeartbeatRequest {
	return &kringv1.HeartbeatRequest{Delays: &kringv1.Delays{Millicores: 150, Work: &kringv1.Work{
		UsedCores: 0.15 * used, Requests: requests, RequestBytes: 1024 * requests, Records: records, Syncs: syncs,
		Frames: frames,
	}}}
}

// Reports of three nodes with half reads, at a tenth of their capacity and saturated.
func light() *kringv1.HeartbeatRequest     { return report(0.98, 452, 675, 418, 1103) }
func saturated() *kringv1.HeartbeatRequest { return report(0.99, 4519, 6810, 92, 583) }

func repeat(m *Meter, req *kringv1.HeartbeatRequest, times int) *Meter {
	for range times {
		m = m.With(req)
	}
	return m
}

// inputOf returns a cluster in which all nodes have sent req for a while, after change has seen it.
func inputOf(t *ring.Table, req *kringv1.HeartbeatRequest, change ...func(*kringv1.Work)) *Input {
	in := &Input{Table: t, Reports: map[ring.NodeID]Report{}}
	for i := range t.Members {
		own := proto.CloneOf(req)
		own.Delays.Work.Process = uint64(i + 1)
		for _, f := range change {
			f(own.GetDelays().GetWork())
		}
		in.Reports[t.Members[i].Node] = Report{Meter: repeat(nil, own, maxReports)}
	}
	return in
}

func summaryOf(in *Input) *kringv1.Capacity {
	m := New(in)
	c, _ := m.Summary(m.Now())
	return c
}

func warningsOf(in *Input) []*kringv1.Concern {
	m := New(in)
	_, warnings := m.Summary(m.Now())
	return warnings
}

// The reports are means from clusters under a known part of their capacity.
func TestMeasuredLoads(t *testing.T) {
	for _, c := range []struct {
		name         string
		nodes, truth int
		req          *kringv1.HeartbeatRequest
	}{
		{"idle", 3, 0, report(0.45, 4, 6, 6, 27)},
		{"half reads", 3, 10, light()},
		{"half reads", 3, 30, report(0.99, 1355, 2014, 318, 1254)},
		{"half reads", 3, 60, report(0.99, 2709, 4070, 220, 1262)},
		{"half reads", 3, 100, saturated()},
		{"half reads", 4, 90, report(0.99, 3367, 5089, 98, 862)},
		{"half reads", 6, 60, report(0.99, 1860, 2793, 191, 1257)},
		{"95% reads", 3, 30, report(0.99, 5269, 770, 192, 1647)},
		{"95% reads", 3, 60, report(0.99, 10547, 1636, 111, 1306)},
		{"95% reads", 3, 90, report(1, 15867, 2441, 92, 940)},
	} {
		got := New(inputOf(withoutZones(c.nodes), c.req)).Now().Peak().GetPercent()
		require.InDelta(t, c.truth, got, 15, "%s on %d nodes", c.name, c.nodes)
	}
}

func TestWarningAndAdvice(t *testing.T) {
	require.Empty(t, warningsOf(inputOf(withoutZones(3), light())))

	for name, table := range map[string]*ring.Table{"no zones": withoutZones(3), "zones": newTable("a", "b", "c")} {
		m := New(inputOf(table, saturated()))
		c, warnings := m.Summary(m.Now())
		require.Greater(t, c.GetAfterLoss().GetPercent(), c.GetBusiest().GetPercent(), name)
		require.NotEqual(t, c.GetLostNode(), c.GetAfterLoss().GetNodeId(), name)
		require.Len(t, warnings, 1, name)
		require.False(t, warnings[0].GetDegrades(), "a busy cluster stays healthy")
		require.Contains(t, warnings[0].GetRemedy(), fmt.Sprint("--add ", c.GetNodesToAdd()), name)

		grown := withNewNodes(table.Members, int(c.GetNodesToAdd()))
		require.Zero(t, m.NodesToAdd(grown), name)
		require.Equal(t, 1, m.NodesToAdd(grown[:len(grown)-1]), "%s: one fewer would not do", name)
	}
}

func TestTheWeakestNodeMustCarryALossToo(t *testing.T) {
	for weak := range 4 {
		table := withoutZones(4)
		in, id := inputOf(table, light()), table.Members[weak].Node
		req := light()
		req.Delays.Millicores = 16
		in.Reports[id] = Report{Meter: repeat(nil, req, maxReports)}
		c := summaryOf(in)
		require.EqualValues(t, id, c.GetAfterLoss().GetNodeId())
		require.Greater(t, c.GetAfterLoss().GetPercent(), c.GetBusiest().GetPercent())
	}
}

// In a zone of two, one node must take all the copies of the other.
func TestLossInAZone(t *testing.T) {
	req := report(0.99, 1860, 2793, 191, 1257)
	zoned := summaryOf(inputOf(newTable("a", "b", "c", "a", "b", "c"), req))
	require.Equal(t, []string{"n1", "n4"}, []string{zoned.GetLostNode(), zoned.GetAfterLoss().GetNodeId()})
	free := summaryOf(inputOf(withoutZones(6), req))
	require.Greater(t, zoned.GetAfterLoss().GetPercent(), free.GetAfterLoss().GetPercent()+15)
}

func TestMoreNodesDoNotDivideAHotPartition(t *testing.T) {
	in := inputOf(withoutZones(3), report(0.01, 0, 0, 0, 0))
	in.Reports["n1"] = Report{Meter: repeat(nil, report(1.1, 40000, 0, 0, 400), maxReports)}
	in.PartitionLoads = []float64{40000}
	c := summaryOf(in)
	require.Zero(t, c.GetNodesToAdd())
	require.Contains(t, warningsOf(in)[0].GetRemedy(), "more nodes would not suffice")

	// A survey from before the load says little about its partitions.
	in = inputOf(withoutZones(4), light())
	even := summaryOf(in).GetAfterLoss().GetPercent()
	in.PartitionLoads = []float64{3}
	require.InDelta(t, even, summaryOf(in).GetAfterLoss().GetPercent(), 1)
}

func TestNodesThatShareCores(t *testing.T) {
	req := saturated()
	req.Delays.Millicores = 2000
	onOneMachine := func(idle float32) func(*kringv1.Work) {
		return func(w *kringv1.Work) {
			w.UsedCores, w.CoreSet = 0.4, &kringv1.CoreSet{Id: 7, Cores: 2, IdleCores: idle}
		}
	}
	for name, c := range map[string]struct {
		change func(*kringv1.Work)
		now    int
		shared bool
	}{
		"machines of their own":  {func(w *kringv1.Work) { w.UsedCores = 0.4 }, 20, false},
		"one machine":            {onOneMachine(0.4), 80, true},
		"beside another program": {onOneMachine(0), 100, true},
		"one process":            {func(w *kringv1.Work) { w.UsedCores, w.Process = 1, 1 }, 50, true},
	} {
		m := New(inputOf(withoutZones(4), req, c.change))
		now, then := m.Now().Peak().GetPercent(), m.After(withoutZones(3)).Peak().GetPercent()
		require.InDelta(t, c.now, now, 1, name)
		require.Equal(t, c.shared, then <= now, "%s: %d%% without a node", name, then)
		require.Equal(t, c.shared, m.After(withoutZones(5)).Peak().GetPercent() >= now, name)
	}
}

func TestWritesCannotUseManyCores(t *testing.T) {
	req := report(4/0.15, 100_000, 300_000, 1000, 5000)
	req.Delays.Millicores = 32_000
	require.Greater(t, New(inputOf(withoutZones(3), req)).Now().Peak().GetPercent(), uint32(80))
}

func TestUnknownFigures(t *testing.T) {
	in := inputOf(withoutZones(4), saturated())
	old := &kringv1.HeartbeatRequest{Delays: &kringv1.Delays{CpuPercent: 99, Millicores: 150}}
	disk := &kringv1.Load{BytesOnDisk: 1, DiskFreeBytes: 3}
	in.Reports["n1"] = Report{Meter: repeat(nil, old, maxReports), Load: disk}
	in.Reports["n2"] = Report{Meter: repeat(nil, saturated(), minReports-1)}
	delete(in.Reports, "n3") // it is down
	m := New(in)
	figures := m.Utilizations(m.Now(), nil)
	require.True(t, proto.Equal(&kringv1.Utilization{SpacePercent: new(uint32(25))}, figures["n1"]))
	require.Nil(t, figures["n2"])
	require.Nil(t, figures["n3"])
	require.Nil(t, figures["n4"].SpacePercent)
	require.EqualValues(t, 2, summaryOf(in).GetUnknownNodes())

	c := summaryOf(&Input{Table: withoutZones(4)})
	require.Nil(t, c.GetBusiest())
	require.Nil(t, c.GetAfterLoss())

	nan := float32(math.NaN())
	require.Zero(t, summaryOf(inputOf(withoutZones(3), report(nan, -1, nan, nan, nan))).GetBusiest().GetPercent())
}

func TestMoveShares(t *testing.T) {
	shareOf := func(req *kringv1.HeartbeatRequest, nodesAfter int, id ring.NodeID) float64 {
		m := New(inputOf(withoutZones(4), req))
		return m.Now().MoveShares(m.After(withoutZones(nodesAfter)))(id)
	}
	require.Greater(t, shareOf(light(), 3, "n1"), 0.6)
	require.InDelta(t, movecost.MinShare, shareOf(saturated(), 3, "n1"), 0.01)
	require.InDelta(t, movecost.MinShare, shareOf(saturated(), 5, "n1"), 0.1)
	require.Greater(t, shareOf(saturated(), 5, "n5"), movecost.MinShare, "a new node begins idle")
	require.InDelta(t, movecost.MinShare, shareOf(light(), 3, "n9"), 0.01, "its load is not known")
}

func TestSpace(t *testing.T) {
	in := inputOf(withoutZones(3), light())
	in.MinFreeBytes = 100
	in.Reports["n2"] = Report{Load: &kringv1.Load{BytesOnDisk: 300, DiskFreeBytes: 200}}
	m := New(in)
	require.Equal(t, "75% of its disk space", Describe(summaryOf(in).GetBusiest()))
	require.EqualValues(t, 125, m.Utilizations(m.Now(), map[ring.NodeID]int64{"n2": 200})["n2"].GetSpacePercent())
	in.Reports["n2"] = Report{Load: &kringv1.Load{DiskFull: true}}
	require.Equal(t, "100% of its disk space", Describe(summaryOf(in).GetBusiest()))
}

func TestDiskTimeIsEvidenceOnlyWithAQueue(t *testing.T) {
	for queued, warnings := range map[uint32]int{0: 0, 30: 1} {
		req := light()
		req.Delays.Work.DiskTime, req.Delays.Disk = 0.95, &kringv1.Delays_Disk{QueuedPercent: queued}
		in := inputOf(withoutZones(4), req)
		c := summaryOf(in)
		require.Equal(t, resourceDisk, c.GetAfterLoss().GetResource())
		require.Equal(t, "95% of its disk time", Describe(c.GetBusiest()))
		require.Len(t, warningsOf(in), warnings)
	}
}

func TestWorkThatIsNoLoad(t *testing.T) {
	percentOf := func(meter *Meter) uint32 {
		in := &Input{Table: withoutZones(3), Reports: map[ring.NodeID]Report{"n1": {Meter: meter}}}
		return New(in).Now().Peak().GetPercent()
	}
	imported := repeat(repeat(nil, saturated(), maxReports), report(0.9, 0, 0, 0, 20), recentReports)
	require.Zero(t, percentOf(imported), "an import has ended, and only compactions continue")

	batches := report(0.2, 5000, 0, 0, 10)
	before := repeat(nil, batches, maxReports)
	batches.Delays.Work.UsedCores = 0.15
	require.EqualValues(t, 100, percentOf(repeat(before, batches, maxReports)), "the requests have become costly")
	batches.BackingUp = true
	require.Equal(t, percentOf(before), percentOf(repeat(before, batches, maxReports)), "a backup takes the spare time")
}

func TestRecordsWithoutRequestsAreNoLoad(t *testing.T) {
	withDisk := func(req *kringv1.HeartbeatRequest) Report {
		req.Delays.Work.DiskTime, req.Delays.Disk = 0.8, &kringv1.Delays_Disk{QueuedPercent: 50}
		return Report{Meter: repeat(nil, req, maxReports)}
	}
	for name, c := range map[string]struct {
		others, n2 *kringv1.HeartbeatRequest
		maxPercent uint32
	}{
		"a move without clients":   {report(0.1, 0, 0, 0, 20), report(1, 0, 5000, 50, 100), 0},
		"a node catches up":        {report(0.3, 12, 36, 30, 90), report(1, 12, 5000, 50, 100), 10},
		"the compactions after it": {report(0.3, 12, 36, 30, 90), report(1, 12, 36, 30, 90), 30},
	} {
		in := inputOf(withoutZones(4), c.others)
		in.Reports["n2"] = withDisk(c.n2)
		require.LessOrEqual(t, summaryOf(in).GetAfterLoss().GetPercent(), c.maxPercent, name)
	}

	// The same records are load if the other nodes have the requests for them.
	in := inputOf(withoutZones(4), report(0.3, 2000, 5000, 50, 100))
	in.Reports["n2"] = withDisk(report(1, 0, 5000, 50, 100))
	m := New(in)
	n2 := m.Utilizations(m.Now(), nil)["n2"]
	require.Equal(t, []uint32{100, 80}, []uint32{n2.GetCpuPercent(), n2.GetDiskPercent()})

	// So are the few reads that a slow disk serves.
	cold := report(0.1, 40, 0, 0, 40)
	cold.Delays.Work.CacheMisses = 40
	in.Reports["n2"] = withDisk(cold)
	require.Equal(t, "80% of its disk time", Describe(summaryOf(in).GetBusiest()))
}
