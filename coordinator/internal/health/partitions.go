package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kringdb/kring/coordinator/internal/plan"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// maxWaitReasons bounds the different explanations. If most nodes of a large cluster are down, each partition has its own.
const maxWaitReasons = 256

// waitReason is why a partition does not serve, and what helps.
type waitReason struct{ reason, remedy string }

var overflowWaitReason = waitReason{"they wait for further nodes", "start the nodes that 'kring members' shows as down"}

// Partitions returns the worst problem of each partition that has one, sorted by partition. It also returns what the
// partitions that do not serve wait for, the most frequent reason first.
func Partitions(in *Input) (problems []*kringv1.PartitionProblem, waits []*kringv1.Wait) {
	t, stalls := in.State.Table, stallsOf(in)
	byText := map[waitReason]*kringv1.Wait{}
	sound := plan.ReplicasWhere(t, func(m *ring.Member) bool {
		n := in.Nodes[m.Node]
		return !in.View.Doubtful(m) && len(n.Stalls) == 0 && !n.Load.GetDiskFull()
	})
	complete := int(max(t.Settings.Replicas, t.Settings.MinInSync, 1))
	for i := range t.Partitions {
		p := &t.Partitions[i]
		if len(p.InSync) >= complete && sound.HasAll(p.InSync) {
			continue
		}
		problem := problemOf(in, p, stalls[p.ID])
		if problem == nil {
			continue
		}
		problems = append(problems, problem)
		if problem.GetKind() == kringv1.PartitionProblem_KIND_UNDER_REPLICATED {
			continue
		}
		w := explainUnavailable(in, p, stalls[p.ID])
		if byText[w] == nil && len(waits) >= maxWaitReasons {
			w = overflowWaitReason
		}
		if byText[w] == nil {
			byText[w] = &kringv1.Wait{Reason: w.reason, Remedy: fencedRemedy(in, w.remedy)}
			waits = append(waits, byText[w])
		}
		byText[w].Partitions = append(byText[w].Partitions, uint32(p.ID))
	}
	slices.SortStableFunc(waits, func(a, b *kringv1.Wait) int { return cmp.Compare(len(b.GetPartitions()), len(a.GetPartitions())) })
	return problems, waits
}

// stallsOf returns the stalls that the present primaries report.
func stallsOf(in *Input) map[ring.PartitionID]*kringv1.Stall {
	out := map[ring.PartitionID]*kringv1.Stall{}
	for id := range in.Nodes {
		for _, stall := range in.Nodes[id].Stalls {
			for _, number := range stall.GetPartitions() {
				if p := in.State.Table.Partition(ring.PartitionID(number)); p != nil && p.Primary.Node == id {
					out[p.ID] = stall
				}
			}
		}
	}
	return out
}

// problemOf adds to plan.ProblemOf the partitions whose primary is up and refuses writes.
func problemOf(in *Input, p *ring.Partition, stall *kringv1.Stall) *kringv1.PartitionProblem {
	problem := plan.ProblemOf(in.State, in.View, in.Now, p)
	if problem != nil && problem.GetKind() != kringv1.PartitionProblem_KIND_UNDER_REPLICATED {
		return problem
	}
	blocked := func(since int64) *kringv1.PartitionProblem {
		return &kringv1.PartitionProblem{Partition: uint32(p.ID), Kind: kringv1.PartitionProblem_KIND_BLOCKED, SinceUnixMillis: since}
	}
	switch primary := in.Nodes[p.Primary.Node]; {
	case p.Short(int(in.State.Table.Settings.MinInSync)):
		return blocked(problem.GetSinceUnixMillis())
	case stall != nil:
		return blocked(primary.StalledSince.UnixMilli())
	}
	if full := nodeWithFullDisk(in, p); full != "" {
		return blocked(in.Nodes[full].StalledSince.UnixMilli())
	}
	return problem
}

// nodeWithFullDisk returns a node whose full disk makes p refuse writes, or "".
func nodeWithFullDisk(in *Input, p *ring.Partition) ring.NodeID {
	if in.Nodes[p.Primary.Node].Load.GetDiskFull() {
		return p.Primary.Node
	}
	for _, r := range p.InSync {
		if in.Nodes[r.Node].Load.GetDiskFull() && in.View[r.Node].Health != plan.Failed {
			return r.Node
		}
	}
	return ""
}

// copyStates sorts the replicas of a partition by what they can do.
type copyStates struct {
	live          int      // in-sync copies that are up
	down          []string // in-sync copies on nodes that may return
	lost          []string // in-sync copies on data directories that are refused
	hasLiveJoiner bool
	mayBeStarved  bool // one of down may only lack CPU time
}

func classifyCopies(in *Input, p *ring.Partition) copyStates {
	t, c := in.State.Table, copyStates{}
	up := func(r ring.Replica) bool { return t.Holds(r) && !in.View.Doubtful(t.Member(r.Node)) }
	for _, r := range p.InSync {
		switch {
		case up(r):
			c.live++
		case t.Holds(r):
			c.down, c.mayBeStarved = append(c.down, string(r.Node)), c.mayBeStarved || in.View[r.Node].MayRun
		default:
			c.lost = append(c.lost, string(r.Node))
		}
	}
	c.hasLiveJoiner = slices.ContainsFunc(p.Joining, up)
	return c
}

// explainUnavailable returns why a partition does not serve. It is the only source of these texts.
func explainUnavailable(in *Input, p *ring.Partition, stall *kringv1.Stall) waitReason {
	c, needed := classifyCopies(in, p), int(in.State.Table.Settings.MinInSync)
	primary, down := string(p.Primary.Node), strings.Join(c.down, ", ")
	primaryUp := !slices.Contains(c.down, primary) && !slices.Contains(c.lost, primary)
	switch cause := stall.GetCause(); {
	case c.live == 0 && len(c.down) == 0:
		return waitReason{"every in-sync copy is lost", "run 'kring recover'"}
	case c.live == 0 && c.mayBeStarved:
		return waitReason{"every in-sync copy is down: " + down, "check that these nodes run, and that their machines and the coordinators' are not overloaded"}
	case c.live == 0:
		return waitReason{"every in-sync copy is down: " + down, "start one of these nodes; if their disks are lost, run 'kring recover'"}
	case primaryUp && (cause == kringv1.Stall_CAUSE_LOG_END || cause == kringv1.Stall_CAUSE_SET_BACK):
		return explainStall(primary, stall)
	case c.live < min(needed, len(p.InSync)) || p.Short(needed):
		return explainTooFewCopies(&c, needed, in.State.Table.Settings.Replicas)
	case !primaryUp:
		return waitReason{"the primary " + primary + " is down", "none: another replica takes over within seconds"}
	case stall != nil:
		return explainStall(primary, stall)
	}
	if full := string(nodeWithFullDisk(in, p)); full != primary && full != "" {
		return waitReason{"the disk of " + full + " is full", "free space on " + full + ", delete keys, or add a node; to write with fewer copies, stop " + full}
	}
	return waitReason{"the disk of the primary " + primary + " is full", "free space on " + primary + ", delete keys, or add a node"}
}

func explainTooFewCopies(c *copyStates, needed int, replicas uint32) waitReason {
	w := waitReason{reason: fmt.Sprintf("a write needs %d in-sync copies, and only %d can be used", needed, c.live)}
	if len(c.down) > 0 {
		w.reason += "; down: " + strings.Join(c.down, ", ")
	}
	if len(c.lost) > 0 {
		w.reason += "; data directory lost: " + strings.Join(c.lost, ", ")
	}
	switch {
	case c.hasLiveJoiner:
		w.remedy = "wait until another copy has caught up; 'kring rebalance limits' shows the rate"
	case len(c.down) > 0:
		w.remedy = "start " + strings.Join(c.down, " or ") + ", or add a node"
	default:
		w.remedy = fmt.Sprintf("start or add a node, or accept fewer copies: 'kring replicas %d --min-insync %d'", replicas, c.live)
	}
	return w
}

func explainStall(primary string, stall *kringv1.Stall) waitReason {
	other := stall.GetNodeId()
	switch stall.GetCause() {
	case kringv1.Stall_CAUSE_NO_EPOCH:
		return waitReason{"the primary " + primary + " has restarted, and lacks the new partition map", "check that it reaches the coordinators"}
	case kringv1.Stall_CAUSE_SILENT:
		return waitReason{"the primary " + primary + " gets no answer from " + other, "start " + other + ", or check the network between them"}
	case kringv1.Stall_CAUSE_LOG_END:
		return waitReason{
			"the primary " + primary + " has restarted, and waits for " + other + ", which may have newer writes",
			"start " + other + ", with an empty directory if its disk is lost; " +
				"after 5 minutes, the partition continues without it if enough other copies can be in sync, " +
				"and writes that only " + other + " has are lost",
		}
	case kringv1.Stall_CAUSE_SET_BACK:
		return waitReason{
			"the data directory of " + other + " was replaced by an older copy",
			"start the other in-sync nodes, then start " + other + " with an empty directory",
		}
	case kringv1.Stall_CAUSE_SHORT:
		return waitReason{"the primary " + primary + " has too few in-sync copies", "wait until another copy has caught up"}
	default:
		return waitReason{"the primary " + primary + " brings the other copies up to its log", "wait; if it lasts, check the disks and the log of " + primary}
	}
}
