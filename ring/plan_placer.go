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
//  1. Each node's share is 75 copies. Its quota allows 71 (low) to 79 (high). Without this slack, each small change of a share would move
//     copies. tight is the share rounded up: a refill prefers nodes below it, so that the slack stays free.
//  2. fillLow gives n4 71 copies from the fullest holders. The others keep 76 or 77, so drainHigh has nothing to do.
//  3. choosePrimaries does the same with a share of 25 primaries, among the copies that have the data.
//
// Now partition 7 gets as many requests as ten others. It is heavy: hot by its requests, as another may be large by its bytes. Its lead is
// the holder that should be its primary once all holders are in sync. That node has an offset of 10. So its share of the 99 ordinary
// primaries falls to 17.25, and that of the others rises to 27.25. Near reads add to the offset of the node that answers them.
//
// With groups, each partition also has a group, whose nodes should hold it. A copy on another node is borrowed.

// placedNode is a member in the working state of Plan.
type placedNode struct {
	replica  Replica
	zone     int32
	machine  int32 // lies in one zone
	cause    cause.Node
	seed     uint64 // of rendezvous hashing
	keeps    bool   // its copies survive: it is not out
	drains   bool
	counts   bool // has a share: neither out, draining nor yielding
	receives bool // counts, and is fit or reluctant: may receive copies for any reason
	alive    bool // neither out nor down
	standing Standing
	rank     int // as a primary

	group int32 // or none
	// Its group gives it clearly less than its share, or clearly more.
	lends, overflows bool

	room     Room // after the copies that the plan has added so far
	cramped  bool
	promised int64 // bytes of the copies that are on their way to its group

	copies, primaries quota
	large             float64 // weight of its large copies in the plan so far
	near              float64 // weight of its near reads
}

// count notes that n has gained (1) or lost (-1) a copy of part.
func (n *placedNode) count(part *placedPartition, change int) {
	n.copies.count(part.large, change)
	n.large += float64(change) * part.large
}

// takes reports whether n may get a copy of part for any reason.
func (n *placedNode) takes(part *placedPartition) bool { return n.receives && n.fits(part) }

// fits reports whether n has ample room for a copy of part. If not, it notes that.
func (n *placedNode) fits(part *placedPartition) bool {
	n.cramped = n.cramped || part.bytes > n.room.Ample
	return part.bytes <= n.room.Ample
}

func (n *placedNode) reserve(bytes int64) { n.room = Room{n.room.Ample - bytes, n.room.Tight - bytes} }

// holder is a copy of a partition in the plan.
type holder struct {
	node   int32
	data   bool // it is in sync today
	coming bool // it is joining today; if neither is set, the plan adds it
}

// placedPartition is a partition in the working state of Plan.
type placedPartition struct {
	id       PartitionID
	holders  []holder
	primary  int32 // node, or none
	owner    int32 // preferred node, or none
	bytes    int64 // of one copy
	rank     int   // the best among its holders with data, as primaries
	enough   bool  // at least placer.copies in-sync copies are alive
	complete bool  // the same, and none is joining: one copy may move
	evicted  bool  // a copy with data has moved in this plan
	offline  bool

	hot, large float64 // its weights; 0: it is ordinary
	group      int32   // or none
	returning  bool    // a copy moves there in this plan, or is moving
	lead       int32   // of a hot partition, or none
}

const none = int32(-1)

// placer is the working state of Plan. Nodes are numbered in the order of their names, and partitions are visited in a
// fixed order. So equal inputs give equal plans.
type placer struct {
	nodes      []placedNode
	index      map[NodeID]int32
	zones      int
	machines   int
	partitions []placedPartition
	held       [][]int32 // sorted partitions of each node, see indexCopies; nil until a step needs them
	copies     int       // of each partition: Settings.Replicas, or fewer if there are fewer nodes
	preferred  []NodeID
	even       bool // all nodes with a share have the same one
	initial    bool // nothing is stored yet, so every copy counts as caught up
	costs      []float64

	replicas     int  // Settings.Replicas
	prefersZones bool // Settings.PrimaryZones has a zone
	hot, large   heavySet
	movableBytes int64
	groups       []group // nil: the plan has none
	returning    bool    // the plan moves a copy to its group
}

func newPlacer(settings Settings, members []Member, options PlanOptions, initial bool) (*placer, error) {
	p := &placer{preferred: options.Preferred, initial: initial, replicas: int(settings.Replicas), prefersZones: settings.PrimaryZones != ""}
	if err := p.addNodes(settings, members, options); err != nil {
		return nil, err
	}
	var counting []NodeID
	keeping := 0
	for i := range p.nodes {
		if p.nodes[i].keeps && !p.nodes[i].drains {
			counting = append(counting, p.nodes[i].replica.Node)
		}
		keeping += oneIf(p.nodes[i].keeps)
	}
	if p.preferred == nil && len(counting) > 0 {
		owners, err := Preferred(counting, settings.Partitions)
		if err != nil {
			return nil, err
		}
		p.preferred = owners
	}
	if p.preferred != nil && len(p.preferred) != int(settings.Partitions) {
		return nil, fmt.Errorf("%w: %d preferred owners for %d partitions", ErrBadPartition, len(p.preferred),
			settings.Partitions)
	}
	p.copies = min(int(settings.Replicas), keeping)
	p.partitions = make([]placedPartition, settings.Partitions)
	p.setBounds()
	p.even = true
	first := 0.0
	for i := range p.nodes {
		q := &p.nodes[i].copies
		q.fair, first = q.share, cmp.Or(first, q.share)
		p.even = p.even && (q.share == 0 || q.share == first)
	}
	p.costs = make([]float64, len(p.nodes))
	for i := range p.partitions {
		owner := none
		if p.preferred != nil {
			owner = p.find(p.preferred[i])
		}
		p.partitions[i] = placedPartition{id: PartitionID(i), primary: none, lead: none, group: none, owner: owner, enough: true, complete: true}
		if options.Bytes != nil && len(options.Rooms) > 0 {
			p.partitions[i].bytes = int64(options.Bytes(PartitionID(i)))
		}
	}
	p.hot = p.newHeavySet(options.Weights.Load, 1, p.near(func(*placedNode) bool { return true }), func(part *placedPartition) *float64 { return &part.hot })
	p.large = p.newHeavySet(options.Weights.Bytes, p.copies, 0, func(part *placedPartition) *float64 { return &part.large })
	p.movableBytes = int64(min(options.Weights.MovableBytes, math.MaxInt64))
	return p, nil
}

func (p *placer) addNodes(settings Settings, members []Member, options PlanOptions) error {
	members = slices.Clone(members)
	slices.SortFunc(members, func(a, b Member) int { return cmp.Compare(a.Node, b.Node) })
	if len(members) > MaxMembers {
		return fmt.Errorf("%w: %d members, at most %d", ErrMembers, len(members), MaxMembers)
	}
	p.nodes = make([]placedNode, len(members))
	p.index = make(map[NodeID]int32, len(members))
	zones, machines := numbering{}, numbering{}
	for i, m := range members {
		if _, twice := p.index[m.Node]; twice || m.Node == "" {
			return fmt.Errorf("%w: %q twice, or a member without a name", ErrMembers, m.Node)
		}
		p.index[m.Node] = int32(i)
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
			replica:  m.Replica(),
			zone:     zones.of(zone),
			group:    none,
			machine:  machines.of(machine),
			seed:     xxhash.Sum64String(string(m.Node)),
			copies:   quota{weight: float64(cmp.Or(m.Weight, DefaultWeight))},
			cause:    cause.Node{Leaves: !counts},
			keeps:    keeps,
			drains:   drains,
			counts:   counts,
			receives: counts && standing <= StandingReluctant,
			standing: standing,
			rank:     settings.PrimaryRank(standing, m.Zone),
			room:     room,
			near:     float64(options.Weights.Near[m.Node]),
			alive:    keeps && m.State != MemberDown,
		}
		p.nodes[i].cause.Zone, p.nodes[i].cause.Machine = SplitZone(m.Zone)
	}
	p.zones, p.machines = len(zones), len(machines)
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

// numbering numbers keys from 0, in the order of their first use.
type numbering map[string]int32

func (n numbering) of(key string) int32 {
	if _, known := n[key]; !known {
		n[key] = int32(len(n))
	}
	return n[key]
}

func (p *placer) find(id NodeID) int32 {
	if i, ok := p.index[id]; ok {
		return i
	}
	return none
}

// setBounds derives the bounds of every node from its share of the ordinary copies. A node with more than its share of the large copies
// gets fewer ordinary ones.
func (p *placer) setBounds() {
	for i := range p.nodes {
		p.nodes[i].copies.offset = p.large.inUnits(p.nodes[i].large)
	}
	p.fillMachineShares(len(p.partitions) - len(p.large.parts))
	for i := range p.nodes {
		p.nodes[i].copies.setBounds(p.slack())
	}
}

// slack is that of copies. The first layout has none, because evenness costs no moves there.
func (p *placer) slack() float64 { return slack * float64(oneIf(!p.initial)) }

// survivor returns the node of r, or none if that copy is lost.
func (p *placer) survivor(r Replica) int32 {
	if at := p.find(r.Node); at != none && p.nodes[at].keeps && p.nodes[at].replica == r {
		return at
	}
	return none
}

// load reads the surviving copies and the joiners of all partitions into the plan.
func (p *placer) load(partitions []Partition) {
	for i := range partitions {
		from, to := &partitions[i], &p.partitions[i]
		alive := 0
		to.holders = make([]holder, 0, max(len(from.InSync), p.copies)+1)
		for _, r := range from.InSync {
			at := p.survivor(r)
			if at == none {
				continue
			}
			to.holders = append(to.holders, holder{node: at, data: true})
			alive += oneIf(p.nodes[at].alive)
			if r == from.Primary {
				to.primary = at
			}
		}
		if len(to.holders) == 0 {
			to.offline = true
			continue
		}
		to.enough, to.complete = alive >= p.copies, alive >= p.copies
		for _, r := range from.Joining {
			if at := p.survivor(r); at != none && !p.nodes[at].drains && !to.holds(at) {
				to.holders, to.complete = append(to.holders, holder{node: at, coming: true}), false
				p.nodes[at].reserve(to.bytes)
			}
		}
		for _, h := range to.holders {
			p.nodes[h.node].count(to, 1)
		}
		if to.hot > 0 {
			to.lead = to.primary
		}
	}
	if len(p.large.parts) > 0 {
		p.setBounds()
	}
}

// run takes the steps of a plan. Each step builds on the results of the earlier ones.
func (p *placer) run(t *Table) {
	if t.Settings.GroupSize > 0 {
		p.addGroups(t.Grouped())
		p.assignGroups()
	}
	p.refill()
	p.levelHot() // before copies are dropped, so that a copy stays that has come for its load
	p.dropSurplus()
	p.moveOff(ReasonDrain)
	p.spreadZones()
	p.moveOff(ReasonBalance) // after the zones, so that it takes no place that would add one
	p.returnBorrowed()
	p.levelLarge()
	p.moveHot()
	p.fillLow()
	p.drainHigh()
	p.choosePrimaries()
}

// target converts the plan to a Target.
func (p *placer) target(now []Partition) *Target {
	t := &Target{Placements: make([]Placement, len(p.partitions)), Nodes: make([]NodeTarget, len(p.nodes))}
	arena := make([]Replica, 0, len(p.partitions)*p.copies)
	for i := range p.partitions {
		from, to := &p.partitions[i], &t.Placements[i]
		if p.preferred != nil {
			to.Preferred = p.preferred[i]
		}
		if from.offline {
			to.Holders, to.Primary, to.Offline = now[i].InSync, now[i].Primary, true
			continue
		}
		slices.SortFunc(from.holders, func(a, b holder) int { return cmp.Compare(a.node, b.node) })
		start := len(arena)
		for _, h := range from.holders {
			arena = append(arena, p.nodes[h.node].replica)
			to.Later += oneIf(from.returning && p.borrowed(from, h.node))
		}
		to.Holders = arena[start:len(arena):len(arena)]
		to.Primary = p.nodes[from.primary].replica
		if from.lead != none {
			to.Lead = p.nodes[from.lead].replica
		}
		if now != nil {
			to.Reason = p.reason(to, &now[i])
		}
	}
	for i := range p.nodes {
		n := &p.nodes[i]
		t.Nodes[i] = NodeTarget{
			Node: n.replica.Node, Share: n.copies.share + float64(n.copies.heavy), Copies: n.copies.load + n.copies.heavy,
			Primaries: n.primaries.load + n.primaries.heavy, Cramped: n.cramped,
			BytesShare: n.copies.fair / float64(len(p.partitions)), LoadShare: n.primaries.fair / float64(len(p.partitions)),
		}
		if n.copies.lacks() || n.copies.exceeds() {
			t.Nodes[i].Off = int(math.Ceil(math.Abs(float64(n.copies.load) - n.copies.share)))
		}
	}
	return t
}

// reason returns why a partition should change to its placement.
func (p *placer) reason(placed *Placement, now *Partition) Reason {
	adds, drops := placed.Adds(now), placed.Drops(now)
	switch {
	case len(adds)+len(drops) == 0:
		return ReasonLead * Reason(oneIf(placed.Primary != now.Primary))
	case len(adds) > len(drops) && len(now.InSync) < p.copies:
		return ReasonRepair
	}
	from := slices.Concat(drops, now.InSync)[0] // a single copy stays until its successor has the data
	return Reason(cause.OfMove(from, append(adds, from)[0], now.InSync, func(r Replica) *cause.Node {
		if at := p.survivor(r); at != none {
			return &p.nodes[at].cause
		}
		return nil
	}))
}
