// Package acked decides whether a key still has what the cluster has acknowledged. All checks for lost writes use it.
package acked

import "fmt"

// Write is what a client knows of the last write of a key.
type Write struct {
	Outcome     Outcome
	Version     uint64 // set for an acknowledged write
	WrittenOnce bool   // the key was written once, so a later version is wrong too
}

// Outcome is the answer to a write.
type Outcome uint8

// The outcomes.
const (
	Unknown Outcome = iota
	Acknowledged
	Refused
)

// ReadResult is the result of a read.
type ReadResult struct {
	Err      error // the read has failed
	Absent   bool
	ValueErr error  // no client has written the value
	Version  uint64 // 0: the store has no versions
}

// Result says how a read fits a write. All from Missing on are faults.
type Result uint8

// The results.
const (
	Verified  Result = iota
	Appeared         // the key exists after an unknown outcome
	Undecided        // nothing was acknowledged, and the key is absent or was not read
	Missing
	Unreadable
	Corrupt
	Older
	Unexpected // the key exists after a refusal, or has a version that no write explains
)

// Classify compares a read with a write. For a fault, it also returns the words for a report.
func Classify(w Write, f ReadResult) (Result, string) {
	promise := ""
	if w.Outcome == Acknowledged {
		promise = fmt.Sprintf("acknowledged at version %d", w.Version)
	}
	switch {
	case (f.Absent || f.Err != nil) && promise == "":
		return Undecided, ""
	case f.Absent:
		return Missing, promise + ", missing"
	case f.Err != nil:
		return Unreadable, fmt.Sprintf("%s, unreadable: %v", promise, f.Err)
	case w.Outcome == Refused:
		return Unexpected, fmt.Sprintf("refused, and yet there at version %d", f.Version)
	case f.ValueErr != nil:
		return Corrupt, f.ValueErr.Error()
	case promise == "":
		return Appeared, ""
	case f.Version != 0 && f.Version < w.Version:
		return Older, fmt.Sprintf("%s, there at %d", promise, f.Version)
	case w.WrittenOnce && f.Version != w.Version:
		return Unexpected, fmt.Sprintf("%s, written once, there at %d", promise, f.Version)
	}
	return Verified, ""
}
