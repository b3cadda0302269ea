package liveness

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/internal/movecost"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const lookEvery = 100 * time.Millisecond // like the real leader

// The costs of the model, in seconds of a node's time. They follow profiles of nodes with 15% of a core.
const (
	requestTakes  = 1.0 / 2000 // spent on its primary
	followerTakes = 0.3 * requestTakes
	joinerTakes   = 0.15 * requestTakes // spent on the primary, which keeps and sends the entries since the snapshot
	mebibyteTakes = 0.05                // spent on each of a snapshot's two nodes
	entriesTake   = 3                   // times as long as a snapshot of their size, because they lie apart in the log
	copyTakes     = 0.01                // spent on both nodes, beside its bytes
	decisionTakes = 0.003               // spent on each node
	writtenBytes  = 512                 // the mean of a request: half of them write 1 KiB

	baseLatency    = 0.005
	clientsTimeout = 2.0
	snapshotWindow = 32 << 10 // bytes that each snapshot has in the queue of a link, beyond snapshotQueue
	snapshotQueue  = 0.01     // seconds
)

// capacity gives the nodes of a world a limited time and a limited link. Clients send requests at a fixed rate. Moves take what the
// leader's real limits allow, and the requests get the rest. Requests that find no time wait in their node's queue, and fail there
// after clientsTimeout.
type capacity struct {
	w         *world
	moves     *plan.Moves
	copyBytes float64
	rates     []float64               // requests a second, by partition
	links     map[ring.NodeID]float64 // bytes a second that a node can receive; absent: any number

	// For ablations:
	tamper     func(*kringv1.TransferLimits)
	ungathered bool
	unpaced    bool

	nodes     map[ring.NodeID]*busyNode
	transfers map[moveKey]*transfer
	caughtUp  time.Time // when the primaries last reported joiners
	decisions int       // counted since the last refresh
	phase     clientPhase
}

type busyNode struct {
	queue, latency        float64 // seconds
	serving, moving, used float64 // parts of its time in the last look
	moved                 float64 // the part of used that was moving
	times                 kringv1.MoveTimes
	limits                *kringv1.TransferLimits
}

type transfer struct {
	moveKey
	left    float64 // bytes
	running bool
	since   int // look
}

// clientPhase sums up what clients have seen.
type clientPhase struct {
	seconds, failed, p99s, worstP99 float64
	sent                            map[ring.NodeID]int // copies, by their senders
	longestMove                     time.Duration       // measured from its decision until it is in sync
}

// p99 returns the mean of the p99s of the looks, in seconds.
func (p clientPhase) p99() float64 { return p.p99s * lookEvery.Seconds() / p.seconds }

// newBusyWorld returns a world whose nodes each store 200 MiB. Requests take a part of their time, and are spread evenly.
func newBusyWorld(nodes int, partitions uint32, load float64) *world {
	w := newFineWorld(shape{nodes: nodes, replicas: 3, minInSync: 2}, int(partitions), 1)
	w.tick = lookEvery
	rate := load * float64(nodes) / (requestTakes + 2*followerTakes)
	w.capacity = &capacity{
		w: w, moves: plan.NewMoves(), copyBytes: 200 << 20 * float64(nodes) / float64(3*partitions),
		rates: slices.Repeat([]float64{rate / float64(partitions)}, int(partitions)),
		links: map[ring.NodeID]float64{}, nodes: map[ring.NodeID]*busyNode{}, transfers: map[moveKey]*transfer{},
	}
	w.capacity.next()
	w.capacity.moves.Forget(w.now)
	return w
}

// next returns the phase that has ended.
func (c *capacity) next() (ended clientPhase) {
	ended, c.phase = c.phase, clientPhase{sent: map[ring.NodeID]int{}}
	return ended
}

func (c *capacity) node(id ring.NodeID) *busyNode {
	if c.nodes[id] == nil {
		c.nodes[id] = &busyNode{}
	}
	return c.nodes[id]
}

// addTo adds what the leader knows about sizes and clients.
func (c *capacity) addTo(in *plan.Input) {
	in.HasClients, in.Bytes = c.moves.HasClients(), func(ring.PartitionID) uint64 { return uint64(c.copyBytes) }
	in.Measured = make(map[ring.PartitionID]uint64, len(c.rates))
	for id := range c.rates {
		in.Measured[ring.PartitionID(id)] = uint64(c.copyBytes)
	}
}

// run runs the nodes and the clients for one look.
func (c *capacity) run() {
	running := c.startTransfers()
	linkQueues := c.send(running)
	c.serve(linkQueues)
	c.report()
	if c.w.steps%2 == 1 {
		c.moves.Look(c.w.table(), c.w.view, c.w.state.Control().Rebalance, c.w.now)
	}
	for _, m := range c.w.table().Members {
		c.node(m.Node).limits = c.moves.Limits(m.Node)
		if c.tamper != nil {
			c.tamper(c.node(m.Node).limits)
		}
	}
	c.finishTransfers()
}

// startTransfers returns the transfers that have a place at their joiners.
func (c *capacity) startTransfers() (running []*transfer) {
	t, next := c.w.table(), map[moveKey]*transfer{}
	for i := range t.Partitions {
		for _, r := range c.w.living(t.Partitions[i].Joining) {
			k := moveKey{ring.PartitionID(i), r}
			next[k] = cmp.Or(c.transfers[k], &transfer{moveKey: k, left: c.copyBytes, since: c.w.steps})
		}
	}
	c.transfers = next
	all, rereplications := map[ring.NodeID]uint32{}, map[ring.NodeID]uint32{}
	for _, x := range c.sorted() {
		to, taken := x.replica.Node, all
		rereplicates := slices.Contains(c.node(to).limits.GetRepairs(), uint32(x.partition))
		if rereplicates { // it waits only for its own kind
			taken = rereplications
		}
		if x.left > 0 && (x.running || taken[to] < max(c.node(to).limits.GetTransfers(), 1)) {
			x.running, running = true, append(running, x)
			all[to]++
			if rereplicates {
				rereplications[to]++
			}
		}
	}
	return running
}

// sorted returns the transfers, the oldest first.
func (c *capacity) sorted() []*transfer {
	return slices.SortedFunc(maps.Values(c.transfers), func(a, b *transfer) int {
		return cmp.Or(a.since-b.since, cmp.Compare(a.partition, b.partition), cmp.Compare(a.replica.Node, b.replica.Node))
	})
}

// budget returns the bytes and the seconds that a node may spend on a partition's move in a second.
func (c *capacity) budget(node ring.NodeID, id ring.PartitionID) (bytes, seconds float64) {
	l := c.node(node).limits
	rate, share := l.GetBytesPerSecond(), movecost.Share(c.node(node).serving)
	if slices.Contains(l.GetRepairs(), uint32(id)) {
		rate, share = l.GetRepairBytesPerSecond(), max(share, movecost.MinRereplicationShare)
	}
	if l.GetTimePermille() == 0 || c.unpaced { // there are no clients
		share = 1
	}
	return float64(rate), share
}

// send advances the running transfers, which share the budgets of their nodes equally. It returns how long each full link delays
// the writes that it carries.
func (c *capacity) send(running []*transfer) (linkQueues map[ring.NodeID]float64) {
	senderOf := func(x *transfer) ring.NodeID { return c.w.table().Partitions[x.partition].Primary.Node }
	sends, receives, wanted := map[ring.NodeID]float64{}, map[ring.NodeID]float64{}, map[ring.NodeID]float64{}
	for _, x := range running {
		sends[senderOf(x)]++
		receives[x.replica.Node]++
	}
	perByte, speeds := mebibyteTakes/(1<<20)+copyTakes/c.copyBytes, make([]float64, len(running))
	waits := make([]*uint64, len(running)) // the counter of what each transfer waits for
	for i, x := range running {
		from, to := senderOf(x), x.replica.Node
		bytes, senderTime := c.budget(from, x.partition)
		_, joinerTime := c.budget(to, x.partition)
		byRate := bytes * c.copyBytes / (c.copyBytes + movecost.OverheadBytes) / sends[from]
		bySender, byJoiner := senderTime/perByte/(sends[from]+receives[from]), joinerTime/perByte/(sends[to]+receives[to])
		speeds[i] = min(byRate, bySender, byJoiner)
		waits[i] = map[float64]*uint64{
			bySender: &c.node(from).times.YieldMicros, byJoiner: &c.node(to).times.YieldMicros, byRate: &c.node(from).times.RateMicros,
		}[speeds[i]]
		wanted[to] += speeds[i]
	}
	linkQueues = map[ring.NodeID]float64{}
	for i, x := range running {
		to, speed := x.replica.Node, speeds[i]
		if link, narrow := c.links[to]; narrow && wanted[to] > link {
			speed *= link / wanted[to]
			linkQueues[to] = max(linkQueues[to], snapshotQueue) + min(snapshotWindow, c.copyBytes)/link
			waits[i] = &c.node(to).times.ReceiveMicros
		}
		*waits[i] += uint64(lookEvery.Microseconds())
		sent := min(speed*lookEvery.Seconds(), x.left)
		x.left -= sent
		if x.left > 0 {
			x.left += c.rates[x.partition] * lookEvery.Seconds() * writtenBytes * entriesTake * mebibyteTakes / (1 << 20) / perByte
		}
		c.node(senderOf(x)).moving += sent * perByte / lookEvery.Seconds()
		c.node(to).moving += sent * perByte / lookEvery.Seconds()
	}
	return linkQueues
}

// serve gives the requests the time that the moves have left.
func (c *capacity) serve(linkQueues map[ring.NodeID]float64) {
	t, busy, requests := c.w.table(), map[ring.NodeID]float64{}, map[ring.NodeID]float64{}
	for i := range t.Partitions {
		p, rate := &t.Partitions[i], c.rates[i]
		busy[p.Primary.Node] += rate * (requestTakes - followerTakes)
		requests[p.Primary.Node] += rate
		for _, r := range p.InSync {
			busy[r.Node] += rate * followerTakes
		}
		busy[p.Primary.Node] += rate * joinerTakes * float64(len(plan.Without(p.InSync, p.Primary))-2)
		for _, r := range p.Joining {
			if x := c.transfers[moveKey{p.ID, r}]; x != nil && x.running {
				busy[p.Primary.Node] += rate * joinerTakes
			}
		}
	}
	step := lookEvery.Seconds()
	for _, m := range t.Members {
		n := c.node(m.Node)
		used := busy[m.Node] + n.moving + float64(c.decisions)*decisionTakes/step
		n.serving = busy[m.Node]
		n.queue = max(n.queue+(used-1)*step, 0)
		if n.queue > clientsTimeout {
			c.phase.failed += (n.queue - clientsTimeout) / max(busy[m.Node], 1) * requests[m.Node]
			n.queue = clientsTimeout
		}
		n.latency, n.moving, n.moved, n.used = baseLatency/max(1-used, 0.05)+n.queue+linkQueues[m.Node], 0, n.moving, used
	}
	c.decisions = 0
}

// report sends the leader the heartbeats of a gateway and of the joiners. A request waits for the slowest in-sync copy.
func (c *capacity) report() {
	t, step, counts := c.w.table(), lookEvery.Seconds(), map[float64]float64{}
	for i := range t.Partitions {
		slowest := 0.0
		for _, r := range c.w.living(t.Partitions[i].InSync) {
			slowest = max(slowest, c.node(r.Node).latency)
		}
		counts[slowest] += c.rates[i] * step
	}
	latency := &kringv1.LatencyCounts{OverMillis: uint64(lookEvery.Milliseconds())}
	p99 := 0.0
	for seconds, count := range counts {
		latency.UpperMicros, latency.Counts = append(latency.UpperMicros, uint64(seconds*1e6)), append(latency.Counts, uint64(count))
		p99 = max(p99, seconds)
	}
	c.phase.seconds, c.phase.p99s, c.phase.worstP99 = c.phase.seconds+step, c.phase.p99s+p99, max(c.phase.worstP99, p99)
	c.moves.Heard(&kringv1.HeartbeatRequest{Role: kringv1.HeartbeatRole_HEARTBEAT_ROLE_GATEWAY, Latency: latency}, c.w.now)
	incoming := map[ring.NodeID][]*kringv1.TransferProgress{}
	for k := range c.transfers {
		incoming[k.replica.Node] = append(incoming[k.replica.Node], &kringv1.TransferProgress{Partition: uint32(k.partition)})
	}
	for _, m := range t.Members {
		n := c.node(m.Node)
		beat := &kringv1.HeartbeatRequest{
			Id: string(m.Node), Role: kringv1.HeartbeatRole_HEARTBEAT_ROLE_NODE, Transfers: incoming[m.Node], MoveTimes: &n.times,
			Delays: &kringv1.Delays{CpuPercent: uint32(100 * min(n.used, 1)), MovesCpuPercent: uint32(100 * n.moved / max(n.used, 1)), Millicores: 150},
		}
		c.moves.Heard(beat, c.w.now)
	}
}

// finishTransfers adds the joiners that have caught up. If the leader gathers their requests, they cost one decision.
func (c *capacity) finishTransfers() {
	gathers := c.moves.GatherFor() >= lookEvery && !c.ungathered
	if gathers && c.w.now.Sub(c.caughtUp) < c.moves.GatherFor() {
		return
	}
	c.caughtUp = c.w.now
	for _, x := range c.sorted() {
		took := time.Duration(c.w.steps-x.since) * lookEvery
		if x.left > 0 || gathers && took < 2*c.moves.GatherFor() { // a move keeps its slot for two decisions
			continue
		}
		c.w.node(x.replica.Node).copies[x.partition] = diskCopy{stored: true, current: true}
		c.phase.sent[c.w.table().Partitions[x.partition].Primary.Node]++
		c.phase.longestMove = max(c.phase.longestMove, took)
		if !gathers || c.decisions == 0 {
			c.decisions += 2 // the planner's next step follows
		}
	}
}
