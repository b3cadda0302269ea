package ring

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/kringdb/kring/internal/cause"
)

// A worked example. Three nodes have 3 copies of 100 partitions, and n4 joins with the same weight.
//
//  1. Each node's share is 75 copies. Its quota allows 71 (minLoad) to 79 (maxLoad). Without this slack, each small
//     change of a share would move copies. targetLoad is the share rounded up: a refill prefers nodes below it, so
//     that the slack stays free.
//  2. n4 is growing, so fillUnderloaded gives it 75 copies from the fullest holders. shedOverloaded has nothing to do.
//  3. choosePrimaries does the same with a share of 25 primaries, among the copies that have the data.
//
// Now partition 7 gets as many requests as ten others. It is heavy: hot by its requests, as another may be large by
// its bytes. Its desired primary is the holder that should be its primary once all holders are in sync. That node has
// an offset of 10. So its share of the 99 ordinary primaries falls to 17.25, and that of the others rises to 27.25.
// Near reads add to the offset of the node that answers them.
//
// With groups, each partition also has a group, whose nodes should hold it. A copy on another node is borrowed.

// placedNode is a member in the working state of Plan.
type placedNode struct {
	replica       Replica
	zone          int32
	machine       int32 // lies in one zone
	causeInput    cause.Node
	hashSeed      uint64 // seeds rendezvous hashing
	keepsCopies   bool   // its copies survive: it is not out
	draining      bool
	hasShare      bool // it is neither out, draining nor yielding
	acceptsCopies bool // has a share, and is fit or reluctant: may receive copies for any reason
	alive         bool // neither out nor down
	growing       bool // see PlanOptions.Growing
	standing      Standing
	primaryRank   int

	group int32 // index in placer.groups, or none
	// Its group gives it clearly less than its share, or clearly more.
	underfilledByGroup, overfilledByGroup bool

	freeSpace          Room // space left after the copies that the plan has added so far
	lacksSpace         bool
	groupReservedBytes int64 // bytes of the copies that are moving to its group

	copies, primaries quota
	largeWeight       float64 // weight of its large copies in the plan so far
	nearReadWeight    float64 // weight of its near reads
}

// adjustCopyCount records that n has gained (1) or lost (-1) a copy of part.
func (n *placedNode) adjustCopyCount(part *placedPartition, change int) {
	n.copies.adjustCount(part.largeWeight, change)
	n.largeWeight += float64(change) * part.largeWeight
}

// fillGoal is the number of ordinary copies up to which n takes copies, and down to which it gives them.
func (n *placedNode) fillGoal() int {
	if n.growing {
		return int(n.copies.share)
	}
	return n.copies.minLoad
}

// canAccept reports whether n may get a copy of part for any reason.
func (n *placedNode) canAccept(part *placedPartition) bool {
	return n.acceptsCopies && n.checkSpace(part)
}

// checkSpace reports whether n has ample room for a copy of part. If not, it records that.
func (n *placedNode) checkSpace(part *placedPartition) bool {
	n.lacksSpace = n.lacksSpace || part.bytes > n.freeSpace.Ample
	return part.bytes <= n.freeSpace.Ample
}

func (n *placedNode) reserveSpace(bytes int64) {
	n.freeSpace = Room{n.freeSpace.Ample - bytes, n.freeSpace.Tight - bytes}
}

// holder is a copy of a partition in the plan.
type holder struct {
	node    int32
	hasData bool // it is in sync today
	joining bool // it is joining today; if neither is set, the plan adds it
}

// placedPartition is a partition in the working state of Plan.
type placedPartition struct {
	id              PartitionID
	holders         []holder
	primary         int32 // node, or none
	preferredNode   int32 // preferred node, or none
	bytes           int64 // size of one copy
	bestPrimaryRank int   // the best among its holders with data, as primaries
	fullyReplicated bool  // at least placer.copiesPerPartition in-sync copies are alive
	stable          bool  // the same, and none is joining: one copy may move
	copyEvicted     bool  // a copy with data has moved in this plan
	keepsSource     bool  // its only copy stays until the successor has the data, but no longer counts as load
	offline         bool
	intent          Intent
	destination     []int32 // nodes, see plan_destination.go; nil: not known

	hotWeight, largeWeight float64 // its weights; 0: it is ordinary
	group                  int32   // index in placer.groups, or none
	returningToGroup       bool    // a copy moves there in this plan, or is moving
	desiredPrimary         int32   // a node if the partition is hot, or none
}

const none = int32(-1)

// placer is the working state of Plan. Nodes are numbered in the order of their names, and partitions are visited in a
// fixed order. So equal inputs give equal plans.
type placer struct {
	nodes              []placedNode
	nodeIndex          map[NodeID]int32
	zoneCount          int
	machineCount       int
	partitions         []placedPartition
	partitionsByNode   [][]int32 // sorted partitions of each node, see indexCopies; nil until a step needs them
	copiesPerPartition int       // Settings.Replicas, or fewer if there are fewer nodes
	preferredNodes     []NodeID
	equalShares        bool // all nodes with a share have the same one
	initialLayout      bool // nothing is stored yet, so every copy counts as caught up
	nodeCosts          []float64

	replicas          int // Settings.Replicas
	hasPrimaryZones   bool
	hot, large        heavySet
	maxHotMoveBytes   int64
	groups            []group // nil: the plan has none
	groupsLend        bool    // a node is underfilled or overfilled by its group, so copies may leave their groups for balance
	returningToGroups bool    // the plan moves a copy to its group

	allowsReturns bool      // Intent.Visited does not bind
	refusedReturn bool      // Intent.Visited has ruled out a receiver
	retainedRatio []float64 // see measureRetainedCopies; nil: all copies are on nodes with a share, or can move there
}

func newPlacer(settings Settings, members []Member, options PlanOptions, initial bool) (*placer, error) {
	p := &placer{preferredNodes: options.Preferred, initialLayout: initial, replicas: int(settings.Replicas), hasPrimaryZones: settings.PrimaryZones != ""}
	if err := p.addNodes(settings, members, options); err != nil {
		return nil, err
	}
	var counting []NodeID
	keeping := 0
	for i := range p.nodes {
		if p.nodes[i].keepsCopies && !p.nodes[i].draining {
			counting = append(counting, p.nodes[i].replica.Node)
		}
		keeping += oneIf(p.nodes[i].keepsCopies)
	}
	if p.preferredNodes == nil && len(counting) > 0 {
		owners, err := Preferred(counting, settings.Partitions)
		if err != nil {
			return nil, err
		}
		p.preferredNodes = owners
	}
	if p.preferredNodes != nil && len(p.preferredNodes) != int(settings.Partitions) {
		return nil, fmt.Errorf("%w: %d preferred owners for %d partitions", ErrBadPartition, len(p.preferredNodes),
			settings.Partitions)
	}
	p.copiesPerPartition = min(int(settings.Replicas), keeping)
	p.partitions = make([]placedPartition, settings.Partitions)
	p.setCopyBounds()
	p.equalShares = true
	first := 0.0
	for i := range p.nodes {
		q := &p.nodes[i].copies
		q.fairShare, first = q.share, cmp.Or(first, q.share)
		p.equalShares = p.equalShares && (q.share == 0 || q.share == first)
	}
	p.nodeCosts = make([]float64, len(p.nodes))
	for i := range p.partitions {
		owner := none
		if p.preferredNodes != nil {
			owner = p.indexOfNode(p.preferredNodes[i])
		}
		p.partitions[i] = placedPartition{id: PartitionID(i), primary: none, desiredPrimary: none, group: none, preferredNode: owner, fullyReplicated: true, stable: true}
		p.partitions[i].intent = options.Intents[PartitionID(i)]
		if options.Bytes != nil && len(options.Rooms) > 0 {
			p.partitions[i].bytes = int64(options.Bytes(PartitionID(i)))
		}
	}
	p.hot = p.newHeavySet(options.Weights.Load, 1, p.nearReadWeight(func(*placedNode) bool { return true }), func(part *placedPartition) *float64 { return &part.hotWeight })
	p.large = p.newHeavySet(options.Weights.Bytes, p.copiesPerPartition, 0, func(part *placedPartition) *float64 { return &part.largeWeight })
	p.maxHotMoveBytes = int64(min(options.Weights.MovableBytes, math.MaxInt64))
	return p, nil
}

func (p *placer) addNodes(settings Settings, members []Member, options PlanOptions) error {
	members = slices.Clone(members)
	slices.SortFunc(members, func(a, b Member) int { return cmp.Compare(a.Node, b.Node) })
	if len(members) > MaxMembers {
		return fmt.Errorf("%w: %d members, at most %d", ErrMembers, len(members), MaxMembers)
	}
	p.nodes = make([]placedNode, len(members))
	p.nodeIndex = make(map[NodeID]int32, len(members))
	zones, machines := keyNumbers{}, keyNumbers{}
	for i, m := range members {
		if _, twice := p.nodeIndex[m.Node]; twice || m.Node == "" {
			return fmt.Errorf("%w: %q twice, or a member without a name", ErrMembers, m.Node)
		}
		p.nodeIndex[m.Node] = int32(i)
		zone, machine := failureDomains(&m)
		keeps, drains, standing := !slices.Contains(options.Out, m.Node), m.State == MemberDraining, m.Standing()
		switch {
		case !keeps:
			standing = StandingFailed
		case slices.Contains(options.Closed, m.Node):
			standing = max(standing, StandingAway)
		}
		counts := keeps && !drains && !slices.Contains(options.Yielding, m.Node)
		room, limited := options.Rooms[m.Node]
		if !limited {
			room = Room{math.MaxInt64, math.MaxInt64}
		}
		p.nodes[i] = placedNode{
			replica:        m.Replica(),
			zone:           zones.numberOf(zone),
			group:          none,
			machine:        machines.numberOf(machine),
			hashSeed:       xxhash.Sum64String(string(m.Node)),
			copies:         quota{weight: float64(cmp.Or(m.Weight, DefaultWeight))},
			causeInput:     cause.Node{Evacuating: !counts},
			growing:        settings.GroupSize == 0 && slices.Contains(options.Growing, m.Node),
			keepsCopies:    keeps,
			draining:       drains,
			hasShare:       counts,
			acceptsCopies:  counts && standing <= StandingReluctant,
			standing:       standing,
			primaryRank:    settings.PrimaryRank(standing, m.Zone),
			freeSpace:      room,
			nearReadWeight: float64(options.Weights.Near[m.Node]),
			alive:          keeps && m.State != MemberDown,
		}
		p.nodes[i].causeInput.Zone, p.nodes[i].causeInput.Machine = SplitZone(m.Zone)
	}
	p.zoneCount, p.machineCount = len(zones), len(machines)
	return nil
}

// failureDomains returns keys for the zone and the machine of m. A node without a machine is a machine of its own. A
// machine without a zone is a zone of its own.
func failureDomains(m *Member) (zoneKey, machineKey string) {
	own := "node " + string(m.Node)
	zone, machine := SplitZone(m.Zone)
	switch {
	case machine != "":
		return "zone " + cmp.Or(zone, machine), "machine " + m.Zone
	case zone != "":
		return "zone " + zone, own
	}
	return own, own
}

// keyNumbers numbers keys from 0, in the order of their first use.
type keyNumbers map[string]int32

func (n keyNumbers) numberOf(key string) int32 {
	if _, known := n[key]; !known {
		n[key] = int32(len(n))
	}
	return n[key]
}

func (p *placer) indexOfNode(id NodeID) int32 {
	if i, ok := p.nodeIndex[id]; ok {
		return i
	}
	return none
}

// setCopyBounds derives the bounds of every node from its share of the ordinary copies. A node with more than its share of the large copies
// gets fewer ordinary ones.
func (p *placer) setCopyBounds() {
	for i := range p.nodes {
		p.nodes[i].copies.heavyOffset = p.large.asOrdinaryPartitions(p.nodes[i].largeWeight)
	}
	p.computeCopyShares(len(p.partitions) - len(p.large.parts))
	for i := range p.nodes {
		p.nodes[i].copies.setBounds(p.copyTolerance())
	}
}

// copyTolerance is that of copies. The first layout has none, because evenness costs no moves there.
func (p *placer) copyTolerance() float64 { return balanceTolerance * float64(oneIf(!p.initialLayout)) }

// survivingNode returns the node of r, or none if that copy is lost.
func (p *placer) survivingNode(r Replica) int32 {
	if at := p.indexOfNode(r.Node); at != none && p.nodes[at].keepsCopies && p.nodes[at].replica == r {
		return at
	}
	return none
}

// loadPartitions reads the surviving copies and the joiners of all partitions into the plan.
func (p *placer) loadPartitions(partitions []Partition) {
	for i := range partitions {
		from, to := &partitions[i], &p.partitions[i]
		alive := 0
		to.holders = make([]holder, 0, max(len(from.InSync), p.copiesPerPartition)+1)
		for _, r := range from.InSync {
			at := p.survivingNode(r)
			if at == none {
				continue
			}
			to.holders = append(to.holders, holder{node: at, hasData: true})
			alive += oneIf(p.nodes[at].alive)
			if r == from.Primary {
				to.primary = at
			}
		}
		if len(to.holders) == 0 {
			to.offline = true
			continue
		}
		to.fullyReplicated, to.stable = alive >= p.copiesPerPartition, alive >= p.copiesPerPartition
		for _, r := range from.Joining {
			if at := p.survivingNode(r); at != none && !p.nodes[at].draining && !to.hasCopyOn(at) {
				to.holders, to.stable = append(to.holders, holder{node: at, joining: true}), false
				p.nodes[at].reserveSpace(to.bytes)
			}
		}
		for _, h := range to.holders {
			p.nodes[h.node].adjustCopyCount(to, 1)
		}
		if to.hotWeight > 0 {
			to.desiredPrimary = to.primary
		}
	}
	p.measureRetainedCopies()
	if len(p.large.parts) > 0 || p.retainedRatio != nil {
		p.setCopyBounds()
	}
}

// run takes the steps of a plan. Each step builds on the results of the earlier ones.
func (p *placer) run(t *Table) {
	p.restoreRedundancy(t)
	p.returnCopiesToGroups()
	p.balanceLarge()
	p.balanceHotWithMoves()
	p.fillUnderloaded()
	p.shedOverloaded()
	p.choosePrimaries()
}

// restoreRedundancy takes the steps that come before all moves for balance.
func (p *placer) restoreRedundancy(t *Table) {
	p.dropReplacedCopies()
	if t.Settings.GroupSize > 0 {
		p.addGroups(t.Grouped())
		p.assignGroups()
	}
	p.addMissingCopies()
	p.balanceHotByHandover() // runs before copies are dropped, so that a copy stays that has come for its load
	p.dropSurplus()
	p.evacuateNodes(ReasonDrain)
	p.spreadZones()
	p.evacuateNodes(ReasonBalance) // runs after the zones, so that it takes no place that would add one
}

// buildTarget converts the plan to a Target.
func (p *placer) buildTarget(now []Partition) *Target {
	t := &Target{Placements: make([]Placement, len(p.partitions)), Nodes: make([]NodeTarget, len(p.nodes))}
	arena := make([]Replica, 0, len(p.partitions)*p.copiesPerPartition)
	for i := range p.partitions {
		from, to := &p.partitions[i], &t.Placements[i]
		if p.preferredNodes != nil {
			to.Preferred = p.preferredNodes[i]
		}
		if from.offline {
			to.Holders, to.Primary, to.Offline = now[i].InSync, now[i].Primary, true
			continue
		}
		slices.SortFunc(from.holders, func(a, b holder) int { return cmp.Compare(a.node, b.node) })
		start := len(arena)
		for _, h := range from.holders {
			arena = append(arena, p.nodes[h.node].replica)
			to.Later += oneIf(from.returningToGroup && p.isOutsideGroup(from, h.node))
		}
		to.Holders = arena[start:len(arena):len(arena)]
		to.Primary = p.nodes[from.primary].replica
		if from.desiredPrimary != none {
			to.Lead = p.nodes[from.desiredPrimary].replica
		}
		if from.group != none {
			to.Group = p.groups[from.group].number
		}
		if now != nil {
			to.Reason = p.changeReason(to, &now[i])
		}
	}
	for i := range p.nodes {
		n := &p.nodes[i]
		t.Nodes[i] = NodeTarget{
			Node: n.replica.Node, Share: n.copies.share + float64(n.copies.heavyCount), Copies: n.copies.load + n.copies.heavyCount,
			Primaries: n.primaries.load + n.primaries.heavyCount, Cramped: n.lacksSpace,
			BytesShare: n.copies.fairShare / float64(len(p.partitions)), LoadShare: n.primaries.fairShare / float64(len(p.partitions)),
		}
		if n.copies.belowMin() || n.copies.aboveMax() {
			t.Nodes[i].Off = int(math.Ceil(math.Abs(float64(n.copies.load) - n.copies.share)))
		}
	}
	return t
}

// changeReason returns why a partition should change to its placement.
func (p *placer) changeReason(placed *Placement, now *Partition) Reason {
	adds, drops := placed.Adds(now), placed.Drops(now)
	switch {
	case len(adds)+len(drops) == 0:
		return ReasonLead * Reason(oneIf(placed.Primary != now.Primary))
	case len(adds) > len(drops) && len(now.InSync) < p.copiesPerPartition:
		return ReasonRepair
	}
	from := slices.Concat(drops, now.InSync)[0] // a single copy stays until its successor has the data
	return Reason(cause.OfMove(from, append(adds, from)[0], now.InSync, func(r Replica) *cause.Node {
		if at := p.survivingNode(r); at != none {
			return &p.nodes[at].causeInput
		}
		return nil
	}))
}
