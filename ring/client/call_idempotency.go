package client

import (
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"maps"
	"slices"
	"time"

	"github.com/kringdb/kring/internal/clusterlevel"
)

// Once applies a write at most once for all calls with this ID, for the ten minutes that the cluster remembers it. A
// later call returns the result of the first, with Result.Replayed set. Use Once to repeat a write after
// ErrOutcomeUnknown, or after your own process has restarted. Within one call, the client already retries safely.
//
// id has 1 to 255 bytes, such as a UUID or an order number, and applies to one key of the store. The same ID with
// another value, condition or TTL fails with kverr.IdempotencyMismatch. The cluster remembers refusals only in a
// Batch.
func Once(id string) Option { return IdempotencyKey(id, nil) }

// checkKeepsAnswer checks a call that reads before it writes. With Once, its write carries an answer for a repeat.
func (c *Client) checkKeepsAnswer(q *call) error {
	if err := q.validate(); err != nil || q.idempotencyKey == "" {
		return err
	}
	return c.checkLevel(clusterlevel.WriteOptions, "an idempotency key for this call")
}

// contentHash returns a hash of what q requests. It must stay the same in every build, because the program that repeats
// a call may be newer than the one that made it.
func (q *call) contentHash() []byte {
	h := contentHasher{sha256.New()}
	h.writeInts(int64(q.op), q.increment, q.ttl.Nanoseconds())
	h.writeBytes(q.value)
	a := q.attributes
	h.writeBytes([]byte(a.GetContentType()))
	h.writeBytes([]byte(a.GetContentEncoding()))
	h.writeInts(int64(a.GetExpiresUnixMillis()), int64(len(a.GetMetadata())))
	for _, name := range slices.Sorted(maps.Keys(a.GetMetadata())) {
		h.writeBytes([]byte(name))
		h.writeBytes([]byte(a.GetMetadata()[name]))
	}
	c := q.condition
	h.writeBools(c.GetIfExists(), c.GetIfAbsent())
	for _, versions := range [][]uint64{c.GetIfVersions(), c.GetIfNotVersions()} {
		h.writeInts(int64(len(versions)))
		for _, v := range versions {
			h.writeInts(int64(v))
		}
	}
	if since := c.GetAbsentSince(); since != 0 {
		h.writeInts(-1, int64(since)) // no length is negative
	}
	for _, p := range q.parts {
		h.writeBytes(p.GetKey())
		part := call{
			op: p.GetOp(), value: p.GetValue(), attributes: p.GetAttributes(), condition: p.GetCondition(),
			ttl: time.Duration(p.GetTtlMillis()) * time.Millisecond,
		}
		h.writeBytes(part.contentHash())
	}
	return h.Sum(nil)
}

// contentHasher hashes a list of parts. Different lists never give the same input to the hash. Writing to a hash never
// fails.
type contentHasher struct{ hash.Hash }

func (h contentHasher) writeInts(numbers ...int64) {
	for _, n := range numbers {
		h.Write(binary.BigEndian.AppendUint64(nil, uint64(n)))
	}
}

func (h contentHasher) writeBytes(b []byte) {
	h.writeInts(int64(len(b)))
	h.Write(b)
}

func (h contentHasher) writeBools(flags ...bool) {
	for _, set := range flags {
		if set {
			h.writeInts(1)
		} else {
			h.writeInts(0)
		}
	}
}
