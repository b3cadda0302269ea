package wal

import "errors"

// The store leaves large values in the segments, and keeps these as value files when the log drops them. So segments and value
// files share one series of numbers.

// HoldValues returns the segment and the offset of a payload, and has that segment passed to Config.AdoptValueFile when it is dropped.
// first means that the segment held no values before. If the payload is not durable yet, number is 0.
func (l *Log) HoldValues(at Location) (number uint64, offset int64, first bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if at.Address() >= l.durableAddress {
		return 0, 0, false
	}
	seg := l.segmentAt(at.Address())
	first, seg.holdsValues = !seg.holdsValues, true
	return seg.number, seg.offsetOf(at.Address()), first
}

// NextFileNumber returns a number that no segment and no value file has.
func (l *Log) NextFileNumber() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastFileNumber++
	return l.lastFileNumber
}

// ReserveFileNumber tells the log that a value file has this number. Call it before Replay.
func (l *Log) ReserveFileNumber(number uint64) { l.lastFileNumber = max(l.lastFileNumber, number) }

// Recycle takes over a value file that is no longer needed. The log keeps it for a later segment, or removes it.
func (l *Log) Recycle(name string, size int64) (err error) {
	l.mu.Lock()
	wanted := l.wantsSpare(size)
	l.mu.Unlock()
	if !wanted {
		return l.files.fs.Remove(name)
	}
	seg := &segment{name: name, size: size}
	if seg.file, err = l.files.fs.OpenReadWrite(name, Category); err != nil {
		return err
	}
	spare, err := l.files.recycle(seg, l.NextFileNumber())
	if spare == nil { // the rename has failed, as it does if the log has a disk of its own
		return l.files.remove(seg)
	}
	if err != nil {
		return errors.Join(err, seg.file.Close())
	}
	return l.offerSpare(spare)
}
