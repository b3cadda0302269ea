package store

import (
	"errors"
	"fmt"
	iofs "io/fs"
)

// The store needs an applied entry only until the next flush. So it repairs a damaged segment alone: it ends the segment,
// flushes, and drops the log up to there. Joiners then fetch a snapshot, and watches start again. Values in the segment
// have checksums of their own (repair_values.go).

// noteDamage has the log dropped up to a segment.
func (l *log) noteDamage(number uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.damaged.Store(max(l.damaged.Load(), number))
}

// hasDamage reports whether the log still has a damaged segment.
func (l *log) hasDamage() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.segments) > 0 && l.isDamaged(l.segments[0])
}

// isDamaged reports whether seg or a later segment is damaged.
func (l *log) isDamaged(seg *segment) bool { return seg.number <= l.damaged.Load() }

// afterDamage returns the address at which the damaged segments end.
func (l *log) afterDamage() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, seg := range l.segments {
		if !l.isDamaged(seg) {
			return seg.first
		}
	}
	return 0
}

// segmentError is a failed read of a log segment.
type segmentError struct {
	number uint64
	index  int // of the entry among those that were read
	error
}

func (e *segmentError) Unwrap() error { return e.error }

// distrustApplied is distrust for a read of applied entries. If they are damaged, it reports them as trimmed.
func (d *disk) distrustApplied(err error) error {
	var failed *segmentError
	if !errors.As(err, &failed) || d.salvaging || !Damaged(Confirm(d.options.FS, err)) {
		return d.distrust(err)
	}
	d.log.noteDamage(failed.number)
	d.damage.signal()
	return fmt.Errorf("%w: %s", ErrTrimmed, confined(err).Error())
}

// leaveDamaged returns when the log writes into a segment after the damaged ones.
func (l *log) leaveDamaged() error {
	l.mu.Lock()
	if l.isDamaged(l.segments[len(l.segments)-1]) && l.err == nil {
		empty := l.newFrame() // the log changes its segment only for a frame
		empty.last = l.appended
		l.waiting = append(l.waiting, empty)
	}
	end := l.end
	l.mu.Unlock()
	l.signal()
	return l.waitDurable(end)
}

func (r *repairer) repairLog() error {
	d := r.disk
	if !d.log.hasDamage() {
		return nil
	}
	if err := d.log.leaveDamaged(); err != nil {
		return err
	}
	// Entries can wait for minutes, such as those of a copy that has moved away. If one of them is damaged, the segment stays.
	d.flusher.flushing.Lock()
	unmoved := d.relocateWaiting(true)
	d.flusher.flushing.Unlock()
	if err := r.flush(); err != nil {
		return err
	}
	if d.log.hasDamage() {
		return errors.Join(
			fmt.Errorf("log segment %s is damaged, and is kept for entries that are not applied yet", segmentName(d.log.damaged.Load())), unmoved)
	}
	d.damage.repaired.Add(1)
	return nil
}

// flush flushes the store. As everywhere, a failed flush stops it.
func (r *repairer) flush() error {
	err := r.disk.flush(true)
	if err != nil && !errors.Is(err, ErrClosed) {
		r.disk.log.fail(err)
	}
	return err
}

// checkLog verifies the durable frames of all segments.
func (r *repairer) checkLog(pace func(bytes int) error) error {
	l := r.disk.log
	for after := uint64(0); ; {
		number, length := l.durableAfter(after)
		if number == 0 {
			return nil
		}
		if err := pace(int(length)); err != nil {
			return err
		}
		if err := r.checkSegment(number, length); err != nil {
			return err
		}
		after = number
	}
}

// checkSegment verifies the first bytes of a segment, and notes damage.
func (r *repairer) checkSegment(number uint64, length int64) error {
	l := r.disk.log
	intact, err := l.verify(number, length)
	// The log may have dropped the segment meanwhile, and used its file again.
	if present, _ := l.durableAfter(number - 1); err == nil && !intact && present == number {
		l.noteDamage(number)
		r.disk.damage.signal()
	}
	return err
}

// durableAfter returns the first segment with a higher number, and how many of its bytes are durable. number is 0 if there
// is none.
func (l *log) durableAfter(after uint64) (number uint64, length int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, seg := range l.segments {
		switch {
		case seg.number <= after:
		case i < len(l.segments)-1:
			return seg.number, seg.length
		default:
			return seg.number, seg.offsetOf(max(l.durable, seg.first))
		}
	}
	return 0, 0
}

// verify opens a segment by its name, as the next start would.
func (l *log) verify(number uint64, length int64) (intact bool, err error) {
	fs := l.files.fs
	file, err := readPrefix(fs, fs.PathJoin(l.files.dir, segmentName(number)), length)
	if unreadable(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	for offset := int64(0); offset < length; {
		_, body, ok := openFrame(file, offset, number, l.salt)
		if !ok {
			return false, nil
		}
		offset += frameHeaderBytes + int64(len(body))
	}
	return true, nil
}

// isGone reports whether err says that a file does not exist.
func isGone(err error) bool { return errors.Is(err, iofs.ErrNotExist) }
