package wal

import "github.com/kringdb/kring/node/store/internal/diskio"

// MarkDamaged marks a segment and all before it as damaged. The log leaves them, and no retention keeps them.
func (l *Log) MarkDamaged(number uint64) {
	l.mu.Lock()
	l.lastDamagedSegment.Store(max(l.lastDamagedSegment.Load(), number))
	l.mu.Unlock()
	l.config.OnDamage()
}

// LastDamagedSegment returns the number of the newest damaged segment that the log still has; 0: none.
func (l *Log) LastDamagedSegment() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.segments) == 0 || !l.isDamaged(l.segments[0]) {
		return 0
	}
	return l.lastDamagedSegment.Load()
}

// isDamaged reports whether seg or a later segment is damaged.
func (l *Log) isDamaged(seg *segment) bool { return seg.number <= l.lastDamagedSegment.Load() }

// DamageEndAddress returns the address at which the damaged segments end.
func (l *Log) DamageEndAddress() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, seg := range l.segments {
		if !l.isDamaged(seg) {
			return seg.firstAddress
		}
	}
	return 0
}

// RotatePastDamage returns when the log writes into a segment after the damaged ones.
func (l *Log) RotatePastDamage() error {
	l.mu.Lock()
	if l.isDamaged(l.segments[len(l.segments)-1]) && l.err == nil {
		empty := l.newFrame() // the log changes its segment only for a frame
		empty.lastPosition = l.appendedPosition
		l.pendingFrames = append(l.pendingFrames, empty)
	}
	end := l.endAddress
	l.mu.Unlock()
	l.Wake()
	return l.WaitDurable(end)
}

// Check verifies the durable frames of the present segments, and records damage. Later ones are left for the next
// check,
// because the log may grow faster than a check may read. It calls pace with the length of each read, and ends if that
// returns an error.
func (l *Log) Check(pace func(bytes int) error) error {
	var numbers []uint64
	for number, _ := l.nextDurableSegment(0); number != 0; number, _ = l.nextDurableSegment(number) {
		numbers = append(numbers, number)
	}
	for _, number := range numbers {
		present, length := l.nextDurableSegment(number - 1)
		if present != number { // the log has dropped it
			continue
		}
		if err := pace(int(length)); err != nil {
			return err
		}
		if err := l.CheckSegment(number); err != nil {
			return err
		}
	}
	return nil
}

// CheckSegment is Check for one segment. It does nothing if the log lacks the segment.
func (l *Log) CheckSegment(number uint64) error {
	present, length := l.nextDurableSegment(number - 1)
	if present != number {
		return nil
	}
	intact, err := l.verify(number, length)
	// The log may have dropped the segment meanwhile, and used its file again.
	if present, _ = l.nextDurableSegment(number - 1); err == nil && !intact && present == number {
		l.MarkDamaged(number)
	}
	return err
}

// nextDurableSegment returns the first segment with a higher number, and how many of its bytes are durable. number is 0 if there
// is none.
func (l *Log) nextDurableSegment(after uint64) (number uint64, length int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, seg := range l.segments {
		switch {
		case seg.number <= after:
		case i < len(l.segments)-1:
			return seg.number, seg.usedBytes
		default:
			return seg.number, seg.offsetOf(max(l.durableAddress, seg.firstAddress))
		}
	}
	return 0, 0
}

// verify opens a segment by its name, as the next start would.
func (l *Log) verify(number uint64, length int64) (intact bool, err error) {
	fs := l.files.fs
	file, err := diskio.ReadPrefix(fs, fs.PathJoin(l.files.dir, SegmentName(number)), length)
	if diskio.IsUnreadable(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	for offset := int64(0); offset < length; {
		_, body, ok := decodeFrame(file, offset, number, l.salt)
		if !ok {
			return false, nil
		}
		offset += frameHeaderBytes + int64(len(body))
	}
	return true, nil
}
