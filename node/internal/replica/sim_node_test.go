package replica

import (
	"fmt"
	"strings"
	"time"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

const tickEvery = 60 * time.Millisecond

// simNode is one node: a core with the disk, the clock and the loops that package node provides.
type simNode struct {
	w       *world
	index   int
	replica ring.Replica
	core    *Core
	disk    *simDisk

	up          bool
	life        int // events of an earlier life are ignored
	boot        uint64
	rate        float64 // its clock's rate
	offset      int64   // its clock's offset
	wallOffset  int64   // milliseconds
	pausedUntil int64
	hungUntil   int64 // until then, its disk hangs
	deaf        bool  // cut off from the coordinators
	slowdown    slowdown
	ignoresNear bool // it runs a release without near reads

	appended uint64 // number of records in this life
	syncing  bool
	applying bool
	sending  []bool
	assumed  Time // end of the grant that a restarted node assumes (rule 13), for ablations
	dead     bool // the node never restarts
	leaving  bool
	holds    bool // applies nothing, for a backup
	nextTick Time

	copied     *simDisk // an older copy of the disk; nil: none
	copiedLife int
	setBack    bool // the next start uses an older copy of the disk
	old        bool // the node has started with such a copy

	frame Frame // send collects into it, because most frames stay empty
	pace  simPace
}

func (w *world) newNode(i int) *simNode {
	d := DefaultConfig().Drift
	n := &simNode{
		w: w, index: i,
		replica:    ring.Replica{Node: ring.NodeID(fmt.Sprintf("n%d", i+1)), Store: ring.StoreID(100 + i)},
		rate:       1 - d/2 + d*w.rnd.Float64(),
		wallOffset: w.rnd.Int64N(2000),
		disk:       newSimDisk(w),
		sending:    make([]bool, w.profile.nodes),
	}
	n.resetClock()
	return n
}

// resetClock simulates a reboot of the machine: the boot-time clock starts again.
func (n *simNode) resetClock() {
	since := int64(n.w.between(100*time.Millisecond, pick(n.w, 5*time.Second, time.Hour)))
	n.offset = since - int64(float64(n.w.now)*n.rate)
}

// setRate changes the rate of n's clock from now on.
func (n *simNode) setRate(rate float64) {
	n.offset += int64(float64(n.w.now) * (n.rate - rate))
	n.rate = rate
}

func (n *simNode) clock() Time { return Time(n.offset + int64(float64(n.w.now)*n.rate)) }

func (n *simNode) wall() uint64 { return uint64(1_700_000_000_000 + n.wallOffset + n.w.now/1e6) }

// start starts n with what its disk has kept.
func (n *simNode) start() {
	if n.up || n.dead {
		return
	}
	if n.setBack && !n.w.table.decides() {
		n.w.after(50*time.Millisecond, n.start) // it cannot register now
		return
	}
	n.up, n.boot = true, n.boot+1
	n.life++
	n.appended, n.syncing, n.applying = 0, false, false
	clear(n.sending)
	if n.boot > 1 && n.w.chance(0.4) {
		n.resetClock()
	}
	n.disk.begin()
	n.leaving, n.holds, n.nextTick = false, false, 0
	cfg := simConfig(n.replica, n.boot)
	cfg.MinInSync, cfg.Replicas = n.w.profile.minInSync, n.w.profile.copies
	if n.w.profile.setsBack {
		cfg.EndPatience = time.Hour // longer than any run, so that the entries that a set-back disk lacks are not lost
	}
	cfg.RequestsFor, cfg.MaxRequests = n.w.profile.remembers, n.w.profile.requests
	cfg.DefersReads = n.w.slowReads()
	core, err := New(cfg, n.disk, func(Time) uint64 { return n.wall() }, n.disk.recovered(), n.clock())
	if err != nil {
		n.w.fail("%s does not start: %v", n.replica.Node, err)
	}
	if cfg.DefersReads {
		core.disk, core.loader.disk = unreadDisk{n.disk}, unreadDisk{n.disk}
	}
	n.core = core
	n.assumed = n.clock().add(core.cfg.leaseGrantDuration())
	n.w.logf(n, "starts, boot %d, %d records", n.boot, len(n.disk.records))
	n.w.without.started(n)
	n.after(n.w.between(0, tickEvery), n.tick)
	n.after(n.w.between(100*time.Millisecond, 2*time.Second), n.flush)
	n.after(n.w.between(0, expireEvery), n.expire)
	if n.w.profile.drops {
		n.after(0, n.dropStrays)
	}
	for _, l := range n.w.links[n.index] {
		n.w.connectSoon(l)
	}
	if n.setBack {
		n.setBack = false
		n.hear()
		n.w.table.poll(n)
		return
	}
	n.w.table.register(n)
}

// crash stops n. The memory is lost, and perhaps unsynced records too.
func (n *simNode) crash() {
	if !n.up {
		return
	}
	n.w.logf(n, "crashes")
	n.w.saw(sawCrash)
	n.up = false
	n.life++
	n.core = nil
	n.disk.crash()
	if n.w.ablated().wipes {
		n.disk = newSimDisk(n.w)
		n.disk.begin()
	}
	n.w.ghost.crashed(n)
	n.hangUp()
}

// wipe gives a stopped node an empty disk, so that it returns as a new replica.
func (n *simNode) wipe() {
	n.w.saw(sawWipe)
	n.w.stores++
	n.w.logf(n, "loses its disk; the new one is %x", n.w.stores)
	n.replica.Store = n.w.stores
	n.w.byReplica[n.replica] = n
	n.disk = newSimDisk(n.w)
	n.disk.begin()
	n.boot = 0
	n.w.table.diskLost = true
}

// hangUp ends the requests and connections that others have open with n.
func (n *simNode) hangUp() {
	for _, at := range n.w.attempts {
		if !at.ended && at.node == n {
			at.lost()
		}
	}
	for i := range n.w.nodes {
		out, in := n.w.links[n.index][i], n.w.links[i][n.index]
		out.up, out.told, in.up = false, false, false
		out.connection++
		in.connection++
		n.w.downSoon(in)
	}
}

func (n *simNode) pause(d time.Duration) {
	n.w.logf(n, "pauses for %v", d)
	n.pausedUntil = n.w.now + int64(d)
}

func (n *simNode) deafen(d time.Duration) {
	n.w.logf(n, "hears no coordinator for %v", d)
	n.deaf = true
	n.w.after(d, func() { n.deaf = false })
}

func (n *simNode) tick() {
	n.nextTick = n.clock().add(tickEvery)
	n.tellTransit()
	n.step(&Tick{})
	n.w.table.heartbeat(n)
	n.after(tickEvery, n.tick)
}

const expireEvery = 250 * time.Millisecond

// expire looks for expired keys, as package node does.
func (n *simNode) expire() {
	due, before := n.core.ExpiryDue(16)
	for _, p := range due {
		mark, _ := n.core.AppliedMark(p)
		ev := &Expire{Partition: p, Mark: mark}
		ev.Keys, ev.Next = n.disk.expired(p, before, 2)
		n.after(n.w.between(0, 5*time.Millisecond), func() { n.step(ev) })
	}
	n.after(expireEvery, n.expire)
}

// dropStrays drops stray copies, much sooner than package node would.
func (n *simNode) dropStrays() {
	defer n.w.useOtherRand()()
	for _, s := range n.core.Strays() {
		ev := &Drop{Partition: s.Partition, Epoch: s.Epoch, Generation: n.disk.openGeneration()}
		n.disk.finish(ev.Generation, simState{})
		n.after(n.w.between(0, pick(n.w, 10*time.Millisecond, 500*time.Millisecond)), func() { n.step(ev) })
	}
	n.after(n.w.between(10*time.Millisecond, 300*time.Millisecond), n.dropStrays)
}

func (n *simNode) flush() {
	n.disk.flush()
	n.after(n.w.between(200*time.Millisecond, 3*time.Second), n.flush)
}

// step passes one event to the core and carries out its output.
func (n *simNode) step(ev Event) {
	if n.w.trace {
		n.w.logf(n, "%s", describeEvent(ev))
	}
	undo := n.w.without.before(n, ev)
	n.core.Step(n.clock(), ev)
	if ev, ok := ev.(*Configure); ok {
		n.countContinued(ev)
	}
	if undo != nil {
		undo()
	}
	n.w.without.after(n, ev)
	n.drain()
	n.checkNear(ev)
}

// countContinued counts the partitions that this event moved to the next epoch without closing them.
func (n *simNode) countContinued(ev *Configure) {
	for i := range ev.Partitions {
		p := n.core.partitions[ev.Partitions[i].ID]
		if p != nil && p.role == rolePrimary && !n.core.isPromiseDurable(p) && p.promisePosition > n.appended {
			n.w.saw(sawContinued)
		}
	}
}

func (n *simNode) drain() {
	o := &n.core.Out
	for i := range o.Records {
		n.record(&o.Records[i])
	}
	if len(o.Records) > 0 {
		n.syncSoon()
	}
	n.w.ghost.check(n)
	for i := range o.Answers {
		n.w.answered(n, &o.Answers[i])
	}
	for _, r := range o.Wake {
		if to := n.w.nodeOf(r); to.replica == r {
			n.sendSoon(to)
		}
	}
	for i := range o.Changes {
		if strings.HasSuffix(o.Changes[i].Reason, "syncs nothing") {
			n.w.saw(sawStuck)
		}
		if strings.HasSuffix(o.Changes[i].Reason, "is sidelined") {
			n.w.saw(sawSidelined)
		}
		n.w.table.ask(n, o.Changes[i])
	}
	for i := range o.Fetches {
		n.fetch(o.Fetches[i])
	}
	n.startLoads()
	if o.Applies {
		n.applySoon()
	}
	n.tickAt(o.TickAt)
	o.Reset()
}

func (n *simNode) record(r *entry.Record) {
	if n.w.trace {
		n.w.logf(n, "  logs %s", describeRecord(r))
	}
	n.appended++
	switch r.Kind {
	case entry.RecordTruncate:
		n.w.ghost.truncated(n, r)
	case entry.RecordDrop:
		n.w.saw(sawDrop)
	case entry.RecordFlip:
		if r.Seq == 0 {
			n.w.saw(sawEmptied)
		} else {
			n.w.saw(sawFlip)
		}
		n.w.ghost.flipped(n, r)
	default:
	}
	n.disk.append(*r)
	switch r.Kind {
	case entry.RecordEntry:
		n.w.wasLogged(n, r)
	case entry.RecordJump:
		n.w.ghost.jumped(n, jumpKey{r.Partition, r.Seq})
	default:
	}
}

// syncSoon starts a sync of the log, unless one is running. A sync covers the records that were appended before it
// began.
func (n *simNode) syncSoon() {
	if n.syncing {
		return
	}
	n.syncing = true
	life, target := n.life, n.appended
	var done func()
	done = func() {
		if n.life != life {
			return
		}
		if left := n.hungUntil - n.w.now; left > 0 {
			n.w.after(time.Duration(left), done)
			return
		}
		n.disk.syncedTo(target) // the device continues while the process is paused
		n.after(0, func() {
			n.syncing = false
			n.step(&Synced{Position: target})
			if n.appended > target {
				n.syncSoon()
			}
		})
	}
	n.w.after(n.w.between(50*time.Microsecond, n.w.profile.sync)+n.currentSlowdown().sync, done)
}

func (n *simNode) applySoon() {
	if n.applying {
		return
	}
	n.applying = true
	n.after(n.w.between(0, 2*time.Millisecond), n.apply)
}

func (n *simNode) apply() {
	if n.holds {
		n.applying = false
		return
	}
	batch, err := n.core.TakeApplies(nil, 1+n.w.rnd.IntN(2000))
	if err != nil {
		n.w.fail("%s: applies: %v", n.replica.Node, err)
	}
	n.startLoads()
	if len(batch) == 0 {
		n.applying = false
		return
	}
	n.disk.apply(batch)
	n.after(n.w.between(0, time.Millisecond), func() {
		n.step(&Applied{Batch: batch})
		n.apply()
	})
}

// nodeOf returns the node of a replica, even if the node has lost that disk.
func (w *world) nodeOf(r ring.Replica) *simNode {
	n := w.byReplica[r]
	if n == nil {
		w.fail("no node is %v", r)
	}
	return n
}

// sendSoon starts the sender of one connection, unless it is running. The sender collects a frame when the last one has
// been sent.
func (n *simNode) sendSoon(to *simNode) {
	if n.sending[to.index] {
		return
	}
	n.sending[to.index] = true
	n.after(n.w.between(0, 500*time.Microsecond), func() { n.send(to) })
}

func (n *simNode) send(to *simNode) {
	l := n.w.links[n.index][to.index]
	if !l.told {
		n.sending[to.index] = false
		return
	}
	f, pace := &n.frame, &n.pace
	*f, *pace = Frame{}, simPace{node: n}
	if n.w.paced {
		f.Pace = pace
		f.PreferSnapshots = time.Duration(n.clock())/time.Second%3 != 0
		f.Room = n.room(to)
	}
	undo := n.w.without.collecting(n)
	more, err := n.core.Collect(n.clock(), l.peer, f)
	undo()
	if pace.held || f.Room != nil && f.Room.Full {
		n.after(simHold/4, func() { n.sendSoon(to) })
	}
	if err != nil {
		n.w.fail("%s: collect for %s: %v", n.replica.Node, to.replica.Node, err)
	}
	n.startLoads()
	n.w.without.collected(n, f)
	if f.Empty() && !more {
		n.sending[to.index] = false
		return
	}
	sent := *f
	n.sendInPieces(l, &sent)
	n.w.transmit(l, &sent)
	n.after(n.w.between(100*time.Microsecond, 2*time.Millisecond), func() { n.send(to) })
}

// room makes a link narrow or full for a part of the time. The seeds of the ablations were chosen without that.
func (n *simNode) room(to *simNode) *Room {
	if n.w.without != nil {
		return nil
	}
	phase := int(n.clock()/Time(simHold/4)) + to.index
	return &Room{Small: []int{1 << 20, 1 << 20, 200, 1 << 20, 0}[phase%5], Bulk: []int{1 << 20, 200, 0}[phase%3]}
}

// sendInPieces lets later frames overtake an append now and then. Unlike a node, it does not keep the order within the
// partition, on which safety must not depend.
func (n *simNode) sendInPieces(l *link, f *Frame) {
	if last := len(f.Appends) - 1; f.Room != nil && last >= 0 && l.up && n.w.chance(n.w.profile.lateChance) {
		n.w.deliver(l, &Frame{SentAt: f.SentAt, Appends: f.Appends[last:]}, max(n.w.now, l.last)+int64(n.w.delay()+simHold))
		f.Appends = f.Appends[:last]
	}
}

// simPace holds joiners back half of the time, at times that depend on the partition and the node.
type simPace struct {
	node *simNode
	held bool
}

const simHold = 40 * time.Millisecond

func (s *simPace) MaySend(p ring.PartitionID) bool {
	may := (int(s.node.clock()/Time(simHold))+int(p)+s.node.index)%2 == 0
	s.held = s.held || !may
	return may
}

func (s *simPace) Sent(ring.PartitionID, int) {}
