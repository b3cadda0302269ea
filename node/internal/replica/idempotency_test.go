package replica

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// once proposes a write with an idempotency key and the hash of the request.
func (r *rig) once(i int, token, key, hash string, epoch ring.Epoch) {
	r.nodes[i].core.Step(r.now, &Propose{
		Token: token, Epoch: epoch, Deadline: r.now.add(5 * time.Second),
		Entry: &entry.Entry{
			Op: entry.OpPut, Key: []byte("k"), Value: []byte(token), Idempotency: &entry.Idempotency{Key: []byte(key), Hash: []byte(hash)},
		},
	})
}

// TestIdempotencyKeyInFlight repeats an idempotency key while its first request is not committed. The same request is
// refused at once and not logged. A different request gets a mismatch, but only after the first one is committed. Until
// then, the first one could still be truncated.
func TestIdempotencyKeyInFlight(t *testing.T) {
	r := opened(t)
	r.nodes[2].unsynced = true
	r.once(0, "first", "a", "hash one", 1)
	r.settle()
	r.once(0, "again", "a", "hash one", 1)
	r.once(0, "other", "a", "hash two", 1)
	r.once(0, "elsewhere", "b", "hash one", 1)
	r.settle()
	require.Equal(t, "again: conflict", r.told(0), "the others wait")
	require.Equal(t, "1@1 2@1 3@1", r.log(0), "first and elsewhere")
	r.nodes[2].unsynced = false
	r.settle()
	require.Equal(t, "first: ok version 2; elsewhere: ok version 3; other: mismatch", r.told(0))
}

// TestIdempotencyKeyTakenBack checks that a key can be used again if its first request was truncated. Only a primary
// without followers had logged that request.
func TestIdempotencyKeyTakenBack(t *testing.T) {
	r := opened(t)
	r.pass(time.Second) // beacons carry the commit point
	r.cut["n1→n2"], r.cut["n1→n3"] = true, true
	for i := range 3 {
		r.put(0, fmt.Sprintf("before %d", i), "a", 1, nil)
	}
	r.once(0, "lost", "a", "hash one", 1)
	r.settle()
	require.Equal(t, "1@1 2@1 3@1 4@1 5@1", r.log(0))
	clear(r.cut)
	r.configure(r.partition(2, 1))
	r.pass(2 * time.Second)
	r.configure(r.partition(3, 0))
	r.pass(2 * time.Second)
	r.roles("primary follower follower")
	r.told(0)
	r.once(0, "again", "a", "hash one", 3)
	r.settle()
	require.Equal(t, "again: ok version 4", r.told(0))
}

// TestRefusalIsAnsweredOnceItIsCommitted: a client that got it earlier would send its next write, and a failover could
// then lose the refusal.
func TestRefusalIsAnsweredOnceItIsCommitted(t *testing.T) {
	r := opened(t)
	r.nodes[2].unsynced = true
	for _, token := range []string{"first", "again"} {
		r.nodes[0].core.Step(r.now, &Propose{
			Token: token, Epoch: 1, Deadline: r.now.add(5 * time.Second),
			Condition: &Condition{IfExists: true}, KeepRefusal: true,
			Entry: &entry.Entry{
				Op: entry.OpPut, Key: []byte("k"),
				Idempotency: &entry.Idempotency{Key: []byte("a"), Hash: []byte("hash one")},
			},
		})
		r.settle()
	}
	require.Empty(t, r.told(0))
	r.nodes[2].unsynced = false
	r.settle()
	require.Regexp(t, `^first: precondition.*; again: precondition`, r.told(0))
	require.Equal(t, "1@1 2@1", r.log(0))
}

func FuzzDecodeRefusal(f *testing.F) {
	hash := []byte("hash one")
	for _, verdict := range keptVerdicts {
		f.Add(encodeRefusal(hash, &Answer{Verdict: verdict, Version: 7}))
	}
	f.Add(append(refusalPrefix(hash), "too large"...))
	f.Fuzz(func(t *testing.T, stored []byte) {
		if a, ok := decodeRefusal(hash, stored); ok {
			require.Equal(t, stored, encodeRefusal(hash, &a))
		}
		_, ok := decodeRefusal([]byte("hash two"), stored)
		require.False(t, ok)
	})
}

// TestRefusalKeepsItsFormat: stores hold these bytes.
func TestRefusalKeepsItsFormat(t *testing.T) {
	for i, verdict := range []Verdict{PreconditionFailed, NotFound, NotANumber, Invalid} {
		stored := encodeRefusal([]byte("abc"), &Answer{Verdict: verdict, Version: 7})
		want := fmt.Sprintf("007265667573616cba7816bf8f01cfea414140de5dae22%02x0700000000000000", i)
		require.Equal(t, want, fmt.Sprintf("%x", stored))
	}
}
