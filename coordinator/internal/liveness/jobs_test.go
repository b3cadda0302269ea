package liveness

import (
	"slices"
	"strings"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// condition befalls a node, and lasts.
type condition struct {
	name  string
	begin func(w *world, n *node)
}

// leaving returns a condition that leaves so many bytes free.
func leaving(free int64) func(*world, *node) {
	return func(_ *world, n *node) { n.disk = n.used() + free }
}

var conditions = []condition{
	{"dead", func(_ *world, n *node) { n.runs = false }},
	{"stopped", func(w *world, n *node) {
		if n.runs {
			w.stop(n)
		}
	}},
	{"slow", func(_ *world, n *node) { n.slow = true }},
	{"lagging", func(_ *world, n *node) { n.slow, n.lags = true, true }},
	{"low", leaving(200 << 20)},
	{"full", leaving(100 << 20)},
	{"exhausted", leaving(30 << 20)},
	{"wavering", func(_ *world, n *node) { n.disk, n.wavers = n.used()+350<<20, 150<<20 }},
	{"skewed", func(_ *world, n *node) { n.skewed = true }},
	{"damaged", func(_ *world, n *node) { n.damaged = true }},
}

func (n *node) well() bool {
	return n.runs && !n.slow && !n.skewed && !n.damaged && n.disk == largeDisk
}

func (w *world) heal(n *node) {
	w.happened("%s is healed", n.id)
	n.slow, n.lags, n.skewed, n.damaged, n.disk, n.wavers = false, false, false, false, largeDisk, 0
	if !n.runs {
		w.start(n)
	}
	n.stopped = false
}

// job is the work of an operator. The first nodes have the conditions.
type job struct {
	name string
	do   func(w *world)
}

var jobs = []job{
	{"nothing", func(*world) {}},
	{"join", func(w *world) { w.addNode(); w.awaitOperations() }},
	{"drain", func(w *world) { w.operate(state.OpDrain, w.last(), nil) }},
	{"drain the ill", func(w *world) { w.operate(state.OpDrain, w.nodes[0], nil) }},
	{"remove", func(w *world) { w.operate(state.OpRemove, w.last(), nil) }},
	{"remove the ill", func(w *world) { w.operate(state.OpRemove, w.nodes[0], nil) }},
	{"replace", func(w *world) { w.replace(w.last()) }},
	{"replace the ill", func(w *world) { w.replace(w.nodes[0]) }},
	{"weight", func(w *world) { w.operate(state.OpWeight, w.last(), &kringv1.Operation{Weight: 200}) }},
	{"more copies", func(w *world) { w.setReplicas(w.replicas + 1) }},
	{"fewer copies", func(w *world) { w.setReplicas(max(w.replicas-1, w.minInSync)) }},
	{"new disk", func(w *world) { w.newDisk(w.last()) }},
	{"rolling restart", (*world).restartAll},
	{"check", (*world).checkData},
	{"preferred zone", (*world).preferZone},
	{"groups", func(w *world) { w.setGroups(w.replicas) }},
}

func (w *world) last() *node { return w.nodes[len(w.nodes)-1] }

// operate runs an operation. A refusal is an answer too: it says what is missing.
func (w *world) operate(kind kringv1.OperationKind, n *node, op *kringv1.Operation) {
	if op == nil {
		op = &kringv1.Operation{}
	}
	op.Kind, op.NodeId = kind, string(n.id)
	if err := w.apply(statetest.StartCommand(op, "")).Err; err != nil {
		w.note("%s: %v", state.Describe(op), err)
		return
	}
	w.note("%s begins", state.Describe(op))
	w.replicas = int(w.table().Settings.Replicas)
	w.awaitOperations()
}

func (w *world) replace(n *node) {
	w.operate(state.OpReplace, n, &kringv1.Operation{OtherNodeId: string(w.addNode().id)})
	w.awaitOperations()
}

func (w *world) setReplicas(replicas int) {
	w.operate(state.OpReplication, w.last(), &kringv1.Operation{Replicas: uint32(replicas)})
}

func (w *world) setGroups(size int) {
	w.operate(state.OpGroups, w.last(), &kringv1.Operation{GroupSize: uint32(size)})
}

// await waits for a job. While the job does not end, await follows the remedy: it heals a node that the reason names, or adds one.
// A job may wait only if possible returns false.
func (w *world) await(done, possible func() bool, reason func() string) {
	for remedies := 0; len(w.wrong) == 0 && !w.until(done); remedies++ {
		why := reason()
		w.note("it waits: %s", why)
		at := slices.IndexFunc(w.nodes, func(n *node) bool { return strings.Contains(why, string(n.id)) && !n.well() })
		switch {
		case len(w.wrong) > 0:
		case possible():
			w.bad("the job could end, and waits: %q", why)
		case remedies > len(w.nodes):
			w.bad("the remedies do not end the wait: %q", why)
		case at >= 0:
			w.heal(w.nodes[at])
		case strings.Contains(why, "add a node"):
			w.addNode()
		default:
			w.bad("the job waits without a true reason: %q", why)
		}
	}
}

func (w *world) awaitOperations() {
	open := func() []*kringv1.Operation { return w.state.Control().Open }
	possible := func() bool {
		for _, op := range open() {
			takes := op.GetKind() == state.OpJoin || op.GetKind() == state.OpWeight
			if takes && !w.node(ring.NodeID(op.GetNodeId())).well() {
				return false
			}
		}
		return w.canHaveAllCopies()
	}
	w.await(func() bool { return len(open()) == 0 }, possible, func() (why string) {
		for _, op := range open() {
			why += w.remaining().Progress(op).GetOperation().GetMessage()
		}
		return why
	})
}

// canHaveAllCopies reports whether the planner's rules let every partition have all its copies.
func (w *world) canHaveAllCopies() bool {
	return w.able() >= w.replicas && w.allAlive() && !w.zonesHold()
}

// allAlive reports whether every partition has a live in-sync copy.
func (w *world) allAlive() bool {
	return !slices.ContainsFunc(w.table().Partitions, func(p ring.Partition) bool {
		return !slices.ContainsFunc(p.InSync, func(r ring.Replica) bool { return w.live(r) != nil })
	})
}

// zonesHold reports whether a zone keeps a copy on a full disk.
func (w *world) zonesHold() bool {
	return len(w.zones) > 0 && slices.ContainsFunc(w.nodes, func(n *node) bool {
		return n.runs && w.table().Member(n.id).Standing() == ring.StandingFull && w.state.CopiesOf(n.id) > 0
	})
}

// newDisk starts n with an empty disk.
func (w *world) newDisk(n *node) {
	self := n.replica()
	for i := range w.sizes {
		if p := &w.table().Partitions[i]; p.IsInSync(self) && !slices.ContainsFunc(p.InSync, func(r ring.Replica) bool { return r != self && w.live(r) != nil }) {
			return // the coordinators would refuse the disk
		}
	}
	n.runs = false
	w.step()
	w.index++
	n.store, n.copies = w.index, make([]diskCopy, len(w.sizes))
	w.happened("%s has an empty disk", n.id)
	w.start(n)
}

// restartAll restarts one node after the other, as Kubernetes does: each delays its stop, and the next one follows when it is ready.
func (w *world) restartAll() {
	for _, n := range slices.Clone(w.nodes) {
		if !n.runs {
			continue
		}
		w.note("%s gets SIGTERM", n.id)
		w.await(func() bool { return w.mustStay(n) == "" }, w.canHaveAllCopies, func() string { return w.mustStay(n) })
		served := slices.DeleteFunc(slices.Clone(w.table().Partitions), func(p ring.Partition) bool { return !w.serves(&p) || !p.IsInSync(n.replica()) })
		reported := w.view
		w.stop(n)
		for range 3 {
			w.step()
		}
		for _, p := range served {
			// A sidelined copy may fall behind at any time after the heartbeat that allowed the stop. The stop is not the cause of that.
			now := &w.table().Partitions[p.ID]
			fellBehind := plan.Filter(plan.Without(now.Joining, w.whole(now)...), func(r ring.Replica) bool {
				return reported[r.Node].Follows.Has(p.ID) && w.node(r.Node).lags
			})
			if w.replicas > w.minInSync && len(w.nodes) >= w.replicas && len(w.whole(now))+len(fellBehind) < w.replicas-1 {
				w.bad("%s has lost a second copy to the stop of %s", describe(now), n.id)
			}
		}
		w.start(n)
		if !w.until(func() bool { return w.ready(n) }) && len(w.wrong) == 0 && w.free(n) >= exhaustedBytes && !n.lags {
			w.bad("%s is never ready", n.id)
		}
	}
}

// checkData verifies that a background check reads every copy that follows the writes.
func (w *world) checkData() {
	w.rest()
	for i := range w.sizes {
		p := &w.table().Partitions[i]
		for _, r := range w.whole(p) {
			if w.node(r.Node).disk == largeDisk && !w.table().HasCopy(p, r) {
				w.bad("no check reads the copy of %s on %s", describe(p), r.Node)
			}
		}
	}
}
