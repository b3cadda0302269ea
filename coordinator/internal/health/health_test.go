package health

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/concern"
)

var n1, n2, n3 = ring.Replica{Node: "n1", Store: 1}, ring.Replica{Node: "n2", Store: 2}, ring.Replica{Node: "n3", Store: 3}

// cluster is a healthy cluster with one partition, whose primary is n1.
type cluster struct{ Input }

func healthy() *cluster {
	s := state.New()
	s.Table = &ring.Table{
		Settings:   ring.Settings{Partitions: 1, Replicas: 3, MinInSync: 2},
		Partitions: []ring.Partition{{Epoch: 1, Primary: n1, InSync: []ring.Replica{n1, n2, n3}}},
	}
	s.PartitionChanged, s.PartitionShort = []int64{1}, []int64{0}
	c := &cluster{Input{
		Now: time.Unix(1e9, 0), State: s, View: plan.View{}, Nodes: map[ring.NodeID]Node{}, Gateways: []Member{{ID: "g1"}},
		Coordinators: []Coordinator{{Member: Member{ID: "c1"}, Alive: true, Answered: true, Voter: true}}, Level: &kringv1.Level{Now: 5, Newest: 5},
	}}
	for _, r := range []ring.Replica{n1, n2, n3} {
		s.Table.Members = append(s.Table.Members, ring.Member{Node: r.Node, Store: r.Store, State: ring.MemberUp})
		c.View[r.Node] = plan.Condition{}
	}
	return c
}

func (c *cluster) down(replicas ...ring.Replica) {
	for _, r := range replicas {
		c.View[r.Node] = plan.Condition{Health: plan.Failed}
	}
}

func (c *cluster) sets(inSync []ring.Replica, joining ...ring.Replica) {
	c.State.Table.Partitions[0].InSync, c.State.Table.Partitions[0].Joining = inSync, joining
}

func (c *cluster) stall(by ring.NodeID, cause kringv1.Stall_Cause, about string) {
	c.Nodes[by] = Node{Stalls: []*kringv1.Stall{{Cause: cause, NodeId: about, Partitions: []uint32{0, 77}}}}
}

func TestRunningBackupHidesNoStoppedOne(t *testing.T) {
	in := Input{Now: time.UnixMilli(100_000), State: &state.State{Backups: &kringv1.BackupNotes{Streams: []*kringv1.StreamNote{
		{Target: &kringv1.StreamTarget{Name: "/near"}, SavedUnixMillis: 99_000},
		{Target: &kringv1.StreamTarget{Name: "/far away"}, SavedUnixMillis: 60_000},
	}}}}
	var l concernList
	l.addStoppedBackups(&in)
	require.Len(t, l, 1)
	require.Contains(t, l[0].GetRemedy(), "kring backup --abandon-stream '/far away'")
}

func TestEveryPartitionThatWaitsSaysWhy(t *testing.T) {
	const (
		under, blocked      = kringv1.PartitionProblem_KIND_UNDER_REPLICATED, kringv1.PartitionProblem_KIND_BLOCKED
		leaderless, offline = kringv1.PartitionProblem_KIND_LEADERLESS, kringv1.PartitionProblem_KIND_OFFLINE
	)
	lost := ring.Replica{Node: "n2", Store: 99}
	for name, test := range map[string]struct {
		change         func(*cluster)
		kind           kringv1.PartitionProblem_Kind
		reason, remedy string
	}{
		"a follower is down":  {func(c *cluster) { c.down(n2) }, under, "", ""},
		"the primary is down": {func(c *cluster) { c.down(n1) }, leaderless, "the primary n1 is down", "takes over"},
		"two are down":        {func(c *cluster) { c.down(n2, n3) }, leaderless, "only 1 can be used; down: n2, n3", "start n2 or n3"},
		"all are down":        {func(c *cluster) { c.down(n1, n2, n3) }, offline, "every in-sync copy is down: n1, n2, n3", "kring recover"},
		"a disk is lost":      {func(c *cluster) { c.sets([]ring.Replica{n1, lost}, n3) }, leaderless, "data directory lost: n2", "caught up"},
		"raised versions":     {func(c *cluster) { c.sets([]ring.Replica{n1}, n2) }, blocked, "needs 2 in-sync copies", "caught up"},
		"alone":               {func(c *cluster) { c.sets([]ring.Replica{n1}) }, blocked, "only 1 can be used", "kring replicas 3 --min-insync 1"},
		"alone, recovered":    {func(c *cluster) { c.sets([]ring.Replica{n1}); c.State.Table.Partitions[0].Recovered = true }, under, "", ""},
		"a restarted primary": {
			func(c *cluster) {
				c.sets([]ring.Replica{n1, n2}, n3)
				c.down(n2)
				c.stall("n1", kringv1.Stall_CAUSE_LOG_END, "n2")
			},
			leaderless, "waits for n2, which may have newer writes", "writes that only n2 has are lost",
		},
		"a cut link":                       {func(c *cluster) { c.stall("n1", kringv1.Stall_CAUSE_SILENT, "n3") }, blocked, "no answer from n3", "network"},
		"an older copy":                    {func(c *cluster) { c.stall("n1", kringv1.Stall_CAUSE_SET_BACK, "n2") }, blocked, "n2 was replaced", "empty directory"},
		"no epoch":                         {func(c *cluster) { c.stall("n1", kringv1.Stall_CAUSE_NO_EPOCH, "") }, blocked, "lacks the new partition map", "coordinators"},
		"opening":                          {func(c *cluster) { c.stall("n1", kringv1.Stall_CAUSE_OPENING, "") }, blocked, "up to its log", "disks"},
		"a full disk":                      {func(c *cluster) { c.Nodes["n1"] = Node{Load: &kringv1.Load{DiskFull: true}} }, blocked, "n1 is full", "free space"},
		"a full follower":                  {func(c *cluster) { c.Nodes["n2"] = Node{Load: &kringv1.Load{DiskFull: true}} }, blocked, "n2 is full", "stop n2"},
		"a former primary reports a stall": {func(c *cluster) { c.stall("n2", kringv1.Stall_CAUSE_NO_EPOCH, "") }, 0, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			c := healthy()
			test.change(c)
			problems, waits := Partitions(&c.Input)
			if test.kind == 0 {
				require.Empty(t, problems)
				return
			}
			require.Equal(t, test.kind, problems[0].GetKind())
			if test.kind == under {
				require.Empty(t, waits)
				return
			}
			require.Len(t, waits, 1)
			require.Equal(t, []uint32{0}, waits[0].GetPartitions())
			require.Contains(t, waits[0].GetReason(), test.reason)
			require.Contains(t, waits[0].GetRemedy(), test.remedy)
		})
	}
}

// TestEveryKindOfConcern causes each kind. It must appear once, and as events when it begins and ends.
func TestEveryKindOfConcern(t *testing.T) {
	reports := func(k concern.Kind) func(*cluster) {
		return func(c *cluster) {
			c.Gateways[0].Concerns = []*kringv1.Concern{concern.New(k, "mend it", "has trouble")}
		}
	}
	saved := func(ago time.Duration) func(*cluster) {
		return func(c *cluster) {
			at, target := c.Now.Add(-ago).UnixMilli(), &kringv1.StreamTarget{Name: "/t"}
			streams := []*kringv1.StreamNote{{Target: target, SavedUnixMillis: at}}
			c.State.Backups = &kringv1.BackupNotes{StreamUnixMillis: at, Streams: streams}
		}
	}
	causes := map[concern.Kind][]func(*cluster){
		concern.DiskFull: {func(c *cluster) { // set aside, so that no partition stops
			m := *c.State.Table.Member("n2")
			m.Full = true
			c.State.Table = c.State.Table.WithMember(c.State.Table.Version+1, m)
		}},
		concern.DiskLow: {func(c *cluster) { c.View["n2"] = plan.Condition{Full: true} }, func(c *cluster) { // full, but without copies
			c.State.Table = c.State.Table.WithMember(c.State.Table.Version+1, ring.Member{Node: "n9", Store: 9, State: ring.MemberUp})
			c.Nodes["n9"] = Node{Load: &kringv1.Load{DiskFull: true}}
		}},
		concern.Raft: {
			func(c *cluster) { c.Coordinators[0].Answered = false }, func(c *cluster) { c.Coordinators[0].Voter = false },
			func(c *cluster) { c.Coordinators[0].Behind = true },
		},
		concern.Clock: {
			func(c *cluster) { c.Nodes["n2"] = Node{Member: Member{Ahead: time.Hour}} }, func(c *cluster) { c.View["n2"] = plan.Condition{Skewed: true} },
			func(c *cluster) { c.Gateways[0].Ahead = -time.Minute }, func(c *cluster) { c.Coordinators[0].Ahead = time.Minute },
		},
		concern.CoordinatorDown: {func(c *cluster) { c.Coordinators[0].Alive = false }},
		concern.SetBack:         {func(c *cluster) { c.Nodes["n2"] = Node{SetBack: 3} }},
		concern.NodePath:        {func(c *cluster) { c.Nodes["n2"] = Node{Unreachable: []ring.NodeID{"n3"}} }},
		concern.StaleMap:        {func(c *cluster) { c.Nodes["n2"] = Node{StaleMap: true} }},
		concern.NotServing:      {func(c *cluster) { c.down(n2, n3) }},
		concern.Clash:           {func(c *cluster) { c.Clashes = []*kringv1.GetClusterResponse_Clash{{Member: "node n1"}} }},
		concern.Level:           {func(c *cluster) { c.Level.Now = 4 }},
		concern.StreamStopped:   {saved(maxBackupLag + time.Second)},
		concern.ReadOnly:        {fenced(ring.FenceClosing, nil), fenced(ring.FenceReadOnly, nil)},
		concern.StandbyBehind: {
			fenced(ring.FencePromoting, func(*kringv1.StandbyNote) {}),
			fenced(ring.FenceStandby, func(n *kringv1.StandbyNote) { n.NotedUnixMillis -= maxApplierSilence.Milliseconds() + 1000 }),
			fenced(ring.FenceStandby, func(n *kringv1.StandbyNote) { n.CurrentUnixMillis -= maxStandbyLag.Milliseconds() + 1000 }),
			fenced(ring.FenceStandby, func(n *kringv1.StandbyNote) { n.Progress.Problem = "the target is down" }),
			fenced(ring.FenceStandby, func(n *kringv1.StandbyNote) { n.Progress.Applied = nil }),
			fenced(ring.FenceStandby, func(n *kringv1.StandbyNote) { n.Lost = true }),
			fenced(ring.FenceStandby, func(n *kringv1.StandbyNote) { n.HasTokens, n.Progress.TokensStale = true, true }),
		},
		concern.GatewayPath:        {reports(concern.GatewayPath)},
		concern.Detour:             {reports(concern.Detour)},
		concern.CertificateInvalid: {reports(concern.CertificateInvalid)},
		concern.CertificateExpires: {reports(concern.CertificateExpires)},
	}
	find := func(c *cluster) []*kringv1.Concern {
		_, waits := Partitions(&c.Input)
		return Concerns(&c.Input, waits)
	}
	require.Empty(t, find(healthy()))
	standby := healthy()
	fenced(ring.FenceStandby, func(*kringv1.StandbyNote) {})(standby)
	require.Empty(t, find(standby))
	for kind, changes := range causes {
		require.Contains(t, concern.Kinds(), kind)
		for i, change := range changes {
			t.Run(fmt.Sprint(kind, i), func(t *testing.T) {
				c := healthy()
				change(c)
				// The one partition of these clusters is too few for a fourth node.
				found := slices.DeleteFunc(find(c), func(c *kringv1.Concern) bool { return c.GetKind() == string(concern.FewPartitions) })
				require.Len(t, found, 1)
				require.EqualValues(t, kind, found[0].GetKind())
				require.Equal(t, kind.Degrades(), found[0].GetDegrades())
				require.NotEmpty(t, found[0].GetRemedy())
				checkEvents(t, found, c.Now)
			})
		}
	}

	c := healthy()
	saved(maxBackupLag)(c)
	require.Empty(t, find(c), "a stream may pause for a failover")
	c.Nodes["n2"] = Node{Unreachable: []ring.NodeID{"n3"}}
	c.down(n3)
	require.Empty(t, find(c), "a node that is down is no broken path")
}

// The partition map calls a node full until its free space has lasted. The status must not ask for space that is there.
func TestFreedDiskIsNotCalledFull(t *testing.T) {
	for want, load := range map[string]*kringv1.Load{
		"has a full disk, with 3 MiB left":            {DiskFull: true, DiskFreeBytes: 3 << 20},
		"had a full disk, and now has 10240 MiB left": {DiskFreeBytes: 10 << 30},
	} {
		c := healthy()
		c.State.Table.Member("n2").Full, c.Nodes["n2"] = true, Node{Load: load}
		found := Concerns(&c.Input, nil)
		require.Len(t, found, 1)
		require.EqualValues(t, concern.DiskFull, found[0].GetKind())
		require.Contains(t, found[0].GetReason(), want)
	}
}

func checkEvents(t *testing.T, found []*kringv1.Concern, began time.Time) {
	t.Helper()
	var j, successor Journal
	require.Empty(t, j.Look(found, nil, began), "it may be over in a moment")
	stored := j.Look(found, nil, began.Add(Settle))
	require.Len(t, stored, 1)
	require.Equal(t, found[0].GetReason(), stored[0].GetText())
	j.Stamp(found, began.Add(Settle))
	require.Equal(t, began.UnixMilli(), found[0].GetSinceUnixMillis())

	later := began.Add(time.Hour)
	require.Empty(t, successor.Look(nil, stored, later), "a new leader has not heard the members yet")
	require.Empty(t, successor.Look(found, stored, later.Add(2*Settle)), "a new leader repeats nothing")
	require.Empty(t, successor.Look(nil, stored, later.Add(2*Settle+time.Second)), "it may return in a moment")
	ended := successor.Look(nil, stored, later.Add(3*Settle))
	require.Len(t, ended, 1)
	require.Equal(t, kringv1.Event_TYPE_RESOLVED, ended[0].GetType())
	require.Empty(t, successor.Look(nil, append(stored, ended...), later.Add(4*Settle)))
}

// fenced closes the fence. If change is not nil, it gets the note of a standby that is current.
func fenced(mode ring.FenceMode, change func(*kringv1.StandbyNote)) func(*cluster) {
	return func(c *cluster) {
		c.State.Table.Settings.Fence.Mode = mode
		if now := c.Now.UnixMilli(); change != nil {
			progress := &kringv1.StandbyProgress{Applied: new(kringv1.SegmentPlace), Round: 1}
			c.State.Standby = &kringv1.StandbyNote{Progress: progress, NotedUnixMillis: now, CurrentUnixMillis: now}
			change(c.State.Standby)
		}
	}
}

func TestNoRemedyNeedsAWriteThatTheFenceRefuses(t *testing.T) {
	for want, change := range map[string]func(*cluster){
		"free space, delete keys, or add a node":               fenced(ring.FenceOpen, nil),
		"free space, remove keys at the source, or add a node": fenced(ring.FenceStandby, func(*kringv1.StandbyNote) {}),
		"free space, or add a node":                            fenced(ring.FenceStandby, func(n *kringv1.StandbyNote) { n.Progress.Applied = nil }),
	} {
		c := healthy()
		change(c)
		require.Equal(t, want, fencedRemedy(&c.Input, "free space, delete keys, or add a node"))
	}
}
