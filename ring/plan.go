package ring

import (
	"errors"
	"fmt"
	"slices"
)

var (
	// ErrNotFormed says that the cluster has no partitions yet; Initial creates them.
	ErrNotFormed = errors.New("ring: the cluster has not formed")
	// ErrTooFewMembers says that fewer nodes are up than a write needs.
	ErrTooFewMembers = errors.New("ring: too few storage nodes")
)

// Reason says why a partition's target differs from its current state.
// Steps should be taken in the order of their reasons.
type Reason uint8

// The reasons.
const (
	ReasonNone    Reason = iota // nothing changes
	ReasonRepair                // a re-replication: copies are missing
	ReasonDrain                 // a draining node moves copies to others
	ReasonSpread                // too many copies share a machine or a zone
	ReasonBalance               // nodes are above or below their share
	ReasonLead                  // only the primary changes
)

func (r Reason) String() string {
	names := [...]string{"none", "repair", "drain", "spread", "balance", "lead"}
	if int(r) < len(names) {
		return names[r]
	}
	return "unknown"
}

// Placement is where one partition should be.
type Placement struct {
	// Holders are the replicas that should be in sync in the end, without any others. They are sorted by node. There
	// are Settings.Replicas of them, or fewer if nodes are missing. At most one live in-sync replica of today is not
	// among them.
	Holders []Replica
	// Primary is one of Holders that is in sync today, so it may take over at once.
	Primary Replica
	// Lead is one of Holders that should be primary once all of them are in sync. It is zero unless the partition is hot.
	Lead Replica
	// Later is the number of further copies that later plans move, because the partition is on its way to another group.
	Later int
	// Destination has the holders after all later plans. It is nil unless the plan has looked ahead.
	Destination []Replica
	// Group is the Member.Group whose nodes should hold the partition; 0: the plan has no groups.
	Group uint32
	// Preferred is the choice of the consistent-hash ring.
	Preferred NodeID
	// Reason says why the partition should change.
	Reason Reason
	// Offline says that no in-sync copy survives. Holders and Primary are then unchanged: only an operator can decide
	// more.
	Offline bool
}

// Adds returns the holders that are not in sync in p yet.
func (l *Placement) Adds(p *Partition) []Replica { return without(l.Holders, p.InSync) }

// Drops returns the in-sync replicas of p that should leave once all Adds are in sync.
func (l *Placement) Drops(p *Partition) []Replica { return without(p.InSync, l.Holders) }

func without(set, other []Replica) []Replica {
	var rest []Replica
	for _, r := range set {
		if !slices.Contains(other, r) {
			rest = append(rest, r)
		}
	}
	return rest
}

// NodeTarget is what one node should end up with.
type NodeTarget struct {
	Node      NodeID
	Share     float64 // copies that it should hold; 0 for a node that is draining, yielding or out
	Copies    int
	Primaries int
	Cramped   bool // a copy did not fit on it
	Off       int  // copies by which it stays short of Share, or above it; 0: it is within the slack
	// BytesShare is the part of all partitions' bytes of which it should hold a copy. LoadShare is the part of all requests that it
	// should serve. Both are from 0 to 1.
	BytesShare, LoadShare float64
}

// Target is where every partition should be. It depends on the partition map and the options alone.
type Target struct {
	Version    uint64      // version of the partition map that it was computed for
	Placements []Placement // Placements[i] is partition i's
	Nodes      []NodeTarget
	// Held is the number of partitions whose moves for balance would return a copy (see Intent.Visited). It is 0 until
	// no other move is left.
	Held int
}

// Room is how many more bytes a node can take, joiners not subtracted. Negative numbers admit not even an empty copy.
type Room struct {
	Ample int64 // space for any move
	Tight int64 // space for a re-replication that has no other place
}

// PlanOptions are the inputs of Plan besides the partition map.
type PlanOptions struct {
	// Out lists the members that have been down for so long that their copies count as lost. Other members that are
	// down keep their copies and get no new ones. The order does not matter, and unknown members are ignored.
	Out []NodeID
	// Closed lists members that are away: they keep their copies but get no new ones and no primaries, although they are
	// up. The order does not matter, and unknown members are ignored.
	Closed []NodeID
	// Yielding lists members without a share. Each of their copies moves if a better node has room for it, and the partition
	// keeps its number of zones.
	Yielding []NodeID
	// Growing lists members that are filled up to their whole share. If a join stopped at the lower bound, the old
	// nodes would all stay at the upper one, and limit the cluster. With groups, their shares decide instead.
	Growing []NodeID
	// Rooms has the disk space of members, and Bytes returns the size of a copy. A member without an entry has no limit.
	Rooms map[NodeID]Room
	Bytes func(PartitionID) uint64
	// Preferred is the result of the function Preferred for the members that are neither draining nor out. If it is
	// nil, Plan computes it.
	Preferred []NodeID
	// Weights name the heavy partitions.
	Weights Weights
	// Intents has the partitions whose earlier moves matter for this plan.
	Intents map[PartitionID]Intent
	// LookAhead lets a plan with groups or large partitions take only steps that later plans will not revise. It takes
	// several times as long.
	LookAhead bool
}

// Plan returns where every partition should be, and moves as little as it can. It is pure and does not depend on the
// order of any input. The rules, the most important first:
//
//  1. Every surviving copy stays, except for the moves below. A partition takes part in at most one move in a plan, and
//     only if its in-sync set is complete and alive. So a plan costs at most one live copy of three. Surplus copies
//     that are down may leave together.
//  2. Joiners count as copies, so a plan continues the moves in progress instead of choosing other nodes. If a
//     partition has too many copies with them, the one that its Intent names leaves, or else the one that it needs
//     least. Missing copies are refilled, in
//     partitions with the fewest copies first. The preferred owner gets the copy unless another node lacks far more;
//     otherwise weighted rendezvous hashing chooses the node. Copies are spread over zones, and no node gets more than
//     ceil(share·1.05).
//  3. Draining and yielding nodes move their copies to others.
//  4. A machine or zone that holds more than its part of a partition moves one copy to another one.
//  5. A node below floor(share·0.95) is filled up to that number, from the most loaded holders. The partitions that
//     prefer the node come first. A growing node is filled up to floor(share). A node above ceil(share·1.05) is
//     drained down to that number.
//  6. Only the in-sync replicas of the best Settings.PrimaryRank are primaries. A primary stays, or moves to the preferred
//     owner within a slack of 1%.
//  7. Heavy partitions are evened out by their weights: the copies of large ones, and the primaries of hot ones. Rules 5 and 6
//     count only the ordinary partitions, and the shares make up for what the heavy ones and near reads leave uneven.
//  8. With Settings.GroupSize, the copies of a partition prefer the nodes of one group. Rules 1 to 4 come first.
//
// A node gets only copies that fit. A node that stands aside gets one only by rules 2 and 3, if no better node can.
//
// If each plan is carried out before the next one is made, nothing is left to move after a few rounds. With groups and
// heavy partitions, only Intent.Visited guarantees that.
func Plan(t *Table, options PlanOptions) (*Target, error) {
	if options.LookAhead && (t.Settings.GroupSize > 0 || len(options.Weights.Bytes.Heavy) > 0) {
		if target, err := planTowardsDestinations(t, options); target != nil || err != nil {
			return target, err
		}
	}
	p, err := loadPlacer(t, options)
	if err != nil {
		return nil, err
	}
	p.run(t)
	target := p.buildTarget(t.Partitions)
	target.Version = t.Version
	if p.refusedReturn && p.countMovingPartitions() == 0 {
		if p, err = loadPlacer(t, options); err != nil {
			return nil, err
		}
		p.allowsReturns = true
		p.run(t)
		target.Held = p.countMovingPartitions()
	}
	return target, nil
}

func loadPlacer(t *Table, options PlanOptions) (*placer, error) {
	if !t.Formed() {
		return nil, ErrNotFormed
	}
	p, err := newPlacer(t.Settings, t.Members, options, false)
	if err == nil {
		p.loadPartitions(t.Partitions)
	}
	return p, err
}

// Leaders returns the replica that should be primary of each partition, by the rules of Plan, with all copies where
// they are. Primaries return to these replicas after failures and restarts. Each of them is in sync today. For a
// partition without a surviving copy, the result is the current primary. If each result is carried out before the next
// call, nothing is left to move after a few rounds.
func Leaders(t *Table, options PlanOptions) ([]Replica, error) {
	p, err := loadPlacer(t, options)
	if err != nil {
		return nil, err
	}
	p.balanceHotByHandover()
	p.choosePrimaries()
	leaders := make([]Replica, len(t.Partitions))
	for i := range leaders {
		leaders[i] = t.Partitions[i].Primary
		if !p.partitions[i].offline {
			leaders[i] = p.nodes[p.partitions[i].primary].replica
		}
	}
	return leaders, nil
}

// Initial returns the first layout of a cluster, under epoch 1. All copies are in sync from the start, since there is
// nothing to copy. Members that are not up get nothing. Initial fails with ErrTooFewMembers if fewer than
// Settings.MinInSync members are up.
func Initial(settings Settings, members []Member) ([]Partition, error) {
	if err := settings.Validate(); err != nil {
		return nil, err
	}
	up := slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return m.State != MemberUp })
	slices.SortFunc(up, func(a, b Member) int { return compareMember(a, b.Node) })
	if len(up) < int(settings.MinInSync) {
		return nil, fmt.Errorf("%w: %d up, min_insync is %d", ErrTooFewMembers, len(up), settings.MinInSync)
	}
	p, err := newPlacer(settings, up, PlanOptions{}, true)
	if err != nil {
		return nil, err
	}
	p.run(&Table{Settings: settings, Members: up})
	target := p.buildTarget(nil)
	partitions := make([]Partition, settings.Partitions)
	for i := range partitions {
		placed := &target.Placements[i]
		partitions[i] = Partition{
			ID: PartitionID(i), Epoch: NewEpoch(0, 1), Primary: placed.Primary, InSync: slices.Clone(placed.Holders),
		}
	}
	return partitions, nil
}
