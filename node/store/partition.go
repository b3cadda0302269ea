package store

import (
	"fmt"

	"github.com/kringdb/kring/node/entry"
	"github.com/kringdb/kring/node/store/internal/wal"
	"github.com/kringdb/kring/ring"
)

// firstGeneration is the generation of a partition that was never rebuilt from a snapshot.
const firstGeneration = 1

// partition is what the store keeps in memory about a partition, besides its data. An idle partition takes about 200
// bytes and its configuration.
//
// Invariants: run.trim <= applied <= run.last(); promised never falls.
type partition struct {
	promised         ring.Epoch
	configuration    []byte
	generation       uint32
	applied          uint64
	hybrid           uint64 // highest hybrid time applied, in any generation; never falls
	run              run
	next             uint32 // generation that is open and neither flipped to nor dropped; 0: none
	used             uint32 // highest generation ever used or found in the log
	complete         uint32 // generation whose snapshot is complete and durable; 0: none
	changes, written uint64 // see Churn
}

func newPartition() *partition { return &partition{generation: firstGeneration} }

// generationOf returns the generation of r. If that is 0, it returns the current one.
func (p *partition) generationOf(r *entry.Record) uint32 {
	if r.Generation == 0 {
		return p.generation
	}
	return r.Generation
}

// record updates p for record r. It returns an error if r cannot follow the records before it. For a new record, that
// is a bug in the caller. During replay, it is corruption.
func (p *partition) record(r *entry.Record, item wal.Location) error {
	switch r.Kind {
	case entry.RecordEntry:
		return p.appendEntry(r, item)
	case entry.RecordPromise:
		if r.Epoch < p.promised {
			return fmt.Errorf("promise of epoch %v after %v", r.Epoch, p.promised)
		}
		p.promised, p.configuration = r.Epoch, append([]byte(nil), r.Payload...)
		return nil
	case entry.RecordTruncate:
		return p.truncate(r)
	case entry.RecordOpen:
		if r.Generation <= p.generation || r.Generation <= p.next {
			return fmt.Errorf("generation %d opened at generation %d with %d open", r.Generation, p.generation, p.next)
		}
		p.giveUp(p.next)
		p.next, p.used = r.Generation, max(p.used, r.Generation)
		return nil
	case entry.RecordFlip:
		return p.flip(r)
	case entry.RecordJump:
		return p.jump(r)
	case entry.RecordDrop:
		if p.next == 0 || p.next != r.Generation {
			return fmt.Errorf("generation %d dropped, which is not open", r.Generation)
		}
		p.giveUp(p.next)
		p.next = 0
		return nil
	}
	return fmt.Errorf("unknown kind of record %d", r.Kind)
}

// mayFlip returns an error unless the snapshot in generation is complete.
func (p *partition) mayFlip(generation uint32) error {
	if p.complete != generation {
		return fmt.Errorf("flip to generation %d, which is not complete", generation)
	}
	return nil
}

func (p *partition) appendEntry(r *entry.Record, item wal.Location) error {
	if g := p.generationOf(r); g != p.generation {
		return fmt.Errorf("entry %d of generation %d at generation %d", r.Seq, g, p.generation)
	}
	return p.run.append(r.Seq, r.Epoch, item)
}

func (p *partition) truncate(r *entry.Record) error {
	if g := p.generationOf(r); g != p.generation {
		return fmt.Errorf("truncation to %d of generation %d at generation %d", r.Seq, g, p.generation)
	}
	if r.Seq < p.applied {
		return fmt.Errorf("truncation to %d below applied %d", r.Seq, p.applied)
	}
	p.run.truncate(r.Seq)
	return nil
}

func (p *partition) flip(r *entry.Record) error {
	if p.next == 0 || p.next != r.Generation {
		return fmt.Errorf("flip to generation %d, which is not open", r.Generation)
	}
	hybrid, err := entry.DecodeFlip(r.Payload)
	if err != nil {
		return err
	}
	p.run.reset(r.Seq, r.Epoch)
	p.generation, p.applied, p.hybrid, p.next = r.Generation, r.Seq, max(p.hybrid, hybrid), 0
	return nil
}

// giveUp forbids a flip to generation.
func (p *partition) giveUp(generation uint32) {
	if p.complete == generation {
		p.complete = 0
	}
}

// nextGeneration returns a generation that was never used before.
func (p *partition) nextGeneration() uint32 {
	p.used = max(p.used, p.generation) + 1
	return p.used
}

// mayApply returns an error unless entry seq is the next one to apply and is in the log.
func (p *partition) mayApply(seq uint64) error {
	if seq != p.applied+1 || seq > p.run.last() {
		return fmt.Errorf("entry %d applied after %d with a log to %d", seq, p.applied, p.run.last())
	}
	return nil
}

// noteApplied records that e was applied. mayApply must have allowed it.
func (p *partition) noteApplied(e *entry.Entry) {
	p.applied, p.hybrid = e.Seq, max(p.hybrid, e.HybridTime)
	p.changes, p.written = p.changes+1+uint64(len(e.Parts)), p.written+uint64(len(e.Key)+len(e.Value))
	for i := range e.Parts {
		p.written += uint64(len(e.Parts[i].Key) + len(e.Parts[i].Value))
	}
}

// recovered returns the state of p for Recovered.
func (p *partition) recovered(id ring.PartitionID) entry.Recovered {
	return entry.Recovered{
		Partition:     id,
		Promised:      p.promised,
		Configuration: append([]byte(nil), p.configuration...),
		Applied:       p.applied,
		Trim:          p.run.trim,
		TrimEpoch:     p.run.trimEpoch,
		Last:          p.run.last(),
		Epochs:        append([]entry.EpochStart(nil), p.run.epochs...),
		HybridTime:    p.hybrid,
	}
}

// describe fills in the fields of c that follow from p.
func (p *partition) describe(c *Copy) {
	c.Applied, c.Last, c.HybridTime = p.applied, p.run.last(), p.hybrid
	c.LastEpoch = p.run.epochOf(c.Last)
}

// partitions is indexed by partition id, so a lookup needs no hashing.
type partitions []*partition

// get returns the partition with this id, or nil.
func (ps partitions) get(id ring.PartitionID) *partition {
	if int(id) >= len(ps) {
		return nil
	}
	return ps[id]
}

// make returns the partition with this id. It creates the partition if there is none.
func (ps *partitions) make(id ring.PartitionID) *partition {
	if id >= ring.MaxPartitions {
		panic(fmt.Sprintf("store: partition %d, must be below %d", id, ring.MaxPartitions))
	}
	for int(id) >= len(*ps) {
		*ps = append(*ps, nil)
	}
	if (*ps)[id] == nil {
		(*ps)[id] = newPartition()
	}
	return (*ps)[id]
}
