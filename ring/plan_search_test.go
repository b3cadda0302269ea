package ring

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/seeded"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// planSequence carries out one plan after another under unchanged inputs. It stores intents as the coordinators do.
type planSequence struct {
	table   *Table
	options PlanOptions
	// replans: a new plan is made between the arrival of each copy and the drop of the old one.
	replans     bool
	moves, held int
}

// scoreOf returns the copies on nodes without a share, the colocation, and the copies by which nodes miss their bounds.
func scoreOf(t *testing.T, table *Table, options PlanOptions) []int {
	p, err := loadPlacer(table, options)
	require.NoError(t, err)
	score := make([]int, 3)
	for i := range p.partitions {
		for _, h := range p.partitions[i].holders {
			score[0] += oneIf(!p.nodes[h.node].hasShare)
			score[1] += p.colocationScore(&p.partitions[i], h.node, h.node)
		}
	}
	for i := range p.nodes {
		if q := &p.nodes[i].copies; p.nodes[i].hasShare {
			score[2] += max(q.minLoad-q.load, 0) + max(q.load-q.maxLoad, 0)
		}
	}
	return score
}

// run follows the plans until nothing changes. It returns the number of copies that are in new places then.
func (s *planSequence) run(t *testing.T) (net int) {
	var err error
	s.table, s.options.Intents = s.table.Grouped(), map[PartitionID]Intent{}
	s.options.Preferred, err = s.table.PreferredOwners()
	require.NoError(t, err)
	start := s.table
	plain := start.Settings.GroupSize == 0 && len(s.options.Weights.Load.Heavy)+len(s.options.Weights.Bytes.Heavy) == 0
	for round, changed := 0, true; changed; round++ {
		require.Less(t, round, 40, "the plans do not end")
		before, moves := s.table, s.moves
		changed = s.step(t)
		if plain && !s.replans && s.moves > moves {
			was, is := scoreOf(t, before, s.options), scoreOf(t, s.table, s.options)
			require.Negative(t, slices.Compare(is, was), "the score goes from %v to %v", was, is)
		}
	}
	for i := range start.Partitions {
		net += len(without(s.table.Partitions[i].InSync, start.Partitions[i].InSync))
	}
	return net
}

// step carries out one plan, and reports whether it has changed anything.
func (s *planSequence) step(t *testing.T) (changed bool) {
	target, err := Plan(s.table, s.options)
	require.NoError(t, err)
	next := s.table.WithPartitions(s.table.Version + 1)
	s.held = target.Held
	for i := range next.Partitions {
		p, placed, intent := &next.Partitions[i], &target.Placements[i], s.options.Intents[PartitionID(i)]
		adds, drops := placed.Adds(p), placed.Drops(p)
		changed = changed || len(adds)+len(drops) > 0
		for _, r := range intent.Replacements {
			require.False(t, slices.ContainsFunc(drops, func(d Replica) bool { return d.Node == r.To }),
				"partition %d drops the copy that has just come to %s", i, r.To)
		}
		intent.Replacements, intent.Destination = nil, placed.Destination
		for at, to := range adds {
			if placed.Reason == ReasonBalance {
				require.NotContains(t, intent.Visited, to.Node, "a copy of partition %d returns", i)
			}
			s.moves, intent.Group = s.moves+1, placed.Group
			intent.Visited = append(intent.Visited, drops[at].Node, to.Node)
			if s.replans {
				intent.Replacements = append(intent.Replacements, Replacement{From: drops[at].Node, To: to.Node})
			}
		}
		if len(intent.Replacements) > 0 {
			p.InSync = slices.Concat(p.InSync, adds)
		} else {
			p.InSync, p.Primary = placed.Holders, cmp.Or(placed.Lead, placed.Primary)
		}
		if !slices.ContainsFunc(p.InSync, func(r Replica) bool { return next.Member(r.Node).Group != intent.Group }) {
			intent.Group = 0
		}
		s.options.Intents[p.ID] = intent
	}
	leaders, err := Leaders(next, s.options)
	require.NoError(t, err)
	for i := range next.Partitions {
		p := &next.Partitions[i]
		if len(p.InSync) <= int(next.Settings.Replicas) {
			p.Primary = leaders[i]
		}
		changed = changed || p.Primary != s.table.Partitions[i].Primary
	}
	s.table = next
	return changed
}

// randomChange returns a cluster that has come to rest, and has then had a join, a drain or a new weight.
func randomChange(t *testing.T, seed uint64, groups, heavy bool) planSequence {
	const partitions = 64
	random := rand.New(rand.NewPCG(seed, 5))
	replicas := []int{2, 3, 3, 3, 3, 5}[random.IntN(6)]
	nodes, settings := replicas+random.IntN(7), testSettings(partitions, uint32(replicas))
	if groups {
		settings.GroupSize, nodes = uint32(replicas), 2*replicas+random.IntN(5)
	}
	zones := [][]string{
		{""}, {""}, {"a", "b"}, {"a", "b", "c"}, {"a", "b", "c"}, {"c", "a", "b", "a", "a"}, {"a", "b", "c", "d"},
	}[random.IntN(7)]
	weighted := random.IntN(3) == 0
	member := func(i int) Member {
		m := testMember(i+1, zones[i%len(zones)])
		if weighted {
			m.Weight = []uint32{50, 100, 100, 200}[random.IntN(4)]
		}
		return m
	}
	var members []Member
	for i := range nodes {
		members = append(members, member(i))
	}
	s := planSequence{table: formed(t, settings, sortMembers(members)), options: PlanOptions{LookAhead: true}}
	if heavy {
		ids := random.Perm(partitions)
		for at, skew := range []*Skew{&s.options.Weights.Load, &s.options.Weights.Bytes} {
			for _, id := range ids[3*at:][:random.IntN(6-at)] {
				skew.Heavy = append(skew.Heavy, Heavy{PartitionID(id), uint32(70000 + random.IntN(100000))})
			}
		}
	}
	s.run(t)
	changed := []Member{s.table.Members[random.IntN(nodes)]}
	switch {
	case random.IntN(3) == 0 && nodes > replicas:
		changed[0].State = MemberDraining
	case random.IntN(4) == 0:
		changed[0].Weight *= 2
	default:
		changed = nil
		for i := range 1 + random.IntN(3)/2*random.IntN(3) {
			changed = append(changed, member(nodes+i))
			s.options.Growing = append(s.options.Growing, changed[i].Node)
		}
	}
	for _, m := range changed {
		s.table = s.table.WithMember(s.table.Version+1, m)
	}
	return planSequence{table: s.table, options: s.options}
}

// TestEveryPlanEnds follows the plans after one random change, with zones, weights, groups and heavy partitions. The
// two lowest bits of a seed select the latter two.
func TestEveryPlanEnds(t *testing.T) {
	slowtest.Mark(t)
	type sum struct{ runs, moves, net, held int }
	var sums [8]sum
	for seed := range seeded.Each(t, 0, 200) {
		change := randomChange(t, seed, seed&1 != 0, seed&2 != 0)
		for replans := range uint64(2) {
			s, total := change, &sums[seed&3|replans<<2]
			s.replans = replans == 1
			total.net += s.run(t)
			total.runs, total.moves, total.held = total.runs+1, total.moves+s.moves, total.held+min(s.held, 1)
		}
	}
	for kind, s := range sums {
		name := fmt.Sprintf("groups %v, heavy %v, a new plan in each move %v", kind&1 != 0, kind&2 != 0, kind&4 != 0)
		wasted := float64(s.moves-s.net) / float64(max(s.net, 1))
		t.Logf("%s: %d changes, %d end with held moves, %.2f%% of %d moves wasted",
			name, s.runs, s.held, 100*wasted, s.moves)
		if s.runs >= 50 {
			require.Less(t, wasted, 0.01, name)
			require.LessOrEqual(t, s.held, 1+s.runs/100, name)
		}
	}
}

// TestPlansEndWithoutLookahead covers very large clusters.
func TestPlansEndWithoutLookahead(t *testing.T) {
	for seed := range seeded.Each(t, 63, 1) {
		s := randomChange(t, seed, true, true)
		s.options.LookAhead, s.replans = false, seed%2 == 0
		s.run(t)
	}
}

// In this seed, a drain dissolves one of two groups. The merged group can split again only if each half gets one of the
// two nodes of a small zone. The leader stores groups only after a change of the members, so no move may change them.
func TestMovesDoNotChangeTheGroups(t *testing.T) {
	s := randomChange(t, 204835, true, true)
	net := s.run(t)
	require.Equal(t, groupsOf(s.table), Groups(s.table))
	require.Len(t, slices.Compact(slices.Sorted(slices.Values(Groups(s.table)))), 3, "two groups and the drained node")
	require.Equal(t, net, s.moves)
	require.Zero(t, s.held)
}
