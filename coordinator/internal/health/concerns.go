package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/wording"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/access"
	"github.com/kringdb/kring/ring/concern"
)

const (
	// maxClockSkew is how wrong a wall clock may be. It allows for the delay of the message that reports it.
	maxClockSkew = 2 * time.Second
	// maxBackupLag is how old the newest moment of a continuous backup may be. It reports every 5 s, and a failover or a
	// restart takes some more.
	maxBackupLag = 30 * time.Second
	// Bounds of what one member reports.
	maxReportedConcerns = 16
	maxTextBytes        = 512
)

type concernList []*kringv1.Concern

// add adds a copy of c for a member.
func (l *concernList) add(member string, c *kringv1.Concern) {
	cut := func(text string) string { return state.Cut(text, maxTextBytes) }
	*l = append(*l, &kringv1.Concern{
		Kind: cut(c.GetKind()), Member: member, Degrades: c.GetDegrades(),
		Reason: strings.TrimSpace(member + " " + cut(c.GetReason())), Remedy: cut(c.GetRemedy()),
	})
}

// Concerns returns the concerns of all members and of the cluster. Those that degrade it come first. waits is the
// result of Partitions.
func Concerns(in *Input, waits []*kringv1.Wait) []*kringv1.Concern {
	var l concernList
	l.addUnavailablePartitions(waits)
	l.addSlowNodes(in)
	for i := range in.Coordinators {
		l.addCoordinatorConcerns(&in.Coordinators[i])
	}
	for i := range in.State.Table.Members {
		l.addNodeConcerns(in, in.State.Table.Members[i].Node)
	}
	for i := range in.Gateways {
		l.addMemberConcerns("gateway "+in.Gateways[i].ID, &in.Gateways[i])
	}
	l.addSharedFailureDomains(in.State.Table)
	l.addUnnamedMachines(in)
	l.addHeavyPartitions(in)
	l.addBalancePaused(in)
	if access.IsIneffective(in.State.Access) {
		l.add("", concern.New(concern.OpenAccess, "give all clients tokens, and run 'kring token revoke anonymous'",
			"the cluster has tokens, but requests without one may do everything"))
	}
	l.addHeldMoves(in)
	l.addTooFewPartitions(in.State.Table)
	l.addStoppedBackups(in)
	l.addDataLossConcerns(in)
	l.addOutdatedJobs(in)
	l.addUncertainSettings(in)
	l.addFenceConcerns(in)
	l.adaptRemediesToFence(in)
	for _, c := range in.Clashes {
		l.add(c.GetMember(), concern.New(concern.Clash, "stop the processes after the first, or give them an ID and a directory of their own",
			"runs at %s and %s", c.GetAddress(), strings.Join(c.GetOthers(), ", ")))
	}
	if level := in.Level; level.GetNow() < level.GetNewest() && len(level.GetHeldBack()) == 0 && in.State.Table.Formed() {
		l.add("", concern.New(concern.Level, "run 'kring level raise'; older releases cannot return after that",
			"the cluster level is %d, and can be raised to %d", level.GetNow(), level.GetNewest()))
	}
	rank := map[bool]int{true: 0, false: 1}
	slices.SortStableFunc(l, func(a, b *kringv1.Concern) int { return cmp.Compare(rank[a.GetDegrades()], rank[b.GetDegrades()]) })
	return l
}

func (l *concernList) addUnavailablePartitions(waits []*kringv1.Wait) {
	if len(waits) == 0 {
		return
	}
	count := 0
	for _, w := range waits {
		count += len(w.GetPartitions())
	}
	subject := fmt.Sprintf("%d partitions do not serve", count)
	if count == 1 {
		subject = "1 partition does not serve"
	}
	l.add("", concern.New(concern.NotServing, waits[0].GetRemedy(), "%s: %s", subject, waits[0].GetReason()))
}

func (l *concernList) addStoppedBackups(in *Input) {
	for _, n := range state.Streams(in.State.Backups) {
		saved := time.UnixMilli(n.GetSavedUnixMillis())
		if in.Now.Sub(saved) <= maxBackupLag {
			continue
		}
		var into, argument string
		if name := n.GetTarget().GetName(); name != "" {
			into, argument = " into "+name, " "+wording.ShellWord(name)
		}
		l.add("", concern.New(concern.StreamStopped,
			"start 'kring backup --continuous' again, or read its log; if it is no longer wanted, run: kring backup --abandon-stream"+argument,
			"the continuous backup%s has saved nothing since %s", into, saved.UTC().Format(time.RFC3339)))
	}
}

// addMemberConcerns adds what any member can report.
func (l *concernList) addMemberConcerns(name string, m *Member) {
	for _, c := range m.Concerns[:min(len(m.Concerns), maxReportedConcerns)] {
		l.add(name, c)
	}
	if m.Ahead.Abs() > maxClockSkew {
		side := map[bool]string{true: "ahead of", false: "behind"}[m.Ahead > 0]
		l.add(name, concern.New(concern.Clock, "synchronise its clock",
			"has a clock that is %s %s the cluster's clock", m.Ahead.Abs().Round(time.Second), side))
	}
}

func (l *concernList) addCoordinatorConcerns(c *Coordinator) {
	name := "coordinator " + c.ID
	if !c.Alive {
		l.add(name, concern.New(concern.CoordinatorDown, "start it, or run 'kring coordinator replace'", "is down"))
		return
	}
	l.addMemberConcerns(name, &c.Member)
	switch {
	case !c.Answered:
		l.add(name, concern.New(concern.Raft, "if it lasts, check its --advertise-listen, the firewall and its log", "has not answered the leader"))
	case !c.Voter:
		l.add(name, concern.New(concern.Raft, "wait until it has all decisions", "has no vote yet"))
	case c.Behind:
		l.add(name, concern.New(concern.Raft, "check its --advertise-raft, the firewall and its disk", "lacks recent decisions"))
	}
}

// addDegradingIfHasCopies adds a concern that degrades the cluster only while the node has copies. Otherwise it adds a warning.
func (l *concernList) addDegradingIfHasCopies(in *Input, id ring.NodeID, degrading, warning concern.Kind, remedy, reason string) {
	kind := degrading
	if in.State.CopiesOf(id) == 0 {
		kind = warning
	}
	l.add("node "+string(id), concern.New(kind, remedy, "%s", reason))
}

func (l *concernList) addNodeConcerns(in *Input, id ring.NodeID) {
	n, condition, name := in.Nodes[id], in.View[id], "node "+string(id)
	l.addMemberConcerns(name, &n.Member)
	const moreSpace = "free space on its disk, delete keys, or add a node"
	switch free := n.Load.GetDiskFreeBytes() >> 20; {
	case in.State.Table.Member(id).Full && free > 0 && !n.Load.GetDiskFull():
		l.addDegradingIfHasCopies(in, id, concern.DiskFull, concern.DiskLow, "if this lasts for a minute, free more space on its disk, or add a node",
			fmt.Sprintf("had a full disk, and now has %d MiB left: partitions continue without it until enough space stays free", free))
	case in.State.Table.Member(id).Full:
		l.addDegradingIfHasCopies(in, id, concern.DiskFull, concern.DiskLow, "free space on its disk, or add a node",
			fmt.Sprintf("has a full disk, with %d MiB left: partitions continue without it, and its copies move where there is room", free))
	case n.Load.GetDiskFull():
		l.addDegradingIfHasCopies(in, id, concern.DiskFull, concern.DiskLow, moreSpace, fmt.Sprintf("has a full disk, with %d MiB left", free))
	case condition.Full:
		l.add(name, concern.New(concern.DiskLow, moreSpace, "has %d MiB of disk space left: its primaries and copies move to nodes with room", free))
	}
	if condition.Health != plan.Healthy {
		return // the rest may have ended with its process
	}
	if condition.Skewed && n.Ahead.Abs() <= maxClockSkew {
		l.add(name, concern.New(concern.Clock, "synchronise its clock", "would expire keys at the wrong time, so it is primary only where no other can be"))
	}
	var cut []string
	for _, other := range n.Unreachable {
		if c, member := in.View[other]; member && c.Health == plan.Healthy && !c.Leaving {
			cut = append(cut, string(other))
		}
	}
	if len(cut) > 0 {
		l.add(name, concern.New(concern.NodePath, "check the network between them, and their --advertise-listen", "cannot reach %s", strings.Join(cut, ", ")))
	}
	if n.StaleMap {
		l.add(name, concern.New(concern.StaleMap, "check that it reaches every coordinator, and read its log", "does not receive the partition map"))
	}
	if n.SetBack > 0 {
		l.add(name, concern.New(concern.SetBack, "restore the newest state of the coordinators, or run 'kring coordinator rebuild'",
			"has %d copies that follow decisions which the coordinators lack", n.SetBack))
	}
}
