package replica

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/kringdb/kring/node/entry"
	"github.com/kringdb/kring/node/txn"
	"github.com/kringdb/kring/ring"
)

// A request that needs stored states waits in its partition's queue while they are loaded (load.go).
//
// Other writes continue meanwhile. Each applied entry updates the states that requests have pinned, and a read fills only
// those that are still unknown. So one read is enough, however often the partition changes.

// Limits of one node.
const (
	keysPerLoad = 16 // without values; the caller runs several loads at once
	// maxLoadsOfRequest makes the loads of a large transaction larger. After each load, the queue looks at all keys of its requests.
	maxLoadsOfRequest = 64
	maxLoadingKeys    = 1 << 17  // in loads that have not returned
	maxLoadedBytes    = 64 << 20 // of the values that loads have read, and that requests still pin
)

var errManyLoads = errors.New("too many requests wait for the disk")

// pinKey names a key, or the answer that is stored under an idempotency key.
type pinKey struct {
	key    string
	answer bool
}

// detail says how much of a state is known or wanted.
type detail uint8

const (
	nothing detail = iota
	head           // all but the value
	whole
)

func detailOf(withValue bool) detail {
	if withValue {
		return whole
	}
	return head
}

// pin is a state that requests need. It is the newest state, unless the log's tail changes the key.
type pin struct {
	pinKey
	users          int
	known, loading detail
	state          State
	kept           *Kept // of an answer; nil: none is stored
	bytes          int   // in loader.bytes
}

// pins has the pinned states of a partition.
type pins map[pinKey]*pin

// noteApplied updates the states that e changes.
func (ps pins) noteApplied(e *entry.Entry, millis uint64) {
	if i := e.Idempotency; i != nil {
		if k := ps[pinKey{string(i.Key), true}]; k != nil {
			k.known = whole
			k.kept = &Kept{Version: e.Seq, Millis: min(e.Millis(), millis), Existed: e.Existed, Number: e.Number(), Hash: i.Hash}
		}
	}
	if k := ps[pinKey{key: string(e.Key)}]; k != nil && e.Op.ChangesKey() {
		k.known, k.state = whole, stateAfter(e)
	}
	for i := range e.Parts {
		ps.noteApplied(&e.Parts[i], millis)
	}
}

// stateAfter returns the state in which e leaves its key.
func stateAfter(e *entry.Entry) State {
	if e.Op != entry.OpPut {
		return State{}
	}
	return State{Exists: true, Version: e.Seq, Attributes: e.Attributes, Value: e.Value}
}

// want is a pin with the detail that one request needs.
type want struct {
	*pin
	detail detail
}

// needs is the stored states of one request. It implements txn.Stored.
type needs struct {
	c *Core
	p *partition

	wants    []want
	ready    int             // wants before this index are known
	replaces func() [][]byte // the keys that are wanted once the partition may hold expired keys; nil: none, or wanted already
	maxBytes int             // of its values
	err      error
}

func (c *Core) newNeeds(p *partition) *needs { return &needs{c: c, p: p, maxBytes: MaxReadBytes} }

// add pins a state. If the pin is not known yet and read is not nil, read is the applied state.
func (n *needs) add(key pinKey, d detail, read *State) *pin {
	k := n.p.pins[key]
	if k == nil {
		if n.p.pins == nil {
			n.p.pins = make(pins)
		}
		k = &pin{pinKey: key}
		n.p.pins[key] = k
	}
	k.users++
	n.wants = append(n.wants, want{k, d})
	if k.known >= d || key.answer {
		return k
	}
	if e := n.p.inTail([]byte(key.key)); e != nil {
		k.known, k.state = whole, stateAfter(e)
	} else if read != nil {
		k.known, k.state = d, *read
	}
	return k
}

// addChecks pins the keys of checks. read has their applied states, or is nil.
func (n *needs) addChecks(checks []Check, read []State) {
	for i := range checks {
		n.add(pinKey{key: string(checks[i].Key)}, detailOf(checks[i].WithValue), stateAt(read, i))
	}
}

func stateAt(states []State, i int) *State {
	if states == nil {
		return nil
	}
	return &states[i]
}

// addProposal pins what evaluate reads. It uses what the caller has read ahead, if that is still valid.
func (n *needs) addProposal(ev *Propose) {
	var ahead Ahead
	var state *State
	if ev.Ahead.usable(n.p) {
		ahead, state = *ev.Ahead, &ev.Ahead.State
	}
	if ev.Entry.Op == entry.OpTransaction {
		n.addChecks(ev.Checks, ahead.States)
	} else if ev.Judged() {
		n.add(pinKey{key: string(ev.Entry.Key)}, detailOf(ev.NeedsValue()), state)
	}
	if i := ev.Entry.Idempotency; i != nil {
		if k := n.add(pinKey{string(i.Key), true}, whole, nil); k.known == nothing && state != nil {
			k.known, k.kept = whole, ahead.Kept
		}
	}
	n.maxBytes = ev.readLimit()
	if ahead.Replaced == nil {
		n.replaces = ev.Replaces
		return
	}
	for i, key := range ev.Replaces() {
		n.add(pinKey{key: string(key)}, head, &ahead.Replaced[i])
	}
}

// Ready implements txn.Stored.
func (n *needs) Ready() bool {
	if n.replaces != nil && n.c.mayHoldExpired(n.p) {
		for _, key := range n.replaces() {
			n.add(pinKey{key: string(key)}, head, nil)
		}
		n.replaces = nil
	}
	if w := n.firstUnknown(); w != nil && w.loading < w.detail && n.err == nil {
		n.loadUnknown()
	}
	return n.err != nil || n.firstUnknown() == nil
}

func (n *needs) firstUnknown() *want {
	for ; n.ready < len(n.wants); n.ready++ {
		if w := &n.wants[n.ready]; w.known < w.detail {
			return w
		}
	}
	return nil
}

// loadUnknown starts loads for the states that are neither known nor being read. All values are in one load, which stops at
// their limit.
func (n *needs) loadUnknown() {
	l := &n.c.loader
	if l.keys >= maxLoadingKeys {
		n.err = errManyLoads
		return
	}
	var heads, values []want
	for _, w := range n.wants[n.ready:] {
		switch {
		case max(w.known, w.loading) >= w.detail:
			continue
		case w.detail == whole:
			values = append(values, w)
		default:
			heads = append(heads, w)
		}
		w.loading = w.detail
	}
	if len(values) > 0 {
		n.load(values)
	}
	for some := range slices.Chunk(heads, max(keysPerLoad, len(heads)/maxLoadsOfRequest)) {
		n.load(some)
	}
}

func (n *needs) load(wants []want) {
	read := &keyRead{partition: n.p.id, maxBytes: n.maxBytes, wants: wants}
	n.c.loader.keys += len(wants)
	n.c.loader.start(true, read.run, func() { n.finish(read) })
}

// finish takes the result of a load. After an error, other requests for the same keys start loads of their own.
func (n *needs) finish(read *keyRead) {
	l := &n.c.loader
	l.keys -= len(read.wants)
	if read.err == nil && read.bytes.Load() > 0 && l.bytes >= maxLoadedBytes {
		read.err = errManyLoads
	}
	if read.err != nil {
		n.err = read.err
	}
	for i, w := range read.wants {
		if w.loading == w.detail {
			w.loading = nothing
		}
		if read.err == nil && w.known < w.detail && w.users > 0 {
			w.known, w.state = w.detail, read.states[i]
			w.bytes, l.bytes = w.bytes+len(w.state.Value), l.bytes+len(w.state.Value)
			if w.answer {
				w.kept = read.kept
			}
		}
	}
	if l.deferred && n.p.table != nil {
		n.p.table.Wake()
	}
}

// Refusal implements txn.Stored.
func (n *needs) Refusal() txn.Result { return refusalOf(n.err) }

// refusalOf turns the error of a read into the result of a share.
func refusalOf(err error) txn.Result {
	switch {
	case err == nil:
		return txn.Result{}
	case errors.Is(err, ErrReadTooLarge):
		return txn.Result{Outcome: txn.TooLarge}
	case errors.Is(err, errManyLoads):
		return txn.Result{Outcome: txn.Busy, Reason: err.Error()}
	}
	return txn.Result{Outcome: txn.Unavailable, Reason: err.Error()}
}

// failure returns the answer to a request whose states could not be read.
func (n *needs) failure(token Token) Answer {
	if errors.Is(n.err, errManyLoads) {
		return Answer{Token: token, Verdict: Busy, Reason: n.err.Error()}
	}
	return Answer{Token: token, Verdict: Failed, Err: n.err}
}

// Release implements txn.Stored.
func (n *needs) Release() {
	for _, w := range n.wants {
		w.users--
		if w.users == 0 {
			n.c.loader.bytes -= w.bytes
			delete(n.p.pins, w.pinKey)
		}
	}
	if len(n.p.pins) == 0 {
		n.p.pins = nil // a large transaction leaves no large map
	}
	n.wants, n.replaces = nil, nil
}

// keyRead is the part of a load that runs outside the core. Of its pins, it uses only the names, which never change.
type keyRead struct {
	partition ring.PartitionID
	maxBytes  int
	wants     []want

	states []State
	kept   *Kept
	bytes  atomic.Int64
	err    error
}

// concurrentDisk is a Disk that can serve several reads at once.
type concurrentDisk interface {
	// Each calls read for 0 to count-1, perhaps concurrently, until one fails.
	Each(count int, read func(i int) error) error
}

func (r *keyRead) run(disk Disk) {
	r.states = make([]State, len(r.wants))
	if concurrent, ok := disk.(concurrentDisk); ok && len(r.wants) > 1 {
		r.err = concurrent.Each(len(r.wants), func(i int) error { return r.readOne(disk, i) })
		return
	}
	for i := 0; i < len(r.wants) && r.err == nil; i++ {
		r.err = r.readOne(disk, i)
	}
}

func (r *keyRead) readOne(disk Disk, i int) (err error) {
	w := r.wants[i]
	if w.answer { // a request has at most one
		r.kept, err = readKept(disk, r.partition, []byte(w.key))
		return err
	}
	r.states[i], err = disk.State(r.partition, []byte(w.key), w.detail == whole)
	if w.detail == whole && r.bytes.Add(int64(len(r.states[i].Value))) > int64(r.maxBytes) {
		return ErrReadTooLarge
	}
	return err
}

func readKept(disk Disk, p ring.PartitionID, idempotencyKey []byte) (*Kept, error) {
	kept, ok, err := disk.Kept(p, idempotencyKey)
	if !ok {
		return nil, err
	}
	return &kept, err
}

// errNotLoaded reports a bug: a request was evaluated before its states were ready.
var errNotLoaded = errors.New("replica: the stored state of a key was not loaded")

// pinned returns a pin that is known in the given detail.
func (p *partition) pinned(key pinKey, d detail) (*pin, error) {
	if k := p.pins[key]; k != nil && k.known >= d {
		return k, nil
	}
	return nil, errNotLoaded
}
