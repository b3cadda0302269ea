package bench

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/kringdb/kring/proto/kverr"
)

// Workload determines the operations of a run.
type Workload interface {
	Name() string
	// Source returns the source of operations for one worker. The same worker and seed give the same operations.
	Source(worker int) Source
	// Check returns kverr.Corrupt if value is not a value that the workload wrote under key.
	Check(key, value []byte) error
}

// Source fills op with the next operation. It is not safe for concurrent use.
type Source interface {
	Next(op *Operation)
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

// CounterPrefix follows the key prefix in the keys of the workload incr.
const CounterPrefix = "counter"

const keyDigits = 12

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
	Workload     string // one of WorkloadNames, or "reads:80%" for a share of reads and otherwise updates
	Keys         Keys   // keys that exist at the start; inserts continue after them
	Distribution Distribution
	Hot          Hot   // shares of Hotspot; the zero value means DefaultHot
	Sizes        Sizes // sizes of values; if one may be below MinValueSize, no value is verified
	Seed         uint64
}

// Mix is a workload with a fixed share for each kind of operation, such as YCSB's core workloads.
type Mix struct {
	MixConfig
	opShares        []opShare
	inserts         *insertTracker
	valueCounter    atomic.Uint64 // numbers the written values; unique in the run
	runsStarted     atomic.Uint64
	insertsIfAbsent bool // set by a survey, before any run
}

// opShare is the part of a workload that belongs to one kind of operation. The parts of a workload add up to 1.
type opShare struct {
	kind     Kind
	fraction float64
}

type mixSpec struct {
	shares       []opShare
	distribution Distribution
}

// mixSpecs holds the workloads by name. The workloads with one letter are those that YCSB publishes. put and get
// measure raw speed.
var mixSpecs = map[string]mixSpec{
	"a":   {[]opShare{{OpGet, 0.5}, {OpPut, 0.5}}, Zipfian},
	"b":   {[]opShare{{OpGet, 0.95}, {OpPut, 0.05}}, Zipfian},
	"c":   {[]opShare{{OpGet, 1}}, Zipfian},
	"d":   {[]opShare{{OpGet, 0.95}, {OpInsert, 0.05}}, Latest},
	"e":   {[]opShare{{OpScan, 0.95}, {OpInsert, 0.05}}, Zipfian},
	"f":   {[]opShare{{OpGet, 0.5}, {OpReadModifyWrite, 0.5}}, Zipfian},
	"get": {[]opShare{{OpGet, 1}}, Uniform},
	"put": {[]opShare{{OpPut, 1}}, Uniform},
	// All workers increment the same counters. With zipfian keys, the most popular counter gets a large share of the
	// operations.
	workloadIncr: {[]opShare{{OpIncr, 1}}, Zipfian},
	workloadPage: {[]opShare{{OpScan, 1}}, Uniform},
	workloadList: {[]opShare{{OpScan, 1}}, Uniform},

	workloadPrefix: {[]opShare{{OpScan, 1}}, Uniform},

	workloadTransfer: {[]opShare{{OpTransfer, 1}}, Uniform},
	workloadPair:     {[]opShare{{OpPutAll, 1}}, Uniform},
	workloadWide:     {[]opShare{{OpPutAll, 1}}, Uniform},
}

const (
	workloadIncr = "incr"
	workloadPage = "page" // pages of pageKeys keys
	workloadList = "list" // all keys at a time

	workloadPrefix = "prefix" // the ten keys that differ only in their last digit

	pageKeys = 100
)

// WorkloadNames returns the workloads that NewMix accepts.
func WorkloadNames() []string {
	return []string{
		"a", "b", "c", "d", "e", "f", "get", "put", workloadIncr, workloadPage, workloadList, workloadPrefix,
		workloadTransfer, workloadPair, workloadWide,
	}
}

func mixSpecOf(name string) (mixSpec, error) {
	text, isShare := strings.CutPrefix(name, "reads:")
	if !isShare {
		kind, ok := mixSpecs[name]
		if !ok {
			return kind, fmt.Errorf("unknown workload %q: write one of %s", name, strings.Join(WorkloadNames(), ", "))
		}
		return kind, nil
	}
	number, isPercent := strings.CutSuffix(text, "%")
	reads, err := strconv.ParseFloat(number, 64)
	if isPercent {
		reads /= 100
	}
	if inRange := reads >= 0 && reads <= 1; err != nil || !inRange {
		return mixSpec{}, fmt.Errorf("the share of reads is %q: write one from 0%% to 100%%, such as 80%% or 0.8", text)
	}
	shares := slices.DeleteFunc([]opShare{{OpGet, reads}, {OpPut, 1 - reads}}, func(s opShare) bool { return s.fraction == 0 })
	return mixSpec{shares, Uniform}, nil
}

// NewMix returns the workload that c names. If Distribution is empty, it uses the workload's own distribution.
func NewMix(c MixConfig) (*Mix, error) {
	c.Workload = strings.ToLower(c.Workload)
	base, err := mixSpecOf(c.Workload)
	if err != nil {
		return nil, err
	}
	if least := transactionKeys[c.Workload]; c.Keys.Count < least {
		return nil, fmt.Errorf("the workload %s needs at least %d keys", c.Workload, least)
	}
	if c.Workload == workloadIncr {
		c.Keys.Prefix += CounterPrefix // the values of other workloads are not numbers
	}
	if c.Distribution == "" {
		c.Distribution = base.distribution
	}
	if c.Hot == (Hot{}) {
		c.Hot = DefaultHot
	}
	m := &Mix{MixConfig: c, opShares: base.shares, inserts: newInsertTracker(c.Keys.Count)}
	if _, err := newKeyChooser(c.Distribution, c.Hot, m.inserts); err != nil {
		return nil, err
	}
	return m, nil
}

// Name implements Workload.
func (m *Mix) Name() string { return m.Workload }

// ReadsLoaded reports whether the workload uses the keys that Load writes.
func (m *Mix) ReadsLoaded() bool { return m.Workload != workloadIncr }

// Reads reports whether the workload reads or lists keys, which must exist then.
func (m *Mix) Reads() bool {
	return m.hasOpKind(OpGet) || m.hasOpKind(OpScan) || m.hasOpKind(OpTransfer)
}

// NeedsKeys reports whether the keys must exist before a run. Counters do, so that their values show who wrote them.
func (m *Mix) NeedsKeys() bool { return m.Reads() || m.hasOpKind(OpIncr) }

// Writes reports whether the workload changes keys.
func (m *Mix) Writes() bool {
	return slices.ContainsFunc(m.opShares, func(s opShare) bool { return s.kind.Mutates() })
}

func (m *Mix) hasOpKind(kind Kind) bool {
	return slices.ContainsFunc(m.opShares, func(s opShare) bool { return s.kind == kind })
}

// Range returns the keys from the workload's first one to the last one that it has begun to insert. Those of earlier runs may lie between.
func (m *Mix) Range() KeyRange {
	return KeyRange{Prefix: m.Keys.Prefix, Count: m.inserts.storedKeyNumber(m.inserts.allocatedEnd()), Counters: m.hasOpKind(OpIncr), Empty: m.Sizes.Least() == 0}
}

// OwnRanges returns the keys of the workload, and those that it has begun to insert. It leaves out the further keys of earlier runs.
func (m *Mix) OwnRanges() []KeyRange {
	loaded := m.Range()
	if m.inserts.earlierRunKeys.Load() == 0 {
		return []KeyRange{loaded}
	}
	inserted := loaded
	loaded.Count, inserted.First = m.Keys.Count, m.inserts.storedKeyNumber(m.Keys.Count)
	inserted.Count -= inserted.First
	if inserted.Count == 0 {
		return []KeyRange{loaded}
	}
	return []KeyRange{loaded, inserted}
}

// Verifies reports whether Check can detect a wrong value.
func (m *Mix) Verifies() bool { return m.Sizes.Least() >= MinValueSize }

// Check implements Workload.
func (m *Mix) Check(key, value []byte) error {
	if !m.Verifies() {
		return nil
	}
	_, err := CheckValue(key, value)
	return err
}

// Source implements Workload. Each further run of m gets other operations, so that it does not read what the last one has cached.
func (m *Mix) Source(worker int) Source {
	c, err := newKeyChooser(m.Distribution, m.Hot, m.inserts)
	if err != nil {
		panic("bench: a Mix that NewMix did not check: " + err.Error())
	}
	stream := (max(m.runsStarted.Load(), 1)-1)*maxWorkers + uint64(worker)
	return &mixSource{mix: m, chooser: c, random: rand.New(rand.NewPCG(m.Seed, stream))}
}

type mixSource struct {
	mix            *Mix
	chooser        keyChooser
	random         *rand.Rand
	key, value     []byte
	keys, values   [][]byte // buffers of a transaction
	insertInFlight bool
	insertNumber   uint64
}

// Next implements Source.
func (s *mixSource) Next(op *Operation) {
	kind := s.chooseOpKind()
	s.insertInFlight = kind == OpInsert
	var number uint64
	if s.insertInFlight {
		s.insertNumber = s.mix.inserts.allocateNumber()
		number = s.insertNumber
	} else {
		number = s.chooser.next(s.random)
	}
	number = s.mix.inserts.storedKeyNumber(number)
	s.key = s.mix.Keys.Append(s.key[:0], number)
	*op = Operation{Kind: kind, Key: s.key, ifAbsent: s.insertInFlight && s.mix.insertsIfAbsent}
	switch kind {
	case OpScan:
		switch s.mix.Workload {
		case workloadPage:
			op.Limit = pageKeys
		case workloadList:
			op.Key = append(s.key[:0], s.mix.Keys.Prefix...)
		case workloadPrefix:
			op.Key, op.Prefix = s.key[:len(s.key)-1], true
		default:
			op.Limit = 1 + s.random.IntN(pageKeys) // as in YCSB
		}
	case OpPut, OpInsert, OpReadModifyWrite:
		s.value = s.appendValue(s.value[:0], s.key, number)
		op.Value = s.value
	case OpTransfer, OpPutAll:
		s.nextTransaction(op, number)
	}
}

// appendValue appends a new value for the key with this number.
func (s *mixSource) appendValue(dst, key []byte, number uint64) []byte {
	counter, size := s.mix.valueCounter.Add(1), s.mix.Sizes.next(s.random)
	if size < MinValueSize { // without a checksum, only a value that follows from the key shows who wrote it
		counter = loadCounterBase + number
	}
	return AppendValue(dst, key, counter, size)
}

func (s *mixSource) chooseOpKind() Kind {
	drawn := s.random.Float64()
	for _, share := range s.mix.opShares {
		drawn -= share.fraction
		if drawn < 0 {
			return share.kind
		}
	}
	return s.mix.opShares[len(s.mix.opShares)-1].kind // rounding may leave the sum of the parts slightly below 1
}

// Done implements Finisher. A key becomes readable once its insert is acknowledged.
func (s *mixSource) Done(err error) {
	if s.insertInFlight {
		s.insertInFlight = false
		s.mix.inserts.finishInsert(s.insertNumber, err == nil || kverr.CodeOf(err) == kverr.PreconditionFailed)
	}
}
