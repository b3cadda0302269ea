package adopt

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func storeOf(id ring.NodeID) ring.StoreID { return ring.StoreID(1000 + int(id[1]-'0')) }

func copyOf(id ring.NodeID) ring.Replica { return ring.Replica{Node: id, Store: storeOf(id)} }

func configured(id ring.PartitionID, epoch ring.Epoch, nodes ...ring.NodeID) ring.Partition {
	p := ring.Partition{ID: id, Epoch: epoch}
	for _, n := range nodes {
		p.InSync = append(p.InSync, copyOf(n))
	}
	p.Primary = p.InSync[0]
	return p
}

func memberOf(id ring.NodeID) ring.Member {
	return ring.Member{Node: id, Store: storeOf(id), Boot: 3, Start: 30, Address: string(id) + ":1", Weight: 100, State: ring.MemberUp}
}

var twoPartitions = ring.Settings{ClusterID: "k", Partitions: 2, Replicas: 3, MinInSync: 2}

// old returns the partition map of a backup: three nodes, two partitions.
func old() *ring.Table {
	t := &ring.Table{Version: 10, Settings: twoPartitions}
	for _, id := range []ring.NodeID{"n1", "n2", "n3"} {
		t.Members = append(t.Members, memberOf(id))
	}
	t.Partitions = []ring.Partition{configured(0, 5, "n1", "n2", "n3"), configured(1, 6, "n2", "n3")}
	return t
}

func answer(id ring.NodeID, configurations ...ring.Partition) *Records {
	return &Records{clusterID: "k", member: memberOf(id), settings: twoPartitions, configurations: configurations}
}

// allAnswer returns evidence in which all three nodes know what the backup knows.
func allAnswer() *Evidence {
	e := &Evidence{ClusterID: "k", BaseTable: old(), records: map[ring.NodeID]*Records{}, AcceptedMissing: map[ring.NodeID]bool{}}
	for _, id := range []ring.NodeID{"n1", "n2", "n3"} {
		e.records[id] = answer(id, old().Partitions...)
	}
	return e
}

func TestTheNewestThatNodesKnowIsFound(t *testing.T) {
	e := allAnswer()
	f := e.Reconcile()
	require.True(t, f.Ready(), f)
	require.Equal(t, old().Partitions, f.Table.Partitions)

	// Since the backup, partition 0 has dropped n1 and has n2 as its primary. n1 does not know this.
	newer := configured(0, ring.NewEpoch(2, 8), "n2", "n3")
	e.records["n3"].configurations[0] = newer
	f = e.Reconcile()
	require.True(t, f.Ready(), f)
	require.Equal(t, newer, f.Table.Partitions[0])
	require.EqualValues(t, 2, f.RestoreCount)
	cmd, err := f.Command(1, 0)
	require.NoError(t, err)
	require.EqualValues(t, ring.NewEpoch(3, 9), cmd.GetPartitions()[0].GetEpoch())
	require.EqualValues(t, ring.NewEpoch(3, 7), cmd.GetPartitions()[1].GetEpoch(), "of all, also of those that did not change")
	cmd, err = f.Command(7, 0)
	require.NoError(t, err)
	require.EqualValues(t, ring.NewEpoch(7, 9), cmd.GetPartitions()[0].GetEpoch())
	cmd, err = f.Command(1, 1000)
	require.NoError(t, err)
	require.EqualValues(t, ring.NewEpoch(3, 1001), cmd.GetPartitions()[0].GetEpoch(), "a later restore begins higher, whatever it can know of this one")
	f.RestoreCount = math.MaxUint16
	_, err = f.Command(1, 0)
	require.ErrorContains(t, err, "at its end")
}

func TestANewerTableOfANodeCounts(t *testing.T) {
	e := allAnswer()
	newer := old()
	newer.Version, newer.Settings.Replicas = 20, 2
	newer.Members = append(newer.Members, memberOf("n4"))
	newer.Members[0].Weight, newer.Members[1].State = 300, ring.MemberDraining
	newer.Partitions[1] = configured(1, 9, "n3", "n4")
	e.records["n2"].table, e.records["n2"].tableVersion = newer, 20
	f := e.Reconcile()
	require.Equal(t, []string{"n4"}, f.missingNodes, "it has joined since")
	e.records["n4"] = answer("n4")
	require.NotEmpty(t, e.Reconcile().SettingsWarning, "the disks of restarted nodes have other settings")
	for _, r := range e.records {
		r.tableVersion = max(r.tableVersion, 1)
	}
	f = e.Reconcile()
	require.True(t, f.Ready(), f)
	require.Equal(t, newer.Settings, f.Table.Settings)
	require.Equal(t, newer.Partitions, f.Table.Partitions)
	require.EqualValues(t, 20, f.Version)
	require.EqualValues(t, 300, f.Table.Member("n1").Weight, "a person set it")
	require.Equal(t, state.Override{Weight: 300, RegisteredWeight: 100}, f.Overrides["n1"])
	require.Equal(t, ring.MemberDraining, f.Table.Member("n2").State)
	delete(e.records, "n1")
	e.AcceptedMissing["n1"] = true
	require.Equal(t, ring.MemberDown, e.Reconcile().Table.Member("n1").State)
}

// TestWhatNodesNoLongerTakeCounts checks that partition maps get no versions that the nodes refuse. Nodes refuse such
// versions after earlier restored coordinators have asked them.
func TestWhatNodesNoLongerTakeCounts(t *testing.T) {
	e := allAnswer()
	require.EqualValues(t, 10, e.Reconcile().Version, "of the base")
	e.records["n1"].tableVersion, e.records["n3"].tableVersion = 30, 20
	require.EqualValues(t, 30, e.Reconcile().Version)
	e.records["n2"].tableVersionFloor, e.records["n3"].tableVersionFloor = 40, 50
	f := e.Reconcile()
	require.EqualValues(t, 50, f.Version)
	require.EqualValues(t, 10, f.Table.Version)
	e.records["n3"].clusterID = "x"
	require.EqualValues(t, 40, e.Reconcile().Version, "another cluster's are no matter")
	r, err := DecodeRecords(&kringv1.GetRecordsResponse{TablesAbove: 7})
	require.NoError(t, err)
	require.EqualValues(t, 7, r.tableVersionFloor)
}

func TestWhatKeepsRestoredCoordinatorsWaiting(t *testing.T) {
	for name, test := range map[string]struct {
		change           func(e *Evidence)
		missing, trouble string
		unsure           int
	}{
		"a node that does not answer": {func(e *Evidence) { delete(e.records, "n2") }, "n2", "", 1},
		"a node that is written off": {func(e *Evidence) {
			delete(e.records, "n2")
			e.AcceptedMissing["n2"] = true
		}, "", "", 1},
		"a node that gossip knows":           {func(e *Evidence) { e.Alive = append(e.Alive, "n7") }, "n7", "", 0},
		"a node that belongs to no cluster":  {func(e *Evidence) { e.records["n7"] = &Records{member: memberOf("n7")}; e.Alive = append(e.Alive, "n7") }, "", "", 0},
		"another directory":                  {func(e *Evidence) { e.records["n3"].member.Store = 99 }, "n3 (it runs with another data directory than store 3eb)", "", 1},
		"another directory that is known":    {func(e *Evidence) { e.records["n3"].member.Store, e.BaseTable.Members[2].Store = 99, 99 }, "", "", 0},
		"a directory that was set back":      {func(e *Evidence) { e.records["n1"].member.Boot = 2 }, "", "n1 starts for the 2. time", 0},
		"another cluster":                    {func(e *Evidence) { e.records["n1"].clusterID = "x" }, "", "several clusters: n2, n3, the coordinators of k; n1 of x", 0},
		"one epoch, two configurations":      {func(e *Evidence) { e.records["n1"].configurations[1] = configured(1, 6, "n1", "n2") }, "", "epoch 6 of partition 1 stands for two", 0},
		"an epoch without its configuration": {func(e *Evidence) { e.records["n1"].configurations[1] = ring.Partition{ID: 1, Epoch: 8} }, "", "by its epoch alone of partitions 1", 0},
		"a partition that is out of range":   {func(e *Evidence) { e.records["n1"].configurations[1] = configured(2, 6, "n1", "n2") }, "", "knows of partition 2, the cluster has 2", 0},
	} {
		e := allAnswer()
		test.change(e)
		f := e.Reconcile()
		require.Equal(t, test.missing == "" && test.trouble == "", f.Ready(), "%s: %+v", name, f)
		if test.missing != "" {
			require.Equal(t, []string{test.missing}, f.missingNodes, name)
			require.Equal(t, []ring.NodeID{ring.NodeID(test.missing[:2])}, f.AwaitedNodes, name)
		}
		if test.trouble != "" {
			require.ErrorContains(t, f.RebuildError(), test.trouble, name)
			require.Contains(t, f.WaitingFor(), test.trouble, name)
		}
		require.Len(t, f.LossWarnings, test.unsure, name)
	}
}

// TestFoundWithoutABase checks that the records of the nodes are enough without any state of the coordinators.
func TestFoundWithoutABase(t *testing.T) {
	e := allAnswer()
	e.ClusterID, e.BaseTable = "", &ring.Table{}
	f := e.Reconcile()
	require.True(t, f.Ready(), f)
	require.Equal(t, old().Partitions, f.Table.Partitions)
	require.Equal(t, twoPartitions, f.Table.Settings)
	require.Len(t, f.Table.Members, 3)
	require.NoError(t, f.RebuildError())

	delete(e.records, "n2")
	f = e.Reconcile()
	require.Equal(t, []string{"n2"}, f.missingNodes)
	err := f.RebuildError()
	require.ErrorIs(t, err, ErrMissingNodes)
	require.ErrorContains(t, err, "n2 may know newer configurations of partitions 0, 1")
	e.AcceptedMissing["n2"] = true
	require.True(t, e.Reconcile().Ready())

	for _, r := range e.records {
		r.configurations = r.configurations[1:]
	}
	require.ErrorContains(t, e.Reconcile().RebuildError(), "no node knows partitions 0")
	for _, r := range e.records {
		r.configurations = nil
	}
	require.ErrorContains(t, e.Reconcile().RebuildError(), "had not formed")
	for _, r := range e.records {
		r.settings = ring.Settings{}
	}
	require.ErrorContains(t, e.Reconcile().RebuildError(), "none knows its settings")
	e.AssumeSettings(twoPartitions)
	require.ErrorContains(t, e.Reconcile().RebuildError(), "had not formed")
}

// TestNoZoneIsFoundInANewerTable: a node was started with a zone, but has none in a newer partition map than the
// coordinators'. So an operator has removed the zone.
func TestNoZoneIsFoundInANewerTable(t *testing.T) {
	e := allAnswer()
	newer := old()
	newer.Version = 20
	e.records["n2"].table, e.records["n2"].tableVersion = newer, 20
	e.records["n1"].member.Zone, e.records["n3"].member.Zone = "a", ""
	f := e.Reconcile()
	require.Equal(t, map[ring.NodeID]state.Override{"n1": {NoZone: true, RegisteredWeight: ring.DefaultWeight, RegisteredZone: "a"}}, f.Overrides)
	require.Empty(t, f.Table.Member("n1").Zone)
}

// TestRoleComesFromTheDisksOfTheNodes: nodes that have restarted have no partition map.
func TestRoleComesFromTheDisksOfTheNodes(t *testing.T) {
	standby, readOnly := ring.Fence{Number: 8, Mode: ring.FenceStandby}, ring.Fence{Number: 9, Mode: ring.FenceReadOnly}
	for _, c := range []struct{ backup, onDisk, want ring.Fence }{
		{ring.Fence{}, readOnly, readOnly},
		{ring.Fence{}, standby, standby},
		{standby, ring.Fence{Number: 9, Promoted: true}, ring.Fence{Number: 9, Promoted: true}},
		{standby, ring.Fence{Number: 7, Promoted: true}, ring.Fence{Number: 7, Promoted: true}},
		{readOnly, ring.Fence{}, readOnly},
	} {
		e := allAnswer()
		e.BaseTable.Settings.Fence = c.backup
		e.records["n2"].settings.Fence, e.records["n2"].settings.Level = c.onDisk, ring.NewestLevel
		found := e.Reconcile().Table.Settings
		require.Equal(t, c.want, found.Fence)
		require.EqualValues(t, ring.NewestLevel, found.Level)
	}
}

func TestTokensOfAStandbyKeepTheirOrigin(t *testing.T) {
	known := &kringv1.AccessList{Tokens: []*kringv1.Token{{Name: "shop", Copied: true}}, Revoked: []*kringv1.Token{{Name: "old"}}, SourceUnixMillis: 5}
	s := state.New()
	s.Table.Settings.Level = ring.NewestLevel
	for _, cmd := range AccessCommands(nil, known) {
		r, _ := s.Apply(7, cmd)
		require.NoError(t, r.Err)
	}
	known.Version = 7
	require.True(t, proto.Equal(known, s.Access), s.Access)
}
