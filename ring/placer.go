package ring

import (
	"cmp"
	"fmt"
	"math"
	"slices"
)

// placedNode is a member in the working state of Plan.
type placedNode struct {
	replica  Replica
	zone     int32
	machine  int32 // lies in one zone
	weight   float64
	keeps    bool // its copies survive: it is not out
	drains   bool
	counts   bool // has a share: neither out, draining nor yielding
	receives bool // counts, and is fit or reluctant: may receive copies for any reason
	alive    bool // neither out nor down
	standing Standing
	rank     int // as a primary

	room    Room // after the copies that the plan has added so far
	cramped bool

	share            float64 // copies it should hold
	low, tight, high int     // filled up to low; refilled up to tight, if necessary to high; drained down to high
	load             int     // copies it holds in the plan so far

	primaryShare            float64 // partitions of which it should be primary
	primaryLow, primaryHigh int     // hands primaries over down to primaryLow, takes them up to primaryHigh
	primaries               int
}

// ratio is the node's load after adding more copies, relative to its share.
func (n *placedNode) ratio(more int) float64 {
	if n.share == 0 {
		return math.Inf(1)
	}
	return float64(n.load+more) / n.share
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
	reason   Reason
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
	rendezvous *rendezvous
	initial    bool // nothing is stored yet, so every copy counts as caught up
	costs      []float64
}

func newPlacer(settings Settings, members []Member, options PlanOptions, initial bool) (*placer, error) {
	p := &placer{preferred: options.Preferred, initial: initial}
	if err := p.addNodes(settings, members, options); err != nil {
		return nil, err
	}
	var counting []NodeID
	keeping := 0
	for i := range p.nodes {
		if p.nodes[i].keeps && !p.nodes[i].drains {
			counting = append(counting, p.nodes[i].replica.Node)
		}
		if p.nodes[i].keeps {
			keeping++
		}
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
	p.setShares(int(settings.Replicas), int(settings.Partitions))
	p.rendezvous = newRendezvous(p.nodes)
	p.costs = make([]float64, len(p.nodes))
	p.partitions = make([]placedPartition, settings.Partitions)
	for i := range p.partitions {
		owner := none
		if p.preferred != nil {
			owner = p.find(p.preferred[i])
		}
		p.partitions[i] = placedPartition{id: PartitionID(i), primary: none, owner: owner, enough: true, complete: true}
		if options.Bytes != nil && len(options.Rooms) > 0 {
			p.partitions[i].bytes = int64(options.Bytes(PartitionID(i)))
		}
	}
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
		weight := m.Weight
		if weight == 0 {
			weight = DefaultWeight
		}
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
			machine:  machines.of(machine),
			weight:   float64(weight),
			keeps:    keeps,
			drains:   drains,
			counts:   counts,
			receives: counts && standing <= StandingReluctant,
			standing: standing,
			rank:     settings.PrimaryRank(standing, m.Zone),
			room:     room,
			alive:    keeps && m.State != MemberDown,
		}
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

// setShares derives the bounds of every node from its share.
func (p *placer) setShares(copies, partitions int) {
	fillMachineShares(p.nodes, p.zones, p.machines, copies, partitions)
	for i := range p.nodes {
		n := &p.nodes[i]
		n.low, n.tight, n.high = bounds(n.share, slack)
		if p.initial { // an even layout costs no transfers
			n.low, n.tight, n.high = bounds(n.share, 0)
		}
	}
}

func bounds(share, slack float64) (low, tight, high int) {
	return int(math.Floor(share * (1 - slack))), int(math.Ceil(share)), int(math.Ceil(share * (1 + slack)))
}

// load reads the surviving copies and the joiners of all partitions into the plan.
func (p *placer) load(partitions []Partition) {
	for i := range partitions {
		from, to := &partitions[i], &p.partitions[i]
		alive := 0
		to.holders = make([]holder, 0, max(len(from.InSync), p.copies)+1)
		for _, r := range from.InSync {
			at := p.find(r.Node)
			if at == none || !p.nodes[at].keeps || p.nodes[at].replica != r {
				continue
			}
			to.holders = append(to.holders, holder{node: at, data: true})
			if p.nodes[at].alive {
				alive++
			}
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
			if at := p.find(r.Node); at != none && p.nodes[at].keeps && !p.nodes[at].drains && p.nodes[at].replica == r && !to.holds(at) {
				to.holders, to.complete = append(to.holders, holder{node: at, coming: true}), false
				p.nodes[at].reserve(to.bytes)
			}
		}
		for _, h := range to.holders {
			p.nodes[h.node].load++
		}
	}
}

// run takes the steps of a plan. Each step builds on the results of the earlier ones.
func (p *placer) run() {
	p.refill()
	p.dropSurplus()
	p.moveOff(ReasonDrain)
	p.spreadZones()
	p.moveOff(ReasonBalance) // after the zones, so that it takes no place that would add one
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
		}
		to.Holders = arena[start:len(arena):len(arena)]
		to.Primary = p.nodes[from.primary].replica
		to.Reason = from.reason
		if to.Reason == ReasonNone && now != nil && to.Primary != now[i].Primary {
			to.Reason = ReasonLead
		}
	}
	for i := range p.nodes {
		n := &p.nodes[i]
		t.Nodes[i] = NodeTarget{Node: n.replica.Node, Share: n.share, Copies: n.load, Primaries: n.primaries, Cramped: n.cramped}
	}
	return t
}
