package store

import (
	"fmt"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store/internal/wal"
	"github.com/kringdb/kring/ring"
)

// firstGeneration is the generation of a partition that was never rebuilt from a snapshot.
const firstGeneration = 1

// partition is what the store keeps in memory about a partition, besides its data. An idle partition takes about 200
// bytes and its configuration.
//
// Invariants: logIndex.trimSeq <= appliedSeq <= logIndex.lastSeq(); promisedEpoch never falls.
type partition struct {
	promisedEpoch             ring.Epoch
	configuration             []byte
	generation                uint32
	appliedSeq                uint64
	hybridTime                uint64 // highest hybrid time applied, in any generation; never falls
	log                       logIndex
	openGeneration            uint32 // generation that is open and neither flipped to nor dropped; 0: none
	maxGeneration             uint32 // highest generation ever used or found in the log
	installedGeneration       uint32 // generation whose snapshot is complete and durable; 0: none
	changeCount, writtenBytes uint64 // see Churn
}

func newPartition() *partition { return &partition{generation: firstGeneration} }

// generationOf returns the generation of r. If that is 0, it returns the current one.
func (p *partition) generationOf(r *entry.Record) uint32 {
	if r.Generation == 0 {
		return p.generation
	}
	return r.Generation
}

// applyRecord updates p for record r. It returns an error if r cannot follow the records before it. For a new record, that
// is a bug in the caller. During replay, it is corruption.
func (p *partition) applyRecord(r *entry.Record, item wal.Location) error {
	switch r.Kind {
	case entry.RecordEntry:
		return p.appendEntry(r, item)
	case entry.RecordPromise:
		if r.Epoch < p.promisedEpoch {
			return fmt.Errorf("promise of epoch %v after %v", r.Epoch, p.promisedEpoch)
		}
		p.promisedEpoch, p.configuration = r.Epoch, append([]byte(nil), r.Payload...)
		return nil
	case entry.RecordTruncate:
		return p.truncate(r)
	case entry.RecordOpen:
		if r.Generation <= p.generation || r.Generation <= p.openGeneration {
			return fmt.Errorf("generation %d opened at generation %d with %d open", r.Generation, p.generation, p.openGeneration)
		}
		p.abandonGeneration(p.openGeneration)
		p.openGeneration, p.maxGeneration = r.Generation, max(p.maxGeneration, r.Generation)
		return nil
	case entry.RecordFlip:
		return p.switchGeneration(r)
	case entry.RecordJump:
		return p.applyJump(r)
	case entry.RecordDrop:
		if p.openGeneration == 0 || p.openGeneration != r.Generation {
			return fmt.Errorf("generation %d dropped, which is not open", r.Generation)
		}
		p.abandonGeneration(p.openGeneration)
		p.openGeneration = 0
		return nil
	}
	return fmt.Errorf("unknown kind of record %d", r.Kind)
}

// checkFlip returns an error unless the snapshot in generation is complete.
func (p *partition) checkFlip(generation uint32) error {
	if p.installedGeneration != generation {
		return fmt.Errorf("flip to generation %d, which is not complete", generation)
	}
	return nil
}

func (p *partition) appendEntry(r *entry.Record, item wal.Location) error {
	if g := p.generationOf(r); g != p.generation {
		return fmt.Errorf("entry %d of generation %d at generation %d", r.Seq, g, p.generation)
	}
	return p.log.append(r.Seq, r.Epoch, item)
}

func (p *partition) truncate(r *entry.Record) error {
	if g := p.generationOf(r); g != p.generation {
		return fmt.Errorf("truncation to %d of generation %d at generation %d", r.Seq, g, p.generation)
	}
	if r.Seq < p.appliedSeq {
		return fmt.Errorf("truncation to %d below applied %d", r.Seq, p.appliedSeq)
	}
	p.log.truncate(r.Seq)
	return nil
}

func (p *partition) switchGeneration(r *entry.Record) error {
	if p.openGeneration == 0 || p.openGeneration != r.Generation {
		return fmt.Errorf("flip to generation %d, which is not open", r.Generation)
	}
	hybrid, err := entry.DecodeFlip(r.Payload)
	if err != nil {
		return err
	}
	p.log.reset(r.Seq, r.Epoch)
	p.generation, p.appliedSeq, p.hybridTime, p.openGeneration = r.Generation, r.Seq, max(p.hybridTime, hybrid), 0
	return nil
}

// abandonGeneration forbids a flip to generation.
func (p *partition) abandonGeneration(generation uint32) {
	if p.installedGeneration == generation {
		p.installedGeneration = 0
	}
}

// allocateGeneration returns a generation that was never used before.
func (p *partition) allocateGeneration() uint32 {
	p.maxGeneration = max(p.maxGeneration, p.generation) + 1
	return p.maxGeneration
}

// checkApply returns an error unless entry seq is the next one to apply and is in the log.
func (p *partition) checkApply(seq uint64) error {
	if seq != p.appliedSeq+1 || seq > p.log.lastSeq() {
		return fmt.Errorf("entry %d applied after %d with a log to %d", seq, p.appliedSeq, p.log.lastSeq())
	}
	return nil
}

// recordApplied records that e was applied. checkApply must have allowed it.
func (p *partition) recordApplied(e *entry.Entry) {
	p.appliedSeq, p.hybridTime = e.Seq, max(p.hybridTime, e.HybridTime)
	p.changeCount, p.writtenBytes = p.changeCount+1+uint64(len(e.Parts)), p.writtenBytes+uint64(len(e.Key)+len(e.Value))
	for i := range e.Parts {
		p.writtenBytes += uint64(len(e.Parts[i].Key) + len(e.Parts[i].Value))
	}
}

// recoveredState returns the state of p for Recovered.
func (p *partition) recoveredState(id ring.PartitionID) entry.Recovered {
	return entry.Recovered{
		Partition:     id,
		Promised:      p.promisedEpoch,
		Configuration: append([]byte(nil), p.configuration...),
		Applied:       p.appliedSeq,
		Trim:          p.log.trimSeq,
		TrimEpoch:     p.log.trimEpoch,
		Last:          p.log.lastSeq(),
		Epochs:        append([]entry.EpochStart(nil), p.log.epochs...),
		HybridTime:    p.hybridTime,
	}
}

// fillCopy fills in the fields of c that follow from p.
func (p *partition) fillCopy(c *Copy) {
	c.Applied, c.Last, c.HybridTime = p.appliedSeq, p.log.lastSeq(), p.hybridTime
	c.LastEpoch = p.log.epochOf(c.Last)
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

// getOrCreate returns the partition with this id. It creates the partition if there is none.
func (ps *partitions) getOrCreate(id ring.PartitionID) *partition {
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
