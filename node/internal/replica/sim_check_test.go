package replica

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// ghost observes all nodes and checks the rules that must always hold.
type ghost struct {
	w        *world
	eras     [][]*era // indexed by partition, the oldest first
	opens    map[openKey]opener
	before   map[*partition]uint64
	expiries map[expiryKey]*op // logged expiries
	brought  map[jumpKey]map[string]simValue
	resolved map[resolveKey]uint64 // seqs
	raised   map[jumpKey]bool      // jumps that a restore has asked for
}

type expiryKey struct {
	partition ring.PartitionID
	seq       uint64
	epoch     ring.Epoch
}

// expires records an expiry when it is first logged. From then on, and not before, the key may be gone. If the primary
// crashes before its promise for the epoch is durable, the expiry disappears without a trace (rule 6). Another entry
// may then take its place.
func (g *ghost) expires(n *simNode, e *entry.Entry, r *entry.Record) {
	k := expiryKey{r.Partition, e.Seq, e.Epoch}
	if o := g.expiries[k]; o != nil && bytes.Equal(o.entry.Key, e.Key) {
		return
	}
	g.w.stamp++
	copied := *e
	g.expiries[k] = &op{w: g.w, kind: opExpire, key: int(e.Key[1] - '0'), partition: r.Partition, call: g.w.stamp, entry: &copied}
	if n.wall() < e.Attributes.ExpiresMillis {
		g.w.fail("partition %d: entry %d takes a key away before its time", r.Partition, e.Seq)
	}
}

// sees ends the expiries that a primary has applied. No client waits for an expiry, so it may take effect long after
// its commit, like the entries before it. But a read that starts after the primary has applied it must not find the
// key.
func (g *ghost) sees(era *era, p *partition) {
	era.unseen = slices.DeleteFunc(era.unseen, func(o *op) bool {
		if o.entry.Seq > p.applied {
			return false
		}
		o.end(opDone)
		return true
	})
}

// counts records a committed entry as executed. It fails if the entry's request was executed before.
func (g *ghost) counts(era *era, p ring.PartitionID, b []byte) {
	e := new(entry.Entry)
	if err := entry.Decode(b, e); err != nil {
		g.w.fail("partition %d: committed entry: %v", p, err)
	}
	if o := g.expiries[expiryKey{p, e.Seq, e.Epoch}]; e.Op == entry.OpExpire && o != nil && o.state != opDone {
		g.w.saw(sawExpiry)
		o.state = opDone
		era.expired, era.unseen = append(era.expired, o), append(era.unseen, o)
	}
	if e.Op == entry.OpResolve && g.resolved[resolveKey{p, e.Run.ID}] == 0 {
		g.resolved[resolveKey{p, e.Run.ID}] = e.Seq
	}
	if e.Request.IsZero() {
		return
	}
	number := requestNumber(e.Request)
	if first := era.logged[number]; first != nil {
		g.w.fail("%v is executed twice, as entries %d and %d", g.w.ops[number-1], first.Seq, e.Seq)
	}
	if first := era.kept[number]; first != 0 {
		g.w.fail("%v is executed twice, as entry %d before the override and as %d", g.w.ops[number-1], first, e.Seq)
	}
	era.logged[number] = e
}

type openKey struct {
	partition ring.PartitionID
	epoch     ring.Epoch
}

// opener identifies the replica that opened an epoch, and its life at that time.
type opener struct {
	replica ring.Replica
	life    int
}

func newGhost(w *world) *ghost {
	g := &ghost{
		w: w, opens: make(map[openKey]opener), before: make(map[*partition]uint64),
		expiries: make(map[expiryKey]*op), brought: make(map[jumpKey]map[string]simValue), raised: make(map[jumpKey]bool),
		resolved: make(map[resolveKey]uint64),
	}
	for range w.profile.partitions {
		g.eras = append(g.eras, []*era{newEra(0)})
	}
	return g
}

func (g *ghost) opened(p ring.PartitionID, e ring.Epoch) bool {
	_, ok := g.opens[openKey{p, e}]
	return ok
}

// has reports whether the entry that is committed at seq was written in this epoch.
func (e *era) has(seq uint64, epoch ring.Epoch) bool {
	b := e.committed[seq]
	if b == nil {
		return false
	}
	var logged entry.Entry
	return entry.Decode(b, &logged) == nil && logged.Epoch == epoch
}

// check checks the invariants of a node and records which entries it considers committed.
func (g *ghost) check(n *simNode) {
	for _, p := range n.core.partitionList {
		if err := p.invariants(); err != nil {
			g.w.fail("%s: partition %d: %v", n.replica.Node, p.id, err)
		}
		from, known := g.before[p]
		if !known {
			from = p.applied
		}
		g.mayBegin(n, p, from)
		for seq := from + 1; seq <= p.committed; seq++ {
			g.commits(n, p, seq)
		}
		g.before[p] = p.committed
		if p.isPrimary() {
			g.sees(g.eraOf(p), p)
		}
		if p.role == rolePrimary && n.core.isPromiseDurable(p) {
			g.opensBy(n, p)
		}
		for i := range p.members {
			if until := p.members[i].leaseUntil; until > n.core.now.add(n.core.cfg.Lease) {
				g.w.fail("%s: partition %d: a lease of %v", n.replica.Node, p.id, time.Duration(until-n.core.now))
			}
		}
	}
}

func (p *partition) invariants() error {
	switch {
	case p.applied > p.applying, p.applying > p.committed, p.committed > p.lastSeq:
		return fmt.Errorf("applied %d, queued %d, committed %d, last %d do not rise", p.applied, p.applying, p.committed, p.lastSeq)
	case p.durableSeq > p.lastSeq:
		return fmt.Errorf("durable %d above last %d", p.durableSeq, p.lastSeq)
	case p.tailBase+uint64(p.tail.len()) != p.lastSeq:
		return fmt.Errorf("%d entries in memory after %d, last is %d", p.tail.len(), p.tailBase, p.lastSeq)
	case p.role == roleFollower && p.matchedSeq > p.lastSeq:
		return fmt.Errorf("matched %d above last %d", p.matchedSeq, p.lastSeq)
	}
	for i := range p.members {
		if m := &p.members[i]; m.match > p.lastSeq || m.next > p.lastSeq+1 {
			return fmt.Errorf("member %v at match %d, next %d, last is %d", m.peer.replica, m.match, m.next, p.lastSeq)
		}
	}
	return nil
}

// commits records an entry as committed. If the primary is the first to commit it, the entry must be on every in-sync
// disk.
func (g *ghost) commits(n *simNode, p *partition, seq uint64) {
	b := n.disk.log(p.id).entries[seq-1]
	if b == nil {
		return // trimmed, so it was applied and checked before
	}
	era := g.eraOf(p)
	if old := era.committed[seq]; old != nil {
		if !bytes.Equal(old, b) {
			g.w.fail("%s: partition %d: entry %d is committed as %s, and was as %s", n.replica.Node, p.id, seq,
				describeEntry(b), describeEntry(old))
		}
		return
	}
	era.committed[seq] = b
	era.highest = max(era.highest, seq)
	g.counts(era, p.id, b)
	if prior := era.committed[seq-1]; prior != nil {
		var e, f entry.Entry
		if entry.Decode(prior, &e) == nil && entry.Decode(b, &f) == nil && e.HybridTime >= f.HybridTime {
			g.w.fail("partition %d: hybrid time falls from entry %d to %d", p.id, seq-1, seq)
		}
	}
	if !p.isPrimary() {
		return
	}
	g.enoughCopies(p, b)
	for _, r := range p.config.InSync {
		m := g.w.nodeOf(r)
		if m.replica != r {
			continue // it has lost its disk since its ack
		}
		l := m.disk.log(p.id)
		if l.dropped > p.config.Epoch {
			continue // it may have acked the entry in this epoch and dropped it in a later one
		}
		if l.last() < seq || l.entries[seq-1] != nil && !bytes.Equal(l.entries[seq-1], b) {
			g.w.fail("partition %d: entry %d is committed in epoch %v without %s", p.id, seq, p.config.Epoch, r.Node)
		}
	}
}

func (g *ghost) opensBy(n *simNode, p *partition) {
	key, who := openKey{p.id, p.config.Epoch}, opener{n.replica, n.life}
	if by, ok := g.opens[key]; !ok {
		g.opens[key] = who
	} else if by != who {
		g.w.fail("partition %d: epoch %v opened by %v and by %v", p.id, p.config.Epoch, by, who)
	}
	if era := g.eraOf(p); era.opened == 0 {
		g.w.stamp++
		era.opened = g.w.stamp
	}
}

// keeps reports whether n must hold all committed entries: n is in sync in the newest configuration. Restored
// coordinators that still ask the nodes do not know that configuration. After an override, the chosen copy counts once
// its era begins.
func (g *ghost) keeps(n *simNode, p ring.PartitionID) bool {
	current := &g.w.table.current[p]
	return g.w.table.answered == nil && current.IsInSync(n.replica) && current.SeqFloor == g.newest(p).floor
}

// truncated checks that no in-sync replica truncates a committed entry. A replica that was removed may do so. A later
// primary, which it does not know yet, may have committed the entry since.
func (g *ghost) truncated(n *simNode, r *entry.Record) {
	l, era := n.disk.log(r.Partition), g.eraOf(n.core.partitions[r.Partition])
	for seq := r.Seq + 1; g.keeps(n, r.Partition) && seq <= l.last(); seq++ {
		if b := era.committed[seq]; b != nil && bytes.Equal(b, l.entries[seq-1]) {
			g.w.fail("%s: partition %d: committed entry %d is truncated", n.replica.Node, r.Partition, seq)
		}
	}
}

// flipped checks a replica that switches to a snapshot. An in-sync replica must not lose committed entries by that. The
// last entry of the snapshot must be the committed one.
func (g *ghost) flipped(n *simNode, r *entry.Record) {
	newest, era := g.newest(r.Partition), g.eraOf(n.core.partitions[r.Partition])
	if g.keeps(n, r.Partition) && r.Seq < newest.highest && n.disk.log(r.Partition).last() >= newest.highest {
		g.w.fail("%s: partition %d: in sync, and goes back to %d of %d committed", n.replica.Node, r.Partition, r.Seq, newest.highest)
	}
	if r.Seq < era.floor && r.Seq > 0 { // seq 0 drops a stray copy
		g.w.fail("%s: partition %d: flips to entry %d of what was given up for what begins above %d", n.replica.Node, r.Partition, r.Seq, era.floor)
	}
	if b := era.committed[r.Seq]; b != nil && !era.has(r.Seq, r.Epoch) {
		g.w.fail("%s: partition %d: flips to entry %d of epoch %v, committed is %s", n.replica.Node, r.Partition, r.Seq, r.Epoch, describeEntry(b))
	}
}

// crashed checks that the crash of an in-sync replica loses no committed entry. A replica whose disk was set back is
// exempt.
func (g *ghost) crashed(n *simNode) {
	if n.old {
		return
	}
	for id := range g.eras {
		p := ring.PartitionID(id)
		highest := g.newest(p).highest
		if last := n.disk.log(p).last(); g.keeps(n, p) && g.opened(p, g.w.table.current[p].Epoch) && last < highest {
			g.w.fail("%s: partition %d: the crash left %d entries of %d committed", n.replica.Node, p, last, highest)
		}
	}
}

// final checks that all in-sync copies hold the same committed log when all faults have ended.
func (g *ghost) final() {
	for id := range g.eras {
		p := ring.PartitionID(id)
		era := g.newest(p)
		for _, r := range g.w.table.current[p].InSync {
			n := g.w.nodeOf(r)
			if n.dead || n.replica != r {
				continue
			}
			l := n.disk.log(p)
			for seq, b := range era.committed {
				if seq > l.last() || l.entries[seq-1] != nil && !bytes.Equal(l.entries[seq-1], b) {
					g.w.fail("%s: partition %d: committed entry %d is missing at the end", r.Node, p, seq)
				}
			}
			if applied := n.disk.state[p].applied; applied != era.highest {
				g.w.late("%s: partition %d: applied %d of %d when all is quiet", r.Node, p, applied, era.highest)
			}
		}
	}
}

// keyState is the state of one key.
type keyState struct {
	exists  bool
	version uint64
	value   int64
	expires uint64
}

func (s keyState) told() uint64 {
	if s.exists {
		return s.version
	}
	return 0
}

// keysOfPartition is the largest number of keys of one partition.
const keysOfPartition = 3

// partitionState is the state of all keys of a partition.
type partitionState struct {
	keys  [keysOfPartition]keyState
	floor uint64 // seq of the last mutation
}

// at returns the state of a key.
func (s *partitionState) at(w *world, key int) *keyState { return &s.keys[key/w.profile.partitions] }

// partitionModel is the Porcupine model of one partition. Its inputs are of type *op.
var partitionModel = porcupine.Model{
	Init: func() any { return partitionState{} },
	Step: func(state, input, _ any) (bool, any) {
		s, o := state.(partitionState), input.(*op)
		if o.entry != nil {
			if o.prior != s.floor {
				return false, s
			}
			s.floor = o.entry.Seq
		}
		if o.kind == opTransact {
			return s.transact(o), s
		}
		k := s.at(o.w, o.key)
		ok, next := o.step(*k)
		*k = next
		return ok, s
	},
	Equal: func(a, b any) bool { return a.(partitionState) == b.(partitionState) },
	DescribeOperation: func(input, _ any) string {
		o := input.(*op)
		return fmt.Sprintf("%v → %+v", o, o.out)
	},
}

// step returns the state of o's key after o. It returns false if o does not fit s.
func (o *op) step(s keyState) (bool, keyState) {
	switch {
	case o.kind == opGet:
		return o.out.existed == s.exists && (!s.exists || o.out.version == s.version && o.out.value == s.value), s
	case o.kind == opExpire:
		return s.exists && s.expires == o.entry.Attributes.ExpiresMillis, keyState{}
	case o.state == opDone && o.out.failed:
		return !o.condition.Holds(s.told(), s.exists) && o.out.version == s.told() && o.out.existed == s.exists, s
	case !o.condition.Holds(s.told(), s.exists):
		return false, s
	case o.entry == nil:
		return o.kind == opDelete && !s.exists, s
	case o.state == opDone && (o.existed || o.kind == opDelete) && o.out.existed != s.exists:
		return false, s
	}
	return o.change(s)
}

// change returns the state after a logged mutation. It returns false if the mutation does not fit s.
func (o *op) change(s keyState) (bool, keyState) {
	next := keyState{exists: true, version: o.entry.Seq, value: int64(o.number), expires: o.entry.Attributes.ExpiresMillis}
	switch o.kind {
	case opDelete:
		return true, keyState{}
	case opIncrement:
		next.value = s.value + o.delta
		if o.state == opDone && o.out.value != next.value || s.exists && next.expires != s.expires {
			return false, s
		}
	default:
	}
	return next.value == numberOf(o.entry.Value), next
}

// linearizable checks the history of every partition with Porcupine, separately for each era. A mutation with an unknown
// outcome may take effect at any time after its call. The ghost knows whether it was committed. If not, no read may see
// it.
func (w *world) linearizable() error {
	for _, o := range w.ops {
		for _, era := range w.ghost.eras[o.partition] {
			e := era.logged[o.number]
			if e != nil && (o.state == opDropped || o.state == opDone && (o.out.failed || o.out.version != e.Seq)) {
				return fmt.Errorf("%v got %+v in state %d, and yet is committed as entry %d", o, o.out, o.state, e.Seq)
			}
		}
	}
	for id, eras := range w.ghost.eras {
		for i := range eras {
			if err := w.linearizableIn(ring.PartitionID(id), i); err != nil {
				return err
			}
		}
	}
	return nil
}

// linearizableIn checks the history of one partition in one era.
func (w *world) linearizableIn(id ring.PartitionID, i int) error {
	eras := w.ghost.eras[id]
	era := eras[i]
	var history []porcupine.Operation
	add := func(o *op, ret int64) {
		history = append(history, porcupine.Operation{ClientId: int(o.number), Input: o, Call: o.call, Return: ret})
	}
	for _, o := range w.ops {
		if o.partition != id || eraOfOp(eras, o) != i {
			continue
		}
		o.entry = era.logged[o.number]
		switch {
		case o.state == opDone:
			add(o, o.ret)
		case o.entry != nil:
			add(o, math.MaxInt64)
		}
	}
	for _, o := range era.expired {
		if o.ret == 0 { // no primary has applied it
			add(o, math.MaxInt64)
		} else {
			add(o, o.ret)
		}
	}
	steps := searchSteps
	if w.without != nil && w.without.rule != "" {
		steps /= 40
	}
	slices.SortFunc(history, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
	linkMutations(history)
	model := partitionModel
	model.Init = func() any {
		var s partitionState
		for k := int(id); k < w.profile.keys; k += w.profile.partitions {
			*s.at(w, k) = era.initially(k)
		}
		return s
	}
	if !findsOrder(model, history, steps) {
		return fmt.Errorf("the history of partition %d in era %d is not linearizable:\n%s", id, i, describeHistory(history))
	}
	return nil
}

// searchSteps ends a search: a correct history takes few steps, but to prove a violation may take forever. A limit in
// time would fail a correct seed in a process that was paused.
const searchSteps = 20_000_000

// findsOrder reports whether a search of so many steps finds an order of the history that the model allows.
func findsOrder(model porcupine.Model, history []porcupine.Operation, steps int) bool {
	step := model.Step
	model.Step = func(state, input, output any) (bool, any) {
		steps--
		if steps < 0 {
			return false, state
		}
		return step(state, input, output)
	}
	return porcupine.CheckOperations(model, history)
}

// linkMutations sets prior of every mutation to the seq of the partition's previous one. The log gives the order of
// mutations, so Porcupine need not try others. It only checks whether calls, returns and reads agree with that order.
func linkMutations(history []porcupine.Operation) {
	var logged []*op
	for _, h := range history {
		if o := h.Input.(*op); o.entry != nil {
			logged = append(logged, o)
		}
	}
	slices.SortFunc(logged, func(a, b *op) int { return cmp.Compare(a.entry.Seq, b.entry.Seq) })
	for i := 1; i < len(logged); i++ {
		logged[i].prior = logged[i-1].entry.Seq
	}
}

func describeHistory(history []porcupine.Operation) string {
	var b bytes.Buffer
	slices.SortFunc(history, func(x, y porcupine.Operation) int { return int(x.Call - y.Call) })
	for _, h := range history {
		o := h.Input.(*op)
		fmt.Fprintf(&b, "  %6d to %6d: %v → %+v logged as %+v\n", h.Call, min(h.Return, 999999), o, o.out, o.entry)
	}
	return b.String()
}
