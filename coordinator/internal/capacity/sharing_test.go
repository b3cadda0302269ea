package capacity

import (
	"testing"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func TestNodesThatShareAQuota(t *testing.T) {
	inGroups := func(quotas func(process uint64) []*kringv1.CoreSet_Quota) *Input {
		return inputOf(withoutZones(4), saturated(), func(w *kringv1.Work) {
			w.UsedCores = 0.03
			w.CoreSet = &kringv1.CoreSet{Id: 7, Cores: 8, IdleCores: 7, Quotas: quotas(w.GetProcess())}
		})
	}
	for name, c := range map[string]struct {
		quotas              func(process uint64) []*kringv1.CoreSet_Quota
		percent, sharedWith uint32
	}{
		"a group each": {func(p uint64) []*kringv1.CoreSet_Quota {
			return []*kringv1.CoreSet_Quota{{Id: p, Cores: 0.15}}
		}, 20, 0},
		"one group": {func(uint64) []*kringv1.CoreSet_Quota {
			return []*kringv1.CoreSet_Quota{{Id: 9, Cores: 0.15}}
		}, 80, 3},
		"a group each, and one above each pair": {func(p uint64) []*kringv1.CoreSet_Quota {
			return []*kringv1.CoreSet_Quota{{Id: p, Cores: 0.15}, {Id: 10 + p%2, Cores: 0.2}}
		}, 30, 1},
	} {
		b := summaryOf(inGroups(c.quotas)).GetBusiest()
		require.Equal(t, []uint32{c.percent, c.sharedWith}, []uint32{b.GetPercent(), b.GetSharedWith()}, name)
	}
}

func TestALossFreesNothing(t *testing.T) {
	c := summaryOf(inputOf(withoutZones(3), saturated(), func(w *kringv1.Work) { w.UsedCores, w.Process = 0.06, 1 }))
	require.EqualValues(t, 40, c.GetBusiest().GetPercent())
	require.EqualValues(t, 40, c.GetAfterLoss().GetPercent())
}

func TestWaitingForAProcessor(t *testing.T) {
	for name, c := range map[string]struct {
		quota, used, idle, waiting float32
		group                      uint64
		min, max                   uint32
	}{
		"55 busy programs":               {quota: 2, used: 0.01, waiting: 1.5, min: 90, max: 100},
		"likewise, with a quota":         {quota: 0.15, used: 0.01, waiting: 1.5, min: 90, max: 100},
		"busy programs that yield":       {quota: 2, used: 0.01, waiting: 0.02, max: 5},
		"throttled by its own quota":     {quota: 0.15, used: 0.15, waiting: 1.5, max: 5},
		"throttled by a shared quota":    {quota: 0.15, used: 0.05, waiting: 1.5, group: 9, max: 5},
		"throttled in bursts":            {quota: 0.15, used: 0.05, idle: 0.5, waiting: 1.5, max: 5},
		"waiting only for other members": {quota: 2, used: 0.66, waiting: 1.5, max: 5},
	} {
		req := report(0, 4, 6, 6, 27)
		req.Delays.Millicores = uint32(1000 * c.quota)
		in := inputOf(withoutZones(3), req, func(w *kringv1.Work) {
			w.UsedCores, w.CoreSet = c.used, &kringv1.CoreSet{
				Id: 7, Cores: 2, IdleCores: c.idle, WaitingThreads: c.waiting,
				Quotas: []*kringv1.CoreSet_Quota{{Id: c.group, Cores: c.quota}},
			}
		})
		m, summary := New(in), summaryOf(in)
		figure := m.Utilizations(m.Now(), nil)["n1"].GetCpuPercent()
		require.GreaterOrEqual(t, figure, c.min, name)
		require.LessOrEqual(t, figure, c.max, name)
		require.Equal(t, figure, summary.GetBusiest().GetPercent(), name)
		require.GreaterOrEqual(t, summary.GetAfterLoss().GetPercent(), figure, name)
		require.True(t, c.min == 0 || summary.GetBusiest().GetWaiting(), name)
		require.Less(t, m.After(withoutZones(4)).Peak().GetPercent(), uint32(10), "%s: waits refuse no change", name)
	}
}

// A node that waits cannot count on taking further time from the other programs.
func TestAStarvedNodeCannotCarryALoss(t *testing.T) {
	req := saturated()
	req.Delays.Millicores = 2000
	for waiting, warnings := range map[float32]int{0: 0, 2: 1} {
		in := inputOf(withoutZones(4), req, func(w *kringv1.Work) {
			w.UsedCores, w.CoreSet = 0.1, &kringv1.CoreSet{Id: w.GetProcess(), Cores: 2, WaitingThreads: waiting}
		})
		require.Len(t, warningsOf(in), warnings)
	}
}

func TestNodesThatShareADisk(t *testing.T) {
	modelOf := func(diskTime float32, disk func(*kringv1.Work) uint64) *Model {
		in := inputOf(withoutZones(4), light(), func(w *kringv1.Work) { w.Disk, w.DiskTime = disk(w), diskTime })
		for id, r := range in.Reports {
			in.Reports[id] = Report{Meter: r.Meter, Load: &kringv1.Load{BytesOnDisk: 300, DiskFreeBytes: 1200}}
		}
		return New(in)
	}
	one := func(*kringv1.Work) uint64 { return 9 }
	drain := map[ring.NodeID]int64{"n1": 90, "n2": 90, "n3": 90, "n4": -270}
	growth := map[ring.NodeID]int64{"n1": -60, "n2": -60, "n3": -60, "n4": -60, "n5": 240}
	for name, c := range map[string]struct {
		disk func(*kringv1.Work) uint64
		want []uint32 // disk time and space: now, after a drain, and with a new node
	}{
		"a disk each":   {(*kringv1.Work).GetProcess, []uint32{15, 20, 20, 26, 12, 16}},
		"unknown disks": {func(*kringv1.Work) uint64 { return 0 }, []uint32{15, 20, 20, 26, 12, 16}},
		"one disk":      {one, []uint32{60, 50, 60, 50, 60, 50}},
	} {
		m := modelOf(0.15, c.disk)
		drained := m.Utilizations(m.After(withoutZones(3)), drain)
		var got []uint32
		for _, u := range []*kringv1.Utilization{
			m.Utilizations(m.Now(), nil)["n1"], drained["n1"], m.Utilizations(m.After(withoutZones(5)), growth)["n1"],
		} {
			got = append(got, u.GetDiskPercent(), u.GetSpacePercent())
		}
		require.Equal(t, c.want, got, name)
		require.Equal(t, new(uint32(0)), drained["n4"].SpacePercent, "%s: a node without copies", name)
	}
	require.EqualValues(t, 100, modelOf(0.9, one).Now().Highest().GetPercent(), "the nodes' waits overlap")
}
