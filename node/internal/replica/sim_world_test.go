package replica

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/kringdb/kring/ring"
)

// world is one simulated run: nodes with their own clocks and disks, a network, a coordinator and clients. One queue of
// events drives them all in virtual time. All random numbers come from one seed, so a seed always gives the same
// transcript.
type world struct {
	rnd     *rand.Rand
	other   *rand.Rand // see useOtherRand
	now     int64      // nanoseconds of true time
	queue   eventQueue
	profile profile
	paced   bool // joiners are held back at times
	without *ablation

	nodes      []*simNode
	byReplica  map[ring.Replica]*simNode // including replicas whose disk is lost
	stores     ring.StoreID              // the newest store id
	links      [][]*link
	table      *toyCoordinator
	clients    []*client
	ops        []*op
	attempts   []*attempt
	wholeReads []*op                         // reads of several partitions, each made of several ops
	backups    []map[ring.PartitionID]uint64 // positions
	ghost      *ghost
	watch      simWatch
	// Indexed by partition: the newest state that an open primary has applied; only with profile.near.
	visible    []simState
	stamp      int64 // counter that orders calls and returns
	healed     bool
	lastAdvice *Sideline // nil: no node was ever sidelined
	// wasSetBack is true once a disk was replaced by an older copy.
	wasSetBack bool
	// seen counts each kind of event. Runs without any events prove nothing.
	seen [sightings]int

	trace   bool
	printed strings.Builder
}

// violation is the panic value of a failed check.
type violation string

func (w *world) fail(format string, args ...any) {
	panic(violation(fmt.Sprintf(format, args...)))
}

// late fails a run in which something that must happen does not. Runs with an ablation ignore this, because they must
// show that something forbidden happens.
func (w *world) late(format string, args ...any) {
	if w.without == nil {
		w.fail(format, args...)
	}
}

func (w *world) logf(n *simNode, format string, args ...any) {
	if !w.trace {
		return
	}
	who := "--"
	if n != nil {
		who = string(n.replica.Node)
	}
	fmt.Fprintf(&w.printed, "%9.3fms %s  %s\n", float64(w.now)/1e6, who, fmt.Sprintf(format, args...))
}

// useOtherRand switches to another source of random numbers until end is called. So if the code in between has no
// effect, the run stays the same as without that code.
func (w *world) useOtherRand() (end func()) {
	w.rnd, w.other = w.other, w.rnd
	return func() { w.rnd, w.other = w.other, w.rnd }
}

func (w *world) chance(p float64) bool { return w.rnd.Float64() < p }

// between returns a random duration in [a, b).
func (w *world) between(a, b time.Duration) time.Duration {
	if b <= a {
		return a
	}
	return a + time.Duration(w.rnd.Int64N(int64(b-a)))
}

// profile holds the parameters of a run.
type profile struct {
	echoes float64 // raises the share of messages that arrive twice

	nodes, copies, partitions, keys, clients int
	chaos                                    time.Duration // how long faults happen
	think                                    time.Duration // pause of a client between operations, on average
	delay, late                              time.Duration // longest delay of most frames, and of delayed ones
	lateChance, loss, duplicate              float64
	sync                                     time.Duration // longest duration of a sync
	configure                                time.Duration // longest delay from a decision to a node
	faultEvery                               time.Duration
	snapshotStep                             time.Duration // longest duration of one step of a snapshot
	promotes, removes, trims                 bool
	wipes, restores, supervises, mourns      bool
	keeps                                    int // a trim keeps fewer entries than this
	minInSync                                int
	expires                                  bool          // keys have TTLs
	transacts                                bool          // clients change several keys at once
	across                                   bool          // clients send transactions across partitions
	calm                                     bool          // there are no faults
	drops                                    bool          // nodes drop stray copies
	hangs                                    bool          // disks hang
	slowNodes                                bool          // nodes are slow, and nodes are sidelined
	remembers                                time.Duration // how long nodes remember request ids
	requests                                 int           // how many request ids nodes remember
	overrides                                bool          // an operator overrides lost in-sync copies
	raises                                   bool          // a restore raises the versions
	setsBack                                 bool          // a power cut sets one disk back to an older copy
	near                                     bool          // clients also read from followers
	often                                    func(*world)  // takes the place of half of the faults; nil: none
	script                                   func(*world)  // runs at the start; nil: none
}

func pick[T any](w *world, from ...T) T { return from[w.rnd.IntN(len(from))] }

func (w *world) pickProfile() profile {
	nodes := pick(w, 3, 3, 3, 3, 3, 3, 3, 3, 2, 1, 5, 5)
	p := profile{
		nodes:        nodes,
		copies:       min(nodes, 3),
		minInSync:    (min(nodes, 3) + 1) / 2,
		partitions:   1 + w.rnd.IntN(3),
		clients:      2 + w.rnd.IntN(3),
		chaos:        w.between(2*time.Second, 5*time.Second),
		think:        pick(w, 20*time.Millisecond, 60*time.Millisecond, 150*time.Millisecond),
		delay:        pick(w, time.Millisecond, 5*time.Millisecond, 20*time.Millisecond),
		late:         pick(w, 20*time.Millisecond, 100*time.Millisecond, 600*time.Millisecond),
		lateChance:   pick(w, 0, 0.02, 0.1),
		loss:         pick(w, 0, 0, 0.01, 0.05),
		duplicate:    pick(w, 0, 0, 0.02, 0.1),
		sync:         pick(w, time.Millisecond, 5*time.Millisecond, 30*time.Millisecond),
		configure:    pick(w, 20*time.Millisecond, 300*time.Millisecond, 2*time.Second),
		faultEvery:   pick(w, 150*time.Millisecond, 300*time.Millisecond, 600*time.Millisecond),
		promotes:     w.chance(0.7),
		removes:      w.chance(0.6),
		trims:        w.chance(0.75),
		wipes:        w.chance(0.4),
		supervises:   w.chance(0.7),
		keeps:        pick(w, 1, 1, 3, 20),
		snapshotStep: pick(w, 5*time.Millisecond, 50*time.Millisecond, 500*time.Millisecond),
		mourns:       nodes >= 3 && w.chance(0.4),
		expires:      w.chance(0.6),
		remembers:    pick(w, 10*time.Second, 10*time.Second, time.Second, 100*time.Millisecond),
		requests:     pick(w, 1<<20, 1<<20, 50, 3),
	}
	p.keys = p.partitions + w.rnd.IntN(2)
	p.restores = !p.wipes && w.chance(0.5)
	return p
}

// schedule adds e to the queue.
func (w *world) schedule(e simEvent) { w.queue.push(e) }

// after calls run after d. No crash or pause of a node delays the call.
func (w *world) after(d time.Duration, run func()) {
	w.schedule(simEvent{at: w.now + int64(d), run: run})
}

// after calls run on n after d. It skips the call if n has crashed meanwhile, and delays it while n is paused.
func (n *simNode) after(d time.Duration, run func()) {
	n.w.schedule(simEvent{at: n.w.now + int64(d), node: n, life: n.life, run: run})
}

// runUntil processes events up to the time end, or until done returns true. It reports whether done returned true.
func (w *world) runUntil(end int64, done func() bool) bool {
	for w.queue.due(end) {
		e := w.queue.pop()
		w.now = e.at
		if n := e.node; n != nil {
			if n.life != e.life || !n.up {
				continue
			}
			if n.pausedUntil > w.now {
				e.at = n.pausedUntil
				w.schedule(e)
				continue
			}
		}
		e.run()
		w.watch.step(w)
		if done != nil && done() {
			return true
		}
	}
	w.now = end
	return false
}

// newWorld creates a cluster that has just formed: all disks are empty, and all partitions have epoch 1.
func newWorld(seed uint64, without *ablation, trace bool) *world {
	w := &world{
		rnd: rand.New(rand.NewPCG(seed, 0x9e3779b97f4a7c15)), other: rand.New(rand.NewPCG(seed, 0)), trace: trace, without: without,
	}
	w.paced = seed%2 == 1
	w.profile = w.pickProfile()
	w.profile.drops, w.profile.hangs = seed%5 < 3, seed%4 == 0
	w.profile.slowNodes = without == nil && seed%7 < 2
	// Overrides use their own source of random numbers, so that runs without overrides stay the same.
	w.profile.overrides = w.profile.nodes >= 2 && rand.New(rand.NewPCG(seed, 1)).Float64() < 0.3
	w.profile.setsBack = w.profile.minInSync >= 2 && !w.profile.wipes && !w.profile.restores && !w.profile.mourns && !w.profile.overrides
	w.profile.raises = without == nil && w.profile.overrides && seed%2 == 0
	if without != nil && without.profile != nil {
		without.profile(&w.profile)
	}
	w.profile.transacts = w.profile.transacts || without == nil && seed%3 == 0
	if w.profile.transacts {
		w.profile.keys = w.profile.partitions * keysOfPartition
	}
	w.profile.across = w.profile.across || without == nil && (*allAcross || (seed+seed/8)%8 == 0)
	if w.profile.across {
		w.goAcross()
	}
	w.profile.near = w.profile.near || without == nil && (*allNear || rand.New(rand.NewPCG(seed, 3)).Float64() < 0.5)
	w.ghost = newGhost(w)
	w.watch = simWatch{rand.New(rand.NewPCG(seed, 2)), make(map[ring.PartitionID]uint64)}
	w.byReplica = make(map[ring.Replica]*simNode)
	w.stores = 1000
	for i := range w.profile.nodes {
		n := w.newNode(i)
		w.nodes = append(w.nodes, n)
		w.byReplica[n.replica] = n
	}
	w.table = newToyCoordinator(w)
	for _, from := range w.nodes {
		var row []*link
		for _, to := range w.nodes {
			row = append(row, &link{from: from, to: to})
		}
		w.links = append(w.links, row)
	}
	w.logf(nil, "seed %d: %+v", seed, w.profile)
	for _, n := range w.nodes {
		n.start()
	}
	for range w.profile.clients {
		w.clients = append(w.clients, newClient(w))
	}
	w.after(w.between(0, w.profile.faultEvery), w.fault)
	if w.profile.hangs {
		w.after(0, w.hang)
	}
	if w.profile.slowNodes {
		w.after(0, w.injectSlowdown)
		w.after(0, w.sideline)
	}
	if w.profile.setsBack {
		w.after(0, w.copyDisks)
		func() {
			defer w.useOtherRand()()
			w.after(w.between(500*time.Millisecond, w.profile.chaos), w.setBack)
		}()
	}
	if w.profile.supervises {
		w.table.supervise()
	}
	if w.profile.near {
		w.goNear()
	}
	if w.profile.script != nil {
		w.profile.script(w)
	}
	return w
}

// run executes the whole run. The error describes the violation.
func (w *world) run() (err error) {
	defer func() {
		if r := recover(); r != nil {
			if v, ok := r.(violation); ok {
				err = fmt.Errorf("%s", string(v))
				return
			}
			if s, ok := r.(string); ok && strings.HasPrefix(s, "replica: ") {
				err = fmt.Errorf("panic: %s", s)
				return
			}
			if w.without != nil {
				err = fmt.Errorf("panic: %v", r)
				return
			}
			panic(r)
		}
	}()
	w.runUntil(int64(w.profile.chaos), nil)
	w.heal()
	w.ghost.final()
	if w.profile.across {
		w.noLockRemains()
		return w.strictlySerializable()
	}
	return w.linearizable()
}

// heal ends all faults. Then every partition must accept a write within ten seconds, and every request must get an
// answer.
func (w *world) heal() {
	w.logf(nil, "healed")
	w.healed = true
	w.profile.loss, w.profile.duplicate, w.profile.lateChance = 0, 0, 0
	w.profile.configure = min(w.profile.configure, 300*time.Millisecond)
	if mourned := pick(w, w.nodes...); w.profile.mourns && w.table.spares(mourned) {
		w.logf(mourned, "is permanently gone")
		mourned.crash()
		mourned.dead = true
	}
	w.table.away = false
	if w.table.answered != nil {
		w.table.adopted()
	}
	if !w.profile.supervises {
		w.table.supervise()
	}
	for _, n := range w.nodes {
		n.pausedUntil, n.hungUntil, n.deaf = min(n.pausedUntil, w.now), min(n.hungUntil, w.now), false
		if !n.up {
			n.start()
		}
		for _, l := range w.links[n.index] {
			l.cut = false
		}
	}
	w.agreeOnSidelines()
	end := w.now + int64(10*time.Second)
	for id := range w.profile.partitions {
		p := ring.PartitionID(id)
		var accepted bool
		c := newProbe(w, p, &accepted)
		if !w.runUntil(end, func() bool { return accepted }) {
			w.late("liveness: partition %d takes no write 10 s after everything was healed: %s", p, w.describe(p))
		}
		c.stopped = true
	}
	w.endSidelines()
	if !w.runUntil(end, w.complete) {
		w.late("liveness: 10 s after everything was healed, joiners are still out: %s", w.describeAll())
	}
	for _, c := range w.clients {
		c.stopped = true
	}
	// A request has a deadline of at most two seconds, by a clock that may be slow. After three seconds, every request
	// must have an answer.
	w.runUntil(w.now+int64(3*time.Second), nil)
	// Clocks may have been set back since a key got its expiry. So the expiry may be further away than the TTL.
	if !w.runUntil(w.now+int64(time.Minute), w.allExpired) {
		w.late("liveness: a minute after the last request there are still keys that expire")
	}
	w.runUntil(w.now+int64(time.Second), nil)
	for _, at := range w.attempts {
		if !at.ended && at.life == at.node.life {
			w.late("request %v on %s was never answered", at, at.node.replica.Node)
		}
	}
}

// allExpired reports whether no key with an expiry is left.
func (w *world) allExpired() bool {
	for i := range w.table.current {
		n := w.nodeOf(w.table.current[i].Primary)
		for _, v := range n.disk.state[i].values {
			if v.expires != 0 {
				return false
			}
		}
	}
	return true
}

// complete reports whether every live replica that should be in sync is.
func (w *world) complete() bool {
	for i := range w.table.current {
		for _, r := range w.table.current[i].Joining {
			if n := w.nodeOf(r); !n.dead {
				return false
			}
		}
		if w.table.lacks(&w.table.current[i]) != nil {
			return false
		}
	}
	return true
}

func (w *world) describeAll() string {
	var b strings.Builder
	for id := range w.table.current {
		fmt.Fprintf(&b, "\n  p%d: %s", id, w.describe(ring.PartitionID(id)))
	}
	return b.String()
}

func (w *world) describe(id ring.PartitionID) string {
	var b strings.Builder
	fmt.Fprintf(&b, "decided %+v", w.table.current[id])
	for _, n := range w.nodes {
		if n.up && n.core.partitions[id] != nil {
			p := n.core.partitions[id]
			fmt.Fprintf(&b, "; %s: %s epoch %v last %d durable %d committed %d applied %d restarted %v grant %v members %+v",
				n.replica.Node, p.role, p.config.Epoch, p.lastSeq, p.durableSeq, p.committed, p.applied, p.restarted,
				time.Duration(p.leaseGrantedUntil-n.clock()), p.members)
		}
	}
	return b.String()
}

// simConfig returns the configuration of a Core in tests: the defaults with a shorter EndPatience.
func simConfig(r ring.Replica, boot uint64) Config {
	c := DefaultConfig()
	c.Self, c.Boot = r, boot
	c.EndPatience = 2 * time.Second // runs are short
	return c
}
