package bench

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/kringdb/kring/proto/kverr"
)

// Workload determines the operations of a run.
type Workload interface {
	Name() string
	// Source returns a source of operations for one worker.
	Source() Source
	// Check returns kverr.Corrupt if value is not a value that the workload wrote under key.
	Check(key, value []byte) error
}

// Source fills op with operation number n of a run. That depends only on n and the seed, because chance decides which
// worker gets which n. A Source is not safe for concurrent use.
type Source interface {
	Next(n uint64, op *Operation)
}

// Finisher is implemented by a Source that needs the results of its operations. Done gets the error of the last
// operation, before the next call of Next.
type Finisher interface {
	Done(err error)
}

// Keys are numbered keys of equal length: a prefix and twelve digits.
type Keys struct {
	Prefix string
	Count  uint64 // at most 10^12
}

// DefaultKeyPrefix is the key prefix of YCSB.
const DefaultKeyPrefix = "user"

const (
	keyDigits     = 12
	keysPerPrefix = 10 // keys that differ only in their last digit
)

// Append appends key i to dst.
func (k Keys) Append(dst []byte, i uint64) []byte {
	dst = append(dst, k.Prefix...)
	var digits [20]byte
	d := strconv.AppendUint(digits[:0], i, 10)
	for n := len(d); n < keyDigits; n++ {
		dst = append(dst, '0')
	}
	return append(dst, d...)
}

// MixConfig describes a Mix.
type MixConfig struct {
	Workload     string // one of WorkloadNames, "reads:80%", or operations with weights, such as "get=80,put=20"
	Keys         Keys   // keys that exist at the start; inserts continue after them
	Distribution Distribution
	Hot          Hot   // shares of Hotspot; the zero value means DefaultHot
	Sizes        Sizes // sizes of values
	Seed         uint64
}

// Mix is a workload with a fixed share for each kind of operation, such as YCSB's core workloads.
type Mix struct {
	MixConfig
	// KeySet is the first of KeySets: the keys with plain values, if the mix has any.
	*KeySet
	sets         []*KeySet
	opShares     []opShare
	valueCounter atomic.Uint64 // numbers the written values; unique in the run
	runsStarted  atomic.Uint64
}

// NewMix returns the workload that c names. If Distribution is empty, it uses the workload's own distribution.
func NewMix(c MixConfig) (*Mix, error) {
	named, shares, err := parseWorkload(c.Workload)
	if err != nil {
		return nil, err
	}
	c.Workload = named.name
	c.Distribution, c.Hot = cmp.Or(c.Distribution, named.distribution), cmp.Or(c.Hot, DefaultHot)
	m := &Mix{MixConfig: c, opShares: shares}
	for i, s := range shares {
		if s.kind.hasSeveralKeys() && c.Keys.Count < uint64(s.keys) {
			return nil, fmt.Errorf("the workload %s needs at least %d keys", c.Workload, s.keys)
		}
		shares[i].set = m.keySetFor(s.kind)
	}
	if i := slices.IndexFunc(m.sets, (*KeySet).Loadable); i > 0 {
		m.sets[0], m.sets[i] = m.sets[i], m.sets[0]
	}
	m.KeySet = m.sets[0]
	if _, err := newKeyChooser(c.Distribution, c.Hot, m.inserts); err != nil {
		return nil, err
	}
	return m, nil
}

// Name implements Workload.
func (m *Mix) Name() string { return m.Workload }

// KeySets returns the ranges of keys that the mix uses.
func (m *Mix) KeySets() []*KeySet { return m.sets }

// Kinds returns the kinds of operation in the mix.
func (m *Mix) Kinds() (kinds []Kind) {
	for _, s := range m.opShares {
		kinds = append(kinds, s.kind)
	}
	return kinds
}

// Check implements Workload. It accepts the harness's values of every size, because earlier runs may have left them.
func (m *Mix) Check(key, value []byte) error {
	if len(value) < MinValueSize {
		if m.isValueWithoutChecksum(key, value) {
			return nil
		}
		return kverr.Newf(kverr.Corrupt, "key %q: %d bytes that the workload does not write", key, len(value))
	}
	_, err := CheckValue(key, value)
	if err != nil && m.isValueWithoutChecksum(key, value) {
		return nil
	}
	return err
}

// isValueWithoutChecksum reports whether value is a counter of m, or the short value that follows from key.
func (m *Mix) isValueWithoutChecksum(key, value []byte) bool {
	for _, s := range m.sets {
		keys := KeyRange{Prefix: s.keys.Prefix, Empty: m.Sizes.Least() == 0}
		switch number, ok := keys.parseKeyNumber(key); {
		case !ok:
		case s.hasOpKind(OpIncr): // those of a scenario begin at 0
			_, err := strconv.ParseUint(string(value), 10, 63)
			return err == nil
		default:
			return keys.hasBenchValue(storedKey{key: key, value: value, number: number})
		}
	}
	return false
}

// runSeed returns the seed of the present run. Each further run of m has another one, so that it does not read what the
// last one has cached.
func (m *Mix) runSeed() uint64 { return m.Seed + (max(m.runsStarted.Load(), 1)-1)<<32 }

// Source implements Workload.
func (m *Mix) Source() Source {
	c, err := newKeyChooser(m.Distribution, m.Hot, m.inserts)
	if err != nil {
		panic("bench: a Mix that NewMix did not check: " + err.Error())
	}
	s := &mixSource{mix: m, chooser: c, seed: m.runSeed()}
	s.random = rand.New(&s.generator)
	return s
}

type mixSource struct {
	mix            *Mix
	chooser        keyChooser
	seed           uint64
	generator      rand.PCG
	random         *rand.Rand // reads generator
	key, value     []byte
	keys, values   [][]byte // buffers of a batch or a transaction
	numbers        []uint64
	listingEnd     []byte
	insertInFlight bool
	insertNumber   uint64
}

// Next implements Source.
func (s *mixSource) Next(n uint64, op *Operation) {
	const spread = 0x9e3779b97f4a7c15 // odd, so that neighbouring operations begin at different and distant states
	s.generator.Seed(s.seed, n*spread)
	share := s.chooseShare()
	set, kind := share.set, share.kind
	s.insertInFlight = kind == OpInsert
	var number uint64
	if s.insertInFlight {
		s.insertNumber = set.inserts.allocateNumber()
		number = s.insertNumber
	} else {
		number = s.chooser.next(s.random)
	}
	if number >= set.keys.Count && (kind.hasSeveralKeys() || set != s.mix.KeySet) { // these use no inserted keys
		number %= set.keys.Count
	}
	number = set.inserts.storedKeyNumber(number)
	s.key = set.keys.Append(s.key[:0], number)
	*op = Operation{Kind: kind, Key: s.key, set: set, number: number, ttl: share.ttl}
	switch {
	case kind == OpScan || kind == OpList:
		s.fillListing(op, share.keys)
	case kind.hasSeveralKeys():
		s.fillKeys(op, share.keys)
	case kind != OpGet && kind != OpIncr && kind != OpDelete:
		s.value = s.appendValue(s.value[:0], s.key, number)
		op.Value, op.ifAbsent = s.value, s.insertInFlight && set.insertsIfAbsent
	}
}

func (s *mixSource) fillListing(op *Operation, keys int) {
	switch keys {
	case scanPrefix:
		op.Key, op.number = s.key[:len(s.key)-1], op.number-op.number%keysPerPrefix
		op.Listing = Listing{Prefix: op.Key, Values: true}
		return
	case scanAll:
		op.Key, op.number, keys = op.set.keys.Append(s.key[:0], 0), 0, 0
	case scanRandom:
		keys = 1 + s.random.IntN(pageKeys)
	}
	if s.listingEnd == nil {
		s.listingEnd = append(op.set.keys.Append(nil, MaxKeys-1), 0)
	}
	op.Listing = Listing{Start: op.Key, End: s.listingEnd, Limit: keys, Values: op.Kind == OpList}
}

// fillKeys gives op different keys, and their values if it writes. The distribution selects the first two. Further
// keys follow the second one.
func (s *mixSource) fillKeys(op *Operation, width int) {
	for len(s.keys) < width {
		s.keys, s.values, s.numbers = append(s.keys, nil), append(s.values, nil), append(s.numbers, 0)
	}
	op.Keys, op.numbers = s.keys[:width], s.numbers[:width]
	count := op.set.keys.Count
	number, next := op.number, s.chooser.next(s.random)%count
	for i := range width {
		op.Keys[i], op.numbers[i] = op.set.keys.Append(op.Keys[i][:0], number), number
		if op.Kind.Mutates() {
			s.values[i] = s.appendValue(s.values[i][:0], op.Keys[i], number)
		}
		if next == op.number {
			next = (next + 1) % count
		}
		number, next = next, (next+1)%count
	}
	if op.Kind.Mutates() {
		op.Value, op.Values = s.values[0], s.values[:width]
	}
}

// appendValue appends a new value for the key with this number.
func (s *mixSource) appendValue(dst, key []byte, number uint64) []byte {
	counter, size := s.mix.valueCounter.Add(1), s.mix.Sizes.next(s.random)
	if size < MinValueSize { // without a checksum, only a value that follows from the key shows who wrote it
		counter = loadCounterBase + number
	}
	return appendValue(dst, key, counter, size, s.mix.Sizes.Compressible)
}

func (s *mixSource) chooseShare() *opShare {
	shares, drawn := s.mix.opShares, s.random.Float64()
	for i := range shares {
		drawn -= shares[i].fraction
		if drawn < 0 {
			return &shares[i]
		}
	}
	return &shares[len(shares)-1] // rounding may leave the sum of the parts slightly below 1
}

// Done implements Finisher. A key becomes readable once its insert is acknowledged.
func (s *mixSource) Done(err error) {
	if s.insertInFlight {
		s.insertInFlight = false
		s.mix.inserts.finishInsert(s.insertNumber, err == nil || kverr.CodeOf(err) == kverr.PreconditionFailed)
	}
}
