package near

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/ring"
)

const ms = time.Millisecond

// threeZones returns a map with one partition. Its primary n1 is in zone a, and its followers are in b and c.
func threeZones() *ring.Table {
	t := &ring.Table{Partitions: make([]ring.Partition, 1)}
	for i, id := range []ring.NodeID{"n1", "n2", "n3"} {
		t.Members = append(t.Members, ring.Member{Node: id, Store: 1, Zone: ring.JoinZone(string(rune('a'+i)), "m"+string(id))})
		t.Partitions[0].InSync = append(t.Partitions[0].InSync, ring.Replica{Node: id, Store: 1})
	}
	t.Partitions[0].Primary = t.Partitions[0].InSync[0]
	return t
}

func TestChoose(t *testing.T) {
	for name, c := range map[string]struct {
		zone   string
		change func(*ring.Table)
		want   Outcome
	}{
		"follower":     {"b", func(*ring.Table) {}, Follower},
		"primary":      {"a", func(t *ring.Table) { t.Members[1].Zone = "a" }, Primary},
		"unknown zone": {"d", func(*ring.Table) {}, NoCopy},
		"joiner":       {"c", func(t *ring.Table) { t.Partitions[0].InSync = t.Partitions[0].InSync[:2] }, NoCopy},
		"down":         {"b", func(t *ring.Table) { t.Members[1].State = ring.MemberDown }, NoCopy},
		"sidelined":    {"b", func(t *ring.Table) { t.Members[1].Sidelined = true }, NoCopy},
		"full":         {"b", func(t *ring.Table) { t.Members[1].Full = true }, NoCopy},
		"another disk": {"b", func(t *ring.Table) { t.Members[1].Store = 2 }, NoCopy},
	} {
		t.Run(name, func(t *testing.T) {
			table := threeZones()
			c.change(table)
			m, _, why := NewChooser(c.zone, "").Choose(table, &table.Partitions[0], time.Now())
			require.Equal(t, c.want, why)
			require.Equal(t, c.want == Follower, m == &table.Members[1])
		})
	}
}

// rig is a Chooser in zone b, with a clock that the test moves.
type rig struct {
	*Chooser
	table *ring.Table
	now   time.Time
}

func newRig() *rig { return &rig{NewChooser("b", ""), threeZones(), time.Unix(1, 0)} }

// after chooses after d. It returns nil if the follower is avoided.
func (r *rig) after(d time.Duration) *NodeHealth {
	r.now = r.now.Add(d)
	_, known, _ := r.Choose(r.table, &r.table.Partitions[0], r.now)
	return known
}

func TestFailingFollowerIsTriedLessAndLessOften(t *testing.T) {
	r := newRig()
	known := r.after(0)
	for _, pause := range []time.Duration{250 * ms, 500 * ms, time.Second, 2 * time.Second, 4 * time.Second, 8 * time.Second, 8 * time.Second} {
		began := r.now
		r.now = r.now.Add(StallTimeout)
		known.RecordFailure(began, r.now)
		known.RecordFailure(began, r.now) // a read of the same time
		r.RecordAnswer(known, began, began.Add(ms), 0)
		require.Nil(t, r.after(pause-ms))
		require.NotNil(t, r.after(ms))
		require.Nil(t, r.after(0), "one read tries it")
	}
	r.RecordAnswer(known, r.now, r.now.Add(ms), 0)
	require.NotNil(t, r.after(ms))
	require.NotNil(t, r.after(0), "all reads use it again")
}

func TestFollowerThatIsSlowerThanThePrimariesIsAvoided(t *testing.T) {
	for far, avoided := range map[time.Duration]bool{2 * ms: true, 70 * ms: false} {
		r := newRig()
		r.RecordRemoteAnswer(far, 0)
		known := r.after(0)
		r.RecordAnswer(known, r.now, r.now.Add(ms), 0)
		r.RecordAnswer(known, r.now, r.now.Add(50*ms), 0)
		require.NotNil(t, r.after(50*ms), "one slow answer is not enough")
		for range averageWindow {
			r.RecordAnswer(known, r.now, r.now.Add(50*ms), 0)
		}
		require.Equal(t, avoided, r.after(50*ms) == nil)
	}
}

func TestNodesThatLeftAreForgotten(t *testing.T) {
	r := newRig()
	known := r.after(0)
	r.ApplyMap(r.table)
	require.Same(t, known, r.after(0))
	r.ApplyMap(&ring.Table{})
	require.NotSame(t, known, r.after(0))
}

func TestLargeAnswersMakeNoFollowerSlow(t *testing.T) {
	r := newRig()
	r.RecordRemoteAnswer(ms, 0)
	known := r.after(0)
	for range averageWindow {
		r.RecordAnswer(known, r.now, r.now.Add(200*ms), 16<<20)
	}
	require.NotNil(t, r.after(200*ms))
}

func TestZoneFollowsTheNodeBesideTheClient(t *testing.T) {
	c, table := NewChooser("flag", "n2"), threeZones()
	c.ApplyMap(&ring.Table{})
	require.Equal(t, "flag", c.Zone())
	c.ApplyMap(table)
	m, _, _ := c.Choose(table, &table.Partitions[0], time.Now())
	require.Same(t, &table.Members[1], m)
	table.Members[1].Zone = ring.JoinZone("", "m")
	c.ApplyMap(table)
	require.Empty(t, c.Zone())
}

func TestReadsFollowThePrimaryWithinOneZone(t *testing.T) {
	c, table := NewChooser("a", ""), threeZones()
	require.True(t, c.ReadsPinnedToCopy(table, &table.Partitions[0]))
	table.Members[1].Zone, table.Members[2].Zone = "a", "a"
	require.False(t, c.ReadsPinnedToCopy(table, &table.Partitions[0]))
}

func TestHandoverMovesNoReadBetweenTheCopiesOfAZone(t *testing.T) {
	c, table := NewChooser("a", ""), threeZones()
	table.Members[1].Zone = "a"
	for id, want := range []ring.NodeID{"n1", "n2"} {
		p := table.Partitions[0]
		for _, primary := range p.InSync {
			p.ID, p.Primary = ring.PartitionID(id), primary
			answers := primary.Node
			if m, _, _ := c.Choose(table, &p, time.Now()); m != nil {
				answers = m.Node
			}
			require.Equal(t, want, answers)
		}
	}
}

func TestFollowerGetsTimeToLoadLargeValues(t *testing.T) {
	c := NewChooser("b", "")
	c.RecordValueSize(100)
	require.Equal(t, StallTimeout, c.FirstByteTimeout(time.Now()))
	c.RecordValueSize(16 << 20)
	c.RecordValueSize(1 << 20)
	require.Equal(t, StallTimeout+500*ms, c.FirstByteTimeout(time.Now()))
	require.Equal(t, StallTimeout, c.FirstByteTimeout(time.Now().Add(2*largeValueWindow)))
}
