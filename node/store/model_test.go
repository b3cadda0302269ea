package store_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/ring"
)

// modelEntry is an entry as the log must contain it.
type modelEntry struct {
	epoch    ring.Epoch
	payload  []byte
	position int // position of its record, counted over all partitions
}

// modelSnapshot is the state of a partition after a flip or a jump.
type modelSnapshot struct {
	seq   uint64
	epoch ring.Epoch
	keys  map[string]*entry.Entry // the entry that wrote each key; never modified
	// hybrid is the highest hybrid time up to seq. Only a jump sets it: elsewhere that time is seq, because the entries
	// of the workload use their seq as hybrid time.
	hybrid uint64
	jumped bool
	higher bool // the hybrid time may be higher: it does not fall when a flip empties the partition
}

// modelRecord is a record. For a flip or a jump, to is the state after it.
type modelRecord struct {
	entry.Record
	to *modelSnapshot
}

// modelPartition is the expected state of a partition. It keeps all entries since the last flip or jump.
type modelPartition struct {
	promised      ring.Epoch
	configuration []byte
	generation    uint32
	base          modelSnapshot
	entries       []modelEntry // entries[i] is seq base.seq+i+1
	applied       uint64       // highest seq that the store was asked to apply
}

func (p *modelPartition) last() uint64 { return p.base.seq + uint64(len(p.entries)) }

func (p *modelPartition) at(seq uint64) *modelEntry { return &p.entries[seq-p.base.seq-1] }

func (p *modelPartition) epochOf(seq uint64) ring.Epoch {
	if seq == p.base.seq {
		return p.base.epoch
	}
	return p.at(seq).epoch
}

// modelKeys is the number of different keys.
const modelKeys = 20

// modelSlots is the number of different slots for locks and decisions.
const modelSlots = 3

// slotKey is the name of a slot among the keys of a modelSnapshot.
func slotKey(slot uint32) string { return fmt.Sprint("slot-", slot) }

// model is the expected state of the partitions after a sequence of records.
type model map[ring.PartitionID]*modelPartition

func (m model) clone() model {
	c := make(model, len(m))
	for id, p := range m {
		q := *p
		q.entries = slices.Clone(p.entries)
		c[id] = &q
	}
	return c
}

func (m model) partition(id ring.PartitionID) *modelPartition {
	if m[id] == nil {
		m[id] = &modelPartition{generation: 1}
	}
	return m[id]
}

func (m model) record(r modelRecord, position int) {
	p := m.partition(r.Partition)
	switch r.Kind {
	case entry.RecordEntry:
		if r.Seq != p.last()+1 {
			panic(fmt.Sprintf("model: entry %d after %d", r.Seq, p.last()))
		}
		p.entries = append(p.entries, modelEntry{epoch: r.Epoch, payload: r.Payload, position: position})
	case entry.RecordPromise:
		p.promised, p.configuration = r.Epoch, r.Payload
	case entry.RecordTruncate:
		p.entries = p.entries[:min(r.Seq, p.last())-p.base.seq]
	case entry.RecordFlip:
		higher := p.emptied() || p.base.higher // later flips do not lower the hybrid time either
		p.generation, p.base, p.entries, p.applied = r.Generation, *r.to, nil, max(p.applied, r.Seq)
		p.base.higher = p.base.higher || higher
	case entry.RecordJump:
		p.base, p.entries, p.applied = *r.to, nil, max(p.applied, r.Seq)
	}
}

// outline summarizes the log as Recovered describes it, for a fast comparison.
func (m model) outline() string {
	var b bytes.Buffer
	for _, id := range slices.Sorted(maps.Keys(m)) {
		if p := m[id]; p.promised != 0 || p.last() != 0 {
			fmt.Fprintf(&b, "%d: promised %v, last %d of %v\n", id, p.promised, p.last(), p.epochOf(p.last()))
		}
	}
	return b.String()
}

func outline(recovered []entry.Recovered) string {
	var b bytes.Buffer
	for _, r := range recovered {
		if r.Promised != 0 || r.Last != 0 {
			epoch := r.TrimEpoch
			if n := len(r.Epochs); n > 0 {
				epoch = r.Epochs[n-1].Epoch
			}
			fmt.Fprintf(&b, "%d: promised %v, last %d of %v\n", r.Partition, r.Promised, r.Last, epoch)
		}
	}
	return b.String()
}

// recoveredStore is a store that was opened after a crash.
type recoveredStore struct {
	store.Store
	caughtUp bool // check has applied the remaining entries
}

// check compares s with m in every byte, and applies the entries that were not applied yet.
func (m model) check(s *recoveredStore) error {
	var batch []store.Applied // applied last, because a flush could trim entries before they are compared
	for _, r := range s.Recovered() {
		p := m.partition(r.Partition)
		if !bytes.Equal(r.Configuration, p.configuration) {
			return fmt.Errorf("partition %d: configuration of another promise", r.Partition)
		}
		if r.Applied > p.applied || r.Trim > r.Applied || r.Applied > r.Last {
			return fmt.Errorf("partition %d: trim %d, applied %d, last %d; asked to apply to %d",
				r.Partition, r.Trim, r.Applied, r.Last, p.applied)
		}
		if r.Trim < p.base.seq || r.Last > p.last() {
			return fmt.Errorf("partition %d: holds %d to %d, should be %d to %d", r.Partition, r.Trim, r.Last, p.base.seq, p.last())
		}
		if r.TrimEpoch != p.epochOf(r.Trim) {
			return fmt.Errorf("partition %d: trim %d of epoch %v, not %v", r.Partition, r.Trim, r.TrimEpoch, p.epochOf(r.Trim))
		}
		if want, atLeast := p.hybridAt(r.Applied); r.HybridTime < want || r.HybridTime > want && !atLeast {
			return fmt.Errorf("partition %d: hybrid time %d, applied %d", r.Partition, r.HybridTime, r.Applied)
		}
		if err := checkEpochs(r, p); err != nil {
			return err
		}
		if err := checkHistory(s.Store, r, p); err != nil {
			return err
		}
		left, err := checkEntries(s, r, p)
		if err != nil {
			return err
		}
		batch = append(batch, left...)
	}
	if !s.caughtUp {
		if err := s.Apply(batch); err != nil {
			return err
		}
		s.caughtUp = true
	}
	for id, p := range m {
		if err := p.checkData(s, id); err != nil {
			return fmt.Errorf("partition %d: %w", id, err)
		}
	}
	return nil
}

func checkEpochs(r entry.Recovered, p *modelPartition) error {
	var want []entry.EpochStart
	for seq := r.Trim + 1; seq <= r.Last; seq++ {
		if epoch := p.at(seq).epoch; len(want) == 0 || want[len(want)-1].Epoch != epoch {
			want = append(want, entry.EpochStart{Epoch: epoch, First: seq})
		}
	}
	if !slices.Equal(want, r.Epochs) {
		return fmt.Errorf("partition %d: epochs %v, want %v", r.Partition, r.Epochs, want)
	}
	return nil
}

// checkHistory compares the entries that only the history has.
func checkHistory(s store.Store, r entry.Recovered, p *modelPartition) error {
	store.IndexHistory(s)
	for seq := r.Trim; seq > 0; seq-- {
		got, err := s.History(r.Partition, seq-1, seq, 1)
		switch {
		case errors.Is(err, store.ErrTrimmed):
			return nil
		case err != nil:
			return err
		case seq <= p.base.seq || len(got) != 1 || !bytes.Equal(got[0], p.at(seq).payload):
			return fmt.Errorf("partition %d: entry %d of the history is another", r.Partition, seq)
		}
	}
	return nil
}

// checkEntries compares the log's entries and returns those that were not applied.
func checkEntries(s store.Store, r entry.Recovered, p *modelPartition) (batch []store.Applied, err error) {
	for seq := r.Trim + 1; seq <= r.Last; seq++ {
		got, err := s.Entries(r.Partition, seq, seq, 1)
		if err != nil {
			return nil, err
		}
		if !bytes.Equal(got[0], p.at(seq).payload) {
			return nil, fmt.Errorf("partition %d: entry %d is another", r.Partition, seq)
		}
		if seq > r.Applied {
			e := new(entry.Entry)
			if err := entry.Decode(got[0], e); err != nil {
				return nil, err
			}
			batch = append(batch, store.Applied{Partition: r.Partition, Entry: e})
		}
	}
	return batch, nil
}

// hybridAt returns the highest hybrid time up to an applied seq. If atLeast is true, the actual one may be higher.
func (p *modelPartition) hybridAt(applied uint64) (want uint64, atLeast bool) {
	if p.base.jumped && applied == p.base.seq {
		return p.base.hybrid, p.base.higher
	}
	return applied, p.emptied() || p.base.higher
}

// emptied reports whether a flip to an empty generation has replaced the partition's data.
func (p *modelPartition) emptied() bool { return p.generation > 1 && p.base.seq == 0 }

// endsLike reports whether the log ends with the same seq and epoch as to. The data may still differ.
func (p *modelPartition) endsLike(to *modelSnapshot) bool {
	return p.last() == to.seq && p.epochOf(to.seq) == to.epoch
}

// keys returns the data after all entries are applied, as the entry that wrote each key.
func (p *modelPartition) keys() (map[string]*entry.Entry, error) {
	keys := maps.Clone(p.base.keys)
	if keys == nil {
		keys = make(map[string]*entry.Entry)
	}
	for i := range p.entries {
		e := new(entry.Entry)
		if err := entry.Decode(p.entries[i].payload, e); err != nil {
			return nil, err
		}
		change(keys, e)
	}
	return keys, nil
}

// change applies e to keys, which holds the entry that wrote each key.
func change(keys map[string]*entry.Entry, e *entry.Entry) {
	keys[string(e.Key)] = e
	if e.Op != entry.OpPut {
		delete(keys, string(e.Key))
	}
	for i := range e.Parts {
		change(keys, &e.Parts[i])
	}
	for _, slot := range e.Emptied() {
		delete(keys, slotKey(slot))
	}
	if kept := e.Pending(); kept != nil {
		keys[slotKey(kept.Run.Slot)] = kept
	}
}

// checkData compares the data with the model after all entries are applied.
func (p *modelPartition) checkData(s store.Store, id ring.PartitionID) error {
	want, err := p.keys()
	if err != nil {
		return err
	}
	for n := range modelKeys {
		key := fmt.Sprintf("key-%d", n)
		v, ok, err := s.Get(id, []byte(key))
		if err != nil {
			return err
		}
		e := want[key]
		if ok != (e != nil) {
			return fmt.Errorf("key %q: found is %v", key, ok)
		}
		if ok && (v.Version != e.Seq || v.Epoch != e.Epoch || !bytes.Equal(v.Value, e.Value) || v.Attributes.ExpiresMillis != e.Attributes.ExpiresMillis) {
			return fmt.Errorf("key %q: version %d, want %d", key, v.Version, e.Seq)
		}
	}
	if err := checkSlots(s, id, want); err != nil {
		return err
	}
	if err := p.checkIndexes(s, id, want); err != nil {
		return err
	}
	c, err := s.Count(id)
	if err == nil && c.Keys != uint64(len(want)) {
		err = fmt.Errorf("%d keys, want %d", c.Keys, len(want))
	}
	return err
}

// checkSlots compares the locks and decisions with the slots in want, and removes those from it.
func checkSlots(s store.Store, id ring.PartitionID, want map[string]*entry.Entry) error {
	if f, ok := s.(*recoveredStore); ok {
		s = f.Store
	}
	pending, err := s.Pending(id)
	if err != nil {
		return err
	}
	for slot := range uint32(modelSlots) {
		e := want[slotKey(slot)]
		delete(want, slotKey(slot))
		if e == nil {
			continue
		}
		if len(pending) == 0 || !bytes.Equal(entry.Encode(nil, pending[0]), entry.Encode(nil, e)) {
			return fmt.Errorf("slot %d lacks entry %d", slot, e.Seq)
		}
		pending = pending[1:]
	}
	if len(pending) > 0 {
		return fmt.Errorf("slot %d still has entry %d", pending[0].Run.Slot, pending[0].Seq)
	}
	return nil
}

// checkIndexes checks that Expired lists every key that expires, and that Answer returns the newest answer for each
// idempotency key.
func (p *modelPartition) checkIndexes(s store.Store, id ring.PartitionID, data map[string]*entry.Entry) error {
	due, _, err := s.Expired(id, 1<<62, 1000)
	if err != nil {
		return err
	}
	listed := make(map[string]uint64)
	for _, x := range due {
		listed[string(x.Key)] = x.Millis
	}
	for key, e := range data {
		if at := e.Attributes.ExpiresMillis; at != 0 && listed[key] != at {
			return fmt.Errorf("key %q expires at %d, and is listed at %d", key, at, listed[key])
		}
	}
	newest := make(map[string]uint64)
	for i := range p.entries {
		var e entry.Entry
		if err := entry.Decode(p.entries[i].payload, &e); err != nil {
			return err
		}
		if e.Idempotency != nil {
			newest[string(e.Idempotency.Key)] = e.Seq
		}
	}
	for key, seq := range newest {
		a, ok, err := s.Answer(id, []byte(key))
		if err != nil {
			return err
		}
		if !ok || a.Version != seq {
			return fmt.Errorf("answer %q: found %t, of version %d, want %d", key, ok, a.Version, seq)
		}
	}
	return nil
}
