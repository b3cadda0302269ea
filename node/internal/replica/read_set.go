package replica

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/txn"
	"github.com/kringdb/kring/ring"
)

// A request that needs stored states waits in its partition's queue while they are loaded (load.go).
//
// Other writes continue meanwhile. Each applied entry updates the states that requests have pinned, and a read fills only
// those that are still unknown. So one read is enough, however often the partition changes.

// Limits of one node.
const (
	keysPerLoad = 16 // keys without values; the caller runs several loads at once
	// maxLoadsPerRequest makes the loads of a large transaction larger. After each load, the queue looks at all keys of its requests.
	maxLoadsPerRequest = 64
	maxLoadingKeys     = 1 << 17  // keys in loads that have not returned
	maxLoadedBytes     = 64 << 20 // size of the values that loads have read, and that requests still pin
)

var errTooManyLoads = errors.New("too many requests wait for the disk")

// pinKey names a key, or the answer that is stored under an idempotency key.
type pinKey struct {
	key              string
	isIdempotencyKey bool
}

// detailLevel says how much of a state is known or wanted.
type detailLevel uint8

const (
	detailNone     detailLevel = iota
	detailMetadata             // all but the value
	detailFull
)

func detailOf(withValue bool) detailLevel {
	if withValue {
		return detailFull
	}
	return detailMetadata
}

// pin is a state that requests need. It is the newest state, unless the log's tail changes the key.
type pin struct {
	pinKey
	refs                       int
	knownDetail, loadingDetail detailLevel
	state                      State
	storedAnswer               *Kept // set for an idempotency key; nil: none is stored
	bytes                      int   // counted in loader.loadedBytes
}

// pins has the pinned states of a partition.
type pins map[pinKey]*pin

// applyEntry updates the states that e changes.
func (ps pins) applyEntry(e *entry.Entry, millis uint64) {
	if i := e.Idempotency; i != nil {
		if k := ps[pinKey{string(i.Key), true}]; k != nil {
			k.knownDetail = detailFull
			k.storedAnswer = &Kept{
				Version: e.Seq, Millis: min(e.Millis(), millis), Existed: e.Existed, Number: e.Number(),
				Hash: i.Hash, Answer: i.Answer,
			}
		}
	}
	if k := ps[pinKey{key: string(e.Key)}]; k != nil && e.Op.ChangesKey() {
		k.knownDetail, k.state = detailFull, stateAfter(e)
	}
	for i := range e.Parts {
		ps.applyEntry(&e.Parts[i], millis)
	}
}

// stateAfter returns the state in which e leaves its key.
func stateAfter(e *entry.Entry) State {
	if e.Op != entry.OpPut {
		return State{}
	}
	return State{Exists: true, Version: e.Seq, Attributes: e.Attributes, Value: e.Value}
}

// requiredPin is a pin with the detail that one request needs.
type requiredPin struct {
	*pin
	detail detailLevel
}

// readSet is the stored states of one request. It implements txn.Stored.
type readSet struct {
	c *Core
	p *partition

	required     []requiredPin
	readyCount   int             // the required pins before this index are known
	replacedKeys func() [][]byte // the keys that are wanted once the partition may hold expired keys; nil: none, or wanted already
	maxBytes     int             // limits its values
	err          error
}

func (c *Core) newReadSet(p *partition) *readSet { return &readSet{c: c, p: p, maxBytes: MaxReadBytes} }

// pinState pins a state. If the pin is not known yet and read is not nil, read is the applied state.
func (s *readSet) pinState(key pinKey, d detailLevel, read *State) *pin {
	k := s.p.pins[key]
	if k == nil {
		if s.p.pins == nil {
			s.p.pins = make(pins)
		}
		k = &pin{pinKey: key}
		s.p.pins[key] = k
	}
	k.refs++
	s.required = append(s.required, requiredPin{k, d})
	if k.knownDetail >= d || key.isIdempotencyKey {
		return k
	}
	if e := s.p.findInTail([]byte(key.key)); e != nil {
		k.knownDetail, k.state = detailFull, stateAfter(e)
	} else if read != nil {
		k.knownDetail, k.state = d, *read
	}
	return k
}

// addChecks pins the keys of checks. read has their applied states, or is nil.
func (s *readSet) addChecks(checks []Check, read []State) {
	for i := range checks {
		s.pinState(pinKey{key: string(checks[i].Key)}, detailOf(checks[i].WithValue), stateAt(read, i))
	}
}

func stateAt(states []State, i int) *State {
	if states == nil {
		return nil
	}
	return &states[i]
}

// addProposal pins what evaluateProposal reads. It uses what the caller has read ahead, if that is still valid.
func (s *readSet) addProposal(ev *Propose) {
	var ahead Ahead
	var state *State
	if ev.Ahead.isCurrent(s.p) {
		ahead, state = *ev.Ahead, &ev.Ahead.State
	}
	if ev.Entry.Op == entry.OpTransaction {
		s.addChecks(ev.Checks, ahead.States)
	} else if ev.Judged() {
		s.pinState(pinKey{key: string(ev.Entry.Key)}, detailOf(ev.NeedsValue()), state)
	}
	if i := ev.Entry.Idempotency; i != nil {
		if k := s.pinState(pinKey{string(i.Key), true}, detailFull, nil); k.knownDetail == detailNone && state != nil {
			k.knownDetail, k.storedAnswer = detailFull, ahead.Kept
		}
	}
	s.maxBytes = ev.readLimit()
	if ahead.Replaced == nil {
		s.replacedKeys = ev.Replaces
		return
	}
	for i, key := range ev.Replaces() {
		s.pinState(pinKey{key: string(key)}, detailMetadata, &ahead.Replaced[i])
	}
}

// Ready implements txn.Stored.
func (s *readSet) Ready() bool {
	if s.replacedKeys != nil && s.c.mayHoldExpired(s.p) {
		for _, key := range s.replacedKeys() {
			s.pinState(pinKey{key: string(key)}, detailMetadata, nil)
		}
		s.replacedKeys = nil
	}
	if w := s.firstUnknown(); w != nil && w.loadingDetail < w.detail && s.err == nil {
		s.loadUnknown()
	}
	return s.err != nil || s.firstUnknown() == nil
}

func (s *readSet) firstUnknown() *requiredPin {
	for ; s.readyCount < len(s.required); s.readyCount++ {
		if w := &s.required[s.readyCount]; w.knownDetail < w.detail {
			return w
		}
	}
	return nil
}

// loadUnknown starts loads for the states that are neither known nor being read. All values are in one load, which stops at
// their limit.
func (s *readSet) loadUnknown() {
	l := &s.c.loader
	if l.loadingKeys >= maxLoadingKeys {
		s.err = errTooManyLoads
		return
	}
	var heads, values []requiredPin
	for _, w := range s.required[s.readyCount:] {
		switch {
		case max(w.knownDetail, w.loadingDetail) >= w.detail:
			continue
		case w.detail == detailFull:
			values = append(values, w)
		default:
			heads = append(heads, w)
		}
		w.loadingDetail = w.detail
	}
	if len(values) > 0 {
		s.load(values)
	}
	for some := range slices.Chunk(heads, max(keysPerLoad, len(heads)/maxLoadsPerRequest)) {
		s.load(some)
	}
}

func (s *readSet) load(wants []requiredPin) {
	read := &keyRead{partition: s.p.id, maxBytes: s.maxBytes, required: wants}
	s.c.loader.loadingKeys += len(wants)
	s.c.loader.start(true, read.run, func() { s.finishLoad(read) })
}

// finishLoad takes the result of a load. After an error, other requests for the same keys start loads of their own.
func (s *readSet) finishLoad(read *keyRead) {
	l := &s.c.loader
	l.loadingKeys -= len(read.required)
	if read.err == nil && (read.bytes.Load() > 0 || read.answerBytes > 0) && l.loadedBytes >= maxLoadedBytes {
		read.err = errTooManyLoads
	}
	if read.err != nil {
		s.err = read.err
	}
	for i, w := range read.required {
		if w.loadingDetail == w.detail {
			w.loadingDetail = detailNone
		}
		if read.err == nil && w.knownDetail < w.detail && w.refs > 0 {
			w.knownDetail, w.state = w.detail, read.states[i]
			bytes := len(w.state.Value)
			if w.isIdempotencyKey {
				w.storedAnswer, bytes = read.storedAnswer, read.answerBytes
			}
			w.bytes, l.loadedBytes = w.bytes+bytes, l.loadedBytes+bytes
		}
	}
	if l.async && s.p.txnTable != nil {
		s.p.txnTable.Wake()
	}
}

// Refusal implements txn.Stored.
func (s *readSet) Refusal() txn.Result { return refusalOf(s.err) }

// refusalOf turns the error of a read into the result of a share.
func refusalOf(err error) txn.Result {
	switch {
	case err == nil:
		return txn.Result{}
	case errors.Is(err, ErrReadTooLarge):
		return txn.Result{Outcome: txn.TooLarge}
	case errors.Is(err, errTooManyLoads):
		return txn.Result{Outcome: txn.Busy, Reason: err.Error()}
	}
	return txn.Result{Outcome: txn.Unavailable, Reason: err.Error()}
}

// failureAnswer returns the answer to a request whose states could not be read.
func (s *readSet) failureAnswer(token Token) Answer {
	if errors.Is(s.err, errTooManyLoads) {
		return Answer{Token: token, Verdict: Busy, Reason: s.err.Error()}
	}
	return Answer{Token: token, Verdict: Failed, Err: s.err}
}

// Release implements txn.Stored.
func (s *readSet) Release() {
	for _, w := range s.required {
		w.refs--
		if w.refs == 0 {
			s.c.loader.loadedBytes -= w.bytes
			delete(s.p.pins, w.pinKey)
		}
	}
	if len(s.p.pins) == 0 {
		s.p.pins = nil // a large transaction leaves no large map
	}
	s.required, s.replacedKeys = nil, nil
}

// keyRead is the part of a load that runs outside the core. Of its pins, it uses only the names, which never change.
type keyRead struct {
	partition ring.PartitionID
	maxBytes  int
	required  []requiredPin

	states       []State
	storedAnswer *Kept
	answerBytes  int
	bytes        atomic.Int64
	err          error
}

// concurrentDisk is a Disk that can serve several reads at once.
type concurrentDisk interface {
	// Each calls read for 0 to count-1, perhaps concurrently, until one fails.
	Each(count int, read func(i int) error) error
}

func (r *keyRead) run(disk Disk) {
	r.states = make([]State, len(r.required))
	if concurrent, ok := disk.(concurrentDisk); ok && len(r.required) > 1 {
		r.err = concurrent.Each(len(r.required), func(i int) error { return r.readOne(disk, i) })
		return
	}
	for i := 0; i < len(r.required) && r.err == nil; i++ {
		r.err = r.readOne(disk, i)
	}
}

func (r *keyRead) readOne(disk Disk, i int) (err error) {
	w := r.required[i]
	if w.isIdempotencyKey { // a request has at most one
		r.storedAnswer, err = readStoredAnswer(disk, r.partition, []byte(w.key))
		if r.storedAnswer != nil {
			r.answerBytes = len(r.storedAnswer.Answer)
		}
		return err
	}
	r.states[i], err = disk.State(r.partition, []byte(w.key), w.detail == detailFull)
	if w.detail == detailFull && r.bytes.Add(int64(len(r.states[i].Value))) > int64(r.maxBytes) {
		return ErrReadTooLarge
	}
	return err
}

func readStoredAnswer(disk Disk, p ring.PartitionID, idempotencyKey []byte) (*Kept, error) {
	kept, ok, err := disk.Kept(p, idempotencyKey)
	if !ok {
		return nil, err
	}
	return &kept, err
}

// errNotLoaded reports a bug: a request was evaluated before its states were ready.
var errNotLoaded = errors.New("replica: the stored state of a key was not loaded")

// loadedPin returns a pin that is known in the given detail.
func (p *partition) loadedPin(key pinKey, d detailLevel) (*pin, error) {
	if k := p.pins[key]; k != nil && k.knownDetail >= d {
		return k, nil
	}
	return nil, errNotLoaded
}
