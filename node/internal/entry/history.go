package entry

// History is the part of a partition's log that one replica has: the entries Trim+1 to Last. Those up to Applied are
// committed, so they are the same on every replica. Later ones may still be replaced.
type History struct{ Trim, Applied, Last uint64 }

// After returns the last entry that a reader may get who has all entries up to seq. If through is seq, the reader must
// wait. If ok is false, this log does not continue at seq: it begins later, or has never reached seq.
func (h History) After(seq uint64) (through uint64, ok bool) {
	if seq < h.Trim || seq > h.Last {
		return seq, false
	}
	return max(seq, h.Applied), true
}
