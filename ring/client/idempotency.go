package client

import (
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"maps"
	"slices"
	"time"
)

// Once applies a write at most once for all calls with this ID, for the ten minutes that the cluster remembers it. A
// later call returns the result of the first, with Result.Replayed set. Use Once to repeat a write after
// ErrOutcomeUnknown, or after your own process has restarted. Within one call, the client already retries safely.
//
// id has 1 to 255 bytes, such as a UUID or an order number, and applies to one key of the store. The same ID with
// another value, condition or TTL fails with kverr.IdempotencyMismatch. The cluster does not remember refused calls.
func Once(id string) Option { return IdempotencyKey(id, nil) }

// contentHash returns a hash of what q requests. It must stay the same in every build, because the program that repeats
// a call may be newer than the one that made it.
func (q *call) contentHash() []byte {
	h := contentHasher{sha256.New()}
	h.numbers(int64(q.op), q.increment, q.ttl.Nanoseconds())
	h.bytes(q.value)
	a := q.attributes
	h.bytes([]byte(a.GetContentType()))
	h.bytes([]byte(a.GetContentEncoding()))
	h.numbers(int64(a.GetExpiresUnixMillis()), int64(len(a.GetMetadata())))
	for _, name := range slices.Sorted(maps.Keys(a.GetMetadata())) {
		h.bytes([]byte(name))
		h.bytes([]byte(a.GetMetadata()[name]))
	}
	c := q.condition
	h.flags(c.GetIfExists(), c.GetIfAbsent())
	for _, versions := range [][]uint64{c.GetIfVersions(), c.GetIfNotVersions()} {
		h.numbers(int64(len(versions)))
		for _, v := range versions {
			h.numbers(int64(v))
		}
	}
	if since := c.GetAbsentSince(); since != 0 {
		h.numbers(-1, int64(since)) // no length is negative
	}
	for _, p := range q.parts {
		h.bytes(p.GetKey())
		part := call{
			op: p.GetOp(), value: p.GetValue(), attributes: p.GetAttributes(), condition: p.GetCondition(),
			ttl: time.Duration(p.GetTtlMillis()) * time.Millisecond,
		}
		h.bytes(part.contentHash())
	}
	return h.Sum(nil)
}

// contentHasher hashes a list of parts. Different lists never give the same input to the hash. Writing to a hash never
// fails.
type contentHasher struct{ hash.Hash }

func (h contentHasher) numbers(numbers ...int64) {
	for _, n := range numbers {
		h.Write(binary.BigEndian.AppendUint64(nil, uint64(n)))
	}
}

func (h contentHasher) bytes(b []byte) {
	h.numbers(int64(len(b)))
	h.Write(b)
}

func (h contentHasher) flags(flags ...bool) {
	for _, set := range flags {
		if set {
			h.numbers(1)
		} else {
			h.numbers(0)
		}
	}
}
