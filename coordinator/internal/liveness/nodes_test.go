package liveness

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

const (
	partitions = 16
	copyBytes  = 48 << 20
	largeDisk  = 100 << 30
	// The defaults of coordinators and stores.
	lowBytes       = 256 << 20
	fullBytes      = 128 << 20
	exhaustedBytes = 64 << 20

	strayFor = 5 * time.Second
)

// node is the true state of a node.
type node struct {
	id          ring.NodeID
	zone        string
	weight      uint32
	store, boot uint64

	runs, stopped         bool // stopped: cleanly
	slow, skewed, damaged bool
	lags                  bool  // it is too slow to follow as a sidelined copy
	disk                  int64 // bytes that other programs leave
	wavers                int64 // bytes that another program takes and returns every 3 s
	copies                []diskCopy

	heard plan.Disk
	sizes []int64 // the world's sizes
}

// diskCopy is what a node stores of one partition.
type diskCopy struct {
	stored, current bool
	steps           int // the steps until a joiner is current
	straySince      time.Time
}

func (w *world) node(id ring.NodeID) *node {
	for _, n := range w.nodes {
		if n.id == id {
			return n
		}
	}
	return nil
}

// live returns r's node if it runs with r's disk.
func (w *world) live(r ring.Replica) *node {
	if n := w.node(r.Node); n != nil && n.runs && n.store == uint64(r.Store) {
		return n
	}
	return nil
}

func (w *world) living(set []ring.Replica) []ring.Replica {
	return plan.Filter(set, func(r ring.Replica) bool { return w.live(r) != nil })
}

func (n *node) replica() ring.Replica { return ring.Replica{Node: n.id, Store: ring.StoreID(n.store)} }

func (n *node) used() (bytes int64) {
	for i := range n.copies {
		if n.copies[i].stored {
			bytes += n.sizes[i]
		}
	}
	return bytes
}

func (w *world) free(n *node) int64 { return max(n.disk-n.used()-w.now.Unix()/3%2*n.wavers, 1) }

func (w *world) addNode() *node {
	w.index++
	n := &node{
		id: ring.NodeID(fmt.Sprintf("n%d", w.named()+1)), store: w.index, weight: ring.DefaultWeight,
		disk: largeDisk, sizes: w.sizes, copies: make([]diskCopy, len(w.sizes)),
	}
	if len(w.zones) > 0 {
		n.zone = w.zones[w.named()%len(w.zones)]
	}
	w.nodes = append(w.nodes, n)
	w.start(n)
	return n
}

// named returns the highest number in the name of a node.
func (w *world) named() (highest int) {
	for _, n := range w.nodes {
		number, err := strconv.Atoi(string(n.id[1:]))
		if err != nil {
			panic(err)
		}
		highest = max(highest, number)
	}
	return highest
}

func (w *world) start(n *node) {
	n.boot++
	cmd := statetest.RegisterCommand("", &kringv1.Member{
		NodeId: string(n.id), StoreId: n.store, BootCount: n.boot, Address: "x", Zone: n.zone, Weight: n.weight,
	})
	cmd.GetRegister().StartsJoin, cmd.GetRegister().MayReplace = true, true
	if err := w.apply(cmd).Err; err != nil {
		w.note("%s cannot start: %v", n.id, err)
		return
	}
	n.runs, n.stopped = true, false
}

// stop stops n cleanly: it hands over, and leaves the in-sync sets that can shrink.
func (w *world) stop(n *node) {
	for i := range w.sizes {
		p := w.table().Partitions[i].Clone()
		if p.Primary == n.replica() {
			if heir := w.heir(&p, func(*ring.Member) bool { return true }); !heir.IsZero() {
				p.Primary = heir
			}
		}
		if p.IsInSync(n.replica()) && p.Primary != n.replica() && len(p.InSync) > w.minInSync {
			demote(&p, n.replica())
		}
		w.ask(&p, string(n.id)+" stops")
	}
	w.decideAsked()
	n.runs, n.stopped = false, true
}

func demote(p *ring.Partition, r ring.Replica) {
	p.InSync = plan.Without(p.InSync, r)
	if !slices.ContainsFunc(p.Joining, func(j ring.Replica) bool { return j.Node == r.Node }) {
		p.Joining = append(p.Joining, r)
	}
}

// ask requests p if it differs from the partition map.
func (w *world) ask(p *ring.Partition, why string) {
	if !p.Equal(&w.table().Partitions[p.ID]) {
		w.asked = append(w.asked, &kringv1.ChangePartitionCommand{ExpectedEpoch: uint64(p.Epoch), Desired: ringpb.FromPartition(p), Reason: why})
	}
}

// decideAsked decides the nodes' requests together, as the leader does.
func (w *world) decideAsked() {
	w.decide(w.asked...)
	w.asked = nil
}

func (w *world) runNodes() {
	// After a handover to a sidelined node, the leader's next change races with that node's handover back. Either may win.
	leaderWins := map[ring.PartitionID]bool{}
	for _, n := range w.nodes {
		if !n.runs {
			continue
		}
		for _, h := range w.handovers.Of(n.replica()) {
			p := w.table().Partitions[h.GetPartition()].Clone()
			if to := ringpb.ToReplica(h.GetTo()); uint64(p.Epoch) == h.GetEpoch() && w.live(to) != nil {
				w.handing[p.ID]++
				if w.handing[p.ID] <= w.handoverSteps {
					continue
				}
				delete(w.handing, p.ID)
				p.Primary = to
				w.ask(&p, "planned handover")
				w.handedOver++
				leaderWins[p.ID] = w.table().Member(to.Node).Aside() && w.random.IntN(2) == 0
			}
		}
	}
	w.decideAsked()
	if w.capacity != nil {
		w.capacity.run()
	}
	var fit []ring.StoreID
	for _, n := range w.nodes {
		if n.runs && !w.table().Member(n.id).Aside() {
			fit = append(fit, n.replica().Store)
		}
	}
	unfit := func(r ring.Replica) bool { return !slices.Contains(fit, r.Store) }
	for i := range w.sizes {
		p := &w.table().Partitions[i]
		for _, n := range w.nodes {
			if n.copies[i].stored || len(p.Joining) > 0 {
				w.runCopy(n, p)
			}
		}
		if (len(p.Joining) > 0 || slices.ContainsFunc(p.InSync, unfit)) && w.live(p.Primary) != nil && !leaderWins[p.ID] {
			w.runPrimary(p)
		}
	}
	w.decideAsked()
}

// runCopy lets n's copy of p catch up, fall behind or disappear. Clients write all the time.
func (w *world) runCopy(n *node, p *ring.Partition) {
	c, self := &n.copies[p.ID], n.replica()
	switch {
	case p.IsInSync(self):
		c.straySince = time.Time{}
	case !p.IsJoining(self):
		c.current, c.steps = false, 0
		if !c.stored {
			return
		}
		if !n.runs || !w.useless(p) || c.straySince.IsZero() {
			c.straySince = w.now
		}
		if w.now.Sub(c.straySince) >= strayFor {
			*c, w.active = diskCopy{}, w.now
		}
	case !n.runs || w.free(n) < exhaustedBytes || !c.stored && w.free(n) < fullBytes, n.lags && w.table().Member(n.id).Sidelined && w.serves(p):
		c.current = false
	case !c.current && w.live(p.Primary) != nil:
		if c.steps == 0 {
			c.steps = 2 + w.random.IntN(4)
		}
		c.steps--
		if !c.stored {
			w.active, w.moved = w.now, w.moved+w.sizes[p.ID]
		}
		c.stored, c.current, c.straySince = true, c.steps == 0 && w.capacity == nil, time.Time{}
	}
}

// runPrimary requests one change, as the primary of package replica does.
func (w *world) runPrimary(now *ring.Partition) {
	t, p := w.table(), now.Clone()
	if own := t.Member(p.Primary.Node); own.Aside() {
		if heir := w.heir(&p, func(m *ring.Member) bool { return m.Standing() < own.Standing() }); !heir.IsZero() {
			p.Primary = heir
			w.ask(&p, "the primary steps aside")
			return
		}
	}
	for _, r := range now.Joining {
		if n := w.live(r); n != nil && n.copies[p.ID].current && (!t.Member(r.Node).Aside() || !w.canSpare(now, r)) {
			p.Joining = plan.Without(p.Joining, r)
			p.InSync = append(slices.Clone(plan.Filter(p.InSync, func(old ring.Replica) bool { return old.Node != r.Node })), r)
		}
	}
	for _, r := range now.InSync {
		answering := w.living(p.InSync)
		if p.IsInSync(r) && w.live(r) == nil && len(answering) >= min(w.minInSync, len(now.InSync)) {
			demote(&p, r)
		}
	}
	for _, r := range now.InSync {
		if w.live(r) != nil && r != p.Primary && t.Member(r.Node).Aside() && w.canSpare(&p, r) {
			demote(&p, r)
			break
		}
	}
	slices.SortFunc(p.InSync, state.ByNode)
	w.ask(&p, "its primary asks")
}

// heir returns the best live in-sync follower of p for which may is true, or zero.
func (w *world) heir(p *ring.Partition, may func(*ring.Member) bool) (heir ring.Replica) {
	t := w.table()
	for _, r := range p.InSync {
		if m := t.Member(r.Node); r != p.Primary && w.live(r) != nil && may(m) && (heir.IsZero() || rankOf(t, m) < rankOf(t, t.Member(heir.Node))) {
			heir = r
		}
	}
	return heir
}
