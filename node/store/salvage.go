package store

import (
	"errors"
	"fmt"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store/internal/wal"
	"github.com/kringdb/kring/ring"
)

// A damaged directory may hold the last copy of a partition. Salvage copies what can be read of it into a new, intact
// store. A node that opens this store has copies that no configuration names. An operator can choose them with `kring
// recover`. The old directory keeps its data. As at every start, Pebble adds files to it.
//
// A partition's data is copied completely or not at all. The copy has the data of the last flush, and the log entries
// that follow it without a gap.

// Salvaged is the result for one partition of a damaged store.
type Salvaged struct {
	Partition ring.PartitionID
	Keys      uint64
	Last      uint64 // sequence number of the newest copied entry
	Err       error  // why it was not copied; nil: it was
}

// Salvage copies what can be read of the damaged store in from into a new store in to. The new store belongs to
// options.Node. That must be the name of a new member, because the cluster may wait for the old member's directory.
// damage is the first damage found in the MANIFEST or the log; nil: there is none.
func Salvage(from, to string, options Options) (found []Salvaged, damage error, err error) {
	options = options.withDefaults()
	if names, err := options.FS.List(to); err == nil && len(names) > 0 {
		return nil, nil, fmt.Errorf("store: %s is not empty: name a new directory", to)
	}
	source, damage, err := openDamaged(from, options)
	if err != nil {
		return nil, damage, err
	}
	defer func() { err = errors.Join(err, source.closeFiles()) }()
	s, err := New(to, options)
	if err != nil {
		return nil, damage, err
	}
	defer func() { err = errors.Join(err, s.Close()) }() // makes all of it durable
	if id := source.identity.ClusterID; id != "" {
		if err := s.SetClusterID(id); err != nil {
			return nil, damage, err
		}
	}
	for _, r := range source.recovered {
		c := partitionSalvager{from: source, to: s, recovered: r, result: Salvaged{Partition: r.Partition}}
		if err := c.copy(); err != nil {
			return found, damage, err
		}
		found = append(found, c.result)
	}
	return found, damage, nil
}

// partitionSalvager copies one partition.
type partitionSalvager struct {
	from, to    Store
	recovered   entry.Recovered
	result      Salvaged
	newestValue Value // the one with the highest version, without its bytes
}

// copy returns an error only if the new store fails. Damage to the old store is part of the result.
func (s *partitionSalvager) copy() (err error) {
	p := s.recovered.Partition
	snapshot, failed := s.from.Snapshot(p)
	if failed != nil {
		s.result.Err = failed
		return nil
	}
	defer func() { err = errors.Join(err, snapshot.Close()) }()
	install, err := s.to.Install(p)
	if err != nil {
		return err
	}
	s.to.Append([]entry.Record{{Kind: entry.RecordOpen, Partition: p, Generation: install.Generation()}})
	if s.result.Err, err = s.copyItems(snapshot, install); err != nil {
		return err
	}
	if s.result.Err != nil {
		s.to.Append([]entry.Record{{Kind: entry.RecordDrop, Partition: p, Generation: install.Generation()}})
		return install.Abort()
	}
	if err := install.Finish(); err != nil {
		return err
	}
	seq, epoch := snapshot.Seq(), snapshot.SeqEpoch()
	if epoch == 0 {
		// The log with the epoch of the last applied entry is lost. The epoch of the newest value is known. Applying
		// the entries after it again changes nothing.
		seq, epoch = s.newestValue.Version, s.newestValue.Epoch
	}
	s.result.Last = seq
	s.to.Append([]entry.Record{{
		Kind: entry.RecordFlip, Partition: p, Generation: install.Generation(), Seq: seq, Epoch: epoch,
		Payload: entry.EncodeFlip(snapshot.HybridTime()),
	}})
	if s.recovered.Promised > 0 {
		s.to.Append([]entry.Record{{
			Kind: entry.RecordPromise, Partition: p, Epoch: s.recovered.Promised, Payload: s.recovered.Configuration,
		}})
	}
	return s.copyLog()
}

func (s *partitionSalvager) copyItems(from Snapshot, to Install) (damage, err error) {
	for {
		items, damage := from.Next(nil, installBatchBytes)
		if damage != nil || len(items) == 0 {
			return damage, nil
		}
		for i := range items {
			if items[i].Key[0] != keySpaceData {
				continue
			}
			var v Value
			if err := decodeValue(items[i].Key, items[i].Value, &v); err != nil {
				return nil, err // not damage: Next has just computed the checksum
			}
			s.result.Keys++
			if v.Version > s.newestValue.Version {
				s.newestValue = Value{Version: v.Version, Epoch: v.Epoch}
			}
		}
		if err := to.Add(items); err != nil {
			return nil, err
		}
	}
}

// copyLog copies the entries after the applied ones. Some may have been acknowledged.
func (s *partitionSalvager) copyLog() error {
	for s.result.Last < s.recovered.Last {
		encoded := s.nextEntries()
		if len(encoded) == 0 {
			break
		}
		records := make([]entry.Record, len(encoded))
		for i, b := range encoded {
			var e entry.Entry
			if err := entry.Decode(b, &e); err != nil {
				return err // not damage: Entries has just checked it
			}
			records[i] = entry.Record{Kind: entry.RecordEntry, Partition: s.recovered.Partition, Seq: e.Seq, Epoch: e.Epoch, Payload: b}
		}
		s.to.Append(records)
		s.result.Last += uint64(len(records))
	}
	return nil
}

// nextEntries returns some entries after the last copied one, and none where the log is damaged.
func (s *partitionSalvager) nextEntries() [][]byte {
	encoded, damage := s.from.Entries(s.recovered.Partition, s.result.Last+1, s.recovered.Last, installBatchBytes)
	if damage != nil {
		return nil
	}
	return encoded
}

// openDamaged opens the store in dir for reading only, as far as it can be read. damage is the first damage found in
// the MANIFEST or the log.
func openDamaged(dir string, options Options) (_ *diskStore, damage error, err error) {
	d := newDisk(dir, options)
	d.salvaging = true
	if d.dirLock, err = lockDir(d.options.FS, dir); err != nil {
		return nil, nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, d.closeFiles())
		}
	}()
	if d.identity, err = identityOfDamaged(d.options, dir); err != nil {
		return nil, nil, err
	}
	d.log = wal.New(wal.Config{
		FS: d.options.FS, Dir: d.logDir(), Store: d.identity.Store, Pacer: d.Pacer(), Disk: d.device,
		OnFail: func(error) {},
	})
	manifestDamage := d.manifest.verify()
	ignore := func(err error) {
		if errors.As(err, new(fatalError)) {
			d.onPebbleError(err)
		}
	}
	if d.db, d.pebbleOptions, err = openPebbleDB(&d.manifest, d.options, &d.pacing, nil, ignore); err != nil {
		return nil, nil, err
	}
	damage, err = d.replayDamaged()
	return d, firstError(manifestDamage, damage), err
}

// identityOfDamaged returns the identity in the directory. If that cannot be read, it returns the one in the marker;
// zero: there is none.
func identityOfDamaged(o Options, dir string) (Identity, error) {
	id, found, err := readIdentity(o.FS, dir)
	if err != nil && !Damaged(err) {
		return Identity{}, err
	}
	if found {
		return id, nil
	}
	q, _, err := readQuarantine(o.FS, dir)
	return q.oldIdentity, err
}

// replayDamaged is replay for as much of the log as can be read. It returns the first damage, and does not change the
// log.
func (d *diskStore) replayDamaged() (damage, err error) {
	if d.partitions, err = readMeta(d.db); err != nil {
		return nil, err
	}
	d.valueFiles.openUnregistered = true
	r := d.newReplayer()
	// Without the L record, all segments are read. The replay skips what the M records include.
	meta, damage := readLogMeta(d.db)
	damage = firstError(damage, d.log.Salvage(meta.firstSegment, r.replay))
	if err := d.reapplyBeforeJumps(r.beforeJumps); err != nil {
		return damage, err
	}
	for i, p := range d.partitions {
		if p == nil {
			continue
		}
		if i < len(r.flushedPartitions) && r.flushedPartitions[i].generation == p.generation {
			p.appliedSeq = max(p.appliedSeq, r.flushedPartitions[i].appliedSeq)
		}
		if p.appliedSeq > p.log.lastSeq() {
			p.log.reset(p.appliedSeq, 0) // the epoch is unknown
		}
		d.publishGeneration(ring.PartitionID(i), p)
		d.recovered = append(d.recovered, p.recoveredState(ring.PartitionID(i)))
	}
	return damage, nil
}
