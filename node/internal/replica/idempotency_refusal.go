package replica

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/kringdb/kring/node/internal/entry"
)

// The retry of a batch must not evaluate a refused write again: later writes of the batch may have changed its key,
// and those are only replayed. So the primary logs the refusal as a no-op with the write's idempotency key (rule 41).
//
// Stores, snapshots and repairs keep it like any other answer, because the refusal takes the place of the request's
// hash:
//
//	0  refusalMarker
//	8  the start of the SHA-256 of the request's hash, 15 bytes
//	23 the index in keptVerdicts
//	24 the key's version, 8 bytes, little endian; 0: the key was absent
const (
	refusalMarker        = "\x00refusal"
	refusalVerdictOffset = 23
	refusalBytes         = refusalVerdictOffset + 1 + 8
)

// keptVerdicts has the refusals of evaluateCondition. Their indexes are stored on disk: only append.
var keptVerdicts = []Verdict{PreconditionFailed, NotFound, NotANumber, Invalid}

func isRefusal(hash []byte) bool {
	return len(hash) == refusalBytes && bytes.HasPrefix(hash, []byte(refusalMarker)) &&
		int(hash[refusalVerdictOffset]) < len(keptVerdicts)
}

// refusalPrefix returns how each refusal of a request begins.
func refusalPrefix(requestHash []byte) []byte {
	sum := sha256.Sum256(requestHash)
	return append([]byte(refusalMarker), sum[:refusalVerdictOffset-len(refusalMarker)]...)
}

func encodeRefusal(requestHash []byte, a *Answer) []byte {
	verdict := byte(slices.Index(keptVerdicts, a.Verdict))
	return binary.LittleEndian.AppendUint64(append(refusalPrefix(requestHash), verdict), a.Version)
}

// decodeRefusal returns false unless stored is a refusal of the request with this hash.
func decodeRefusal(requestHash, stored []byte) (a Answer, ok bool) {
	if !isRefusal(stored) || !bytes.HasPrefix(stored, refusalPrefix(requestHash)) {
		return a, false
	}
	a.Verdict = keptVerdicts[stored[refusalVerdictOffset]]
	a.Version = binary.LittleEndian.Uint64(stored[refusalVerdictOffset+1:])
	a.Existed, a.Replayed = a.Version != 0, true
	if a.Verdict == Invalid {
		a.Reason = noRoomForExpiry
	}
	return a, true
}

// logRefusal answers once the refusal is applied. The no-op has no request ID: a repeat of a logged request would get
// a success, and so would a pipelined write that names it.
func (c *Core) logRefusal(p *partition, ev *Propose, refused Answer) {
	i := ev.Entry.Idempotency
	stored := &entry.Idempotency{Key: i.Key, Hash: encodeRefusal(i.Hash, &refused)}
	c.appendAsPrimary(p, &entry.Entry{Op: entry.OpNoop, Idempotency: stored}, nil, 0)
	c.answerWithoutLogging(p, p.lastSeq, ev.Deadline, refused)
}

// replayRefusal answers ev if stored is its refusal. pending is the entry that has it, or 0 if that is applied. Any
// other request may use the idempotency key, as after a refusal that was not kept.
func (c *Core) replayRefusal(p *partition, ev *Propose, pending uint64, stored []byte) (done bool) {
	a, ok := decodeRefusal(ev.Entry.Idempotency.Hash, stored)
	if !ok || !ev.KeepRefusal {
		return false
	}
	a.Token = ev.Token
	c.answerWithoutLogging(p, pending, ev.Deadline, a)
	return true
}
