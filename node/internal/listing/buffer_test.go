package listing

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/ring"
)

// countingStore has numbered keys with equal values, and counts its seeks.
type countingStore struct {
	keys  []store.ScannedKey
	seeks int
}

func countingReader(t *testing.T, keys, valueBytes int) (*Reader, *countingStore) {
	r, s, value := newReader(t, false), new(countingStore), store.Value{Value: make([]byte, valueBytes)}
	for i := range keys {
		s.keys = append(s.keys, store.ScannedKey{Key: fmt.Appendf(nil, "%06d", i), Value: value})
	}
	r.store = s
	return r, s
}

func (s *countingStore) Scan(partitions []ring.PartitionID, r store.ScanRange) (out store.Scanned, _ error) {
	s.seeks += len(partitions)
	order, size := slices.All(s.keys), 0
	if r.Reverse {
		order = slices.Backward(s.keys)
	}
	for _, k := range order {
		if string(k.Key) < string(r.From) || r.To != nil && string(k.Key) >= string(r.To) {
			continue
		}
		out.More = len(out.Keys) == r.Keys || size >= r.Bytes
		if out.More {
			break
		}
		out.Keys, size = append(out.Keys, k), size+len(k.Key)+len(k.Value.Value)
	}
	return out, nil
}

// nextAnswer returns the answer to in, and advances in as a client does.
func nextAnswer(t *testing.T, r *Reader, id uint64, in *store.ScanRange) store.Scanned {
	found, err := r.Continue(t.Context(), id, []ring.PartitionID{1}, *in)
	require.NoError(t, err)
	require.LessOrEqual(t, len(found.Keys), in.Keys)
	require.Less(t, bytesOf(&store.Scanned{Keys: found.Keys[1:]}), in.Bytes)
	if last := found.Keys[len(found.Keys)-1].Key; in.Reverse {
		in.To = last
	} else {
		in.From = append(slices.Clone(last), 0)
	}
	return found
}

func TestSmallAnswersCostNoMoreSeeks(t *testing.T) {
	for keys, valueBytes := range map[int]int{20_000: 10, 10_000: 1000, 500: 20_000} {
		for i, answerBytes := range []int{MaxBytes, 30_000, 30_000, 400_000} {
			r, s := countingReader(t, keys, valueBytes)
			in := store.ScanRange{Bytes: answerBytes, Keys: min(answerBytes/128, MaxKeys), Reverse: i%2 == 1}
			var all []store.ScannedKey
			for more := true; more; {
				found := nextAnswer(t, r, 1, &in)
				all, more = append(all, found.Keys...), found.More
			}
			if in.Reverse {
				slices.Reverse(all)
			}
			require.True(t, slices.EqualFunc(s.keys, all, func(a, b store.ScannedKey) bool {
				return slices.Equal(a.Key, b.Key)
			}))
			require.Equal(t, 3, s.seeks)
			require.Zero(t, r.buffers.reserved)
		}
	}
}

func TestABufferServesOnlyItsOwnContinuation(t *testing.T) {
	r, s := countingReader(t, 100, 10)
	in := store.ScanRange{Keys: 10, Bytes: 1000}
	nextAnswer(t, r, 1, &in)
	reads := func(id uint64, partition ring.PartitionID, change func(*store.ScanRange)) bool {
		before, other := s.seeks, in
		change(&other)
		_, err := r.Continue(t.Context(), id, []ring.PartitionID{partition}, other)
		require.NoError(t, err)
		return s.seeks > before
	}
	same := func(*store.ScanRange) {}
	require.True(t, reads(0, 1, same))
	require.True(t, reads(2, 1, same))
	require.True(t, reads(1, 2, same))
	require.True(t, reads(1, 1, func(r *store.ScanRange) { r.From = nil }))
	require.True(t, reads(1, 1, func(r *store.ScanRange) { r.To = []byte("000015") }))
	require.True(t, reads(1, 1, func(r *store.ScanRange) { r.Values = true }))
	require.True(t, reads(1, 1, func(r *store.ScanRange) { r.Reverse = true }))
	require.False(t, reads(1, 1, same))
}

func TestAttributesCountForTheSizeOfAnAnswer(t *testing.T) {
	r, s := countingReader(t, 100, 1)
	for i := range s.keys {
		s.keys[i].Attributes.Metadata = []entry.Pair{{Name: "note", Value: string(make([]byte, 1000))}}
	}
	found := nextAnswer(t, r, 1, &store.ScanRange{Values: true, Keys: 100, Bytes: 10_000})
	require.Equal(t, 10, len(found.Keys))
}

func TestAbandonedBuffersAreBoundedAndExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := countingReader(t, 5000, 1000)
		for id := range uint64(50) {
			nextAnswer(t, r, id+1, &store.ScanRange{Keys: 10, Bytes: 10_000})
		}
		held := 0
		r.buffers.mu.Lock()
		for _, b := range r.buffers.idle {
			held += bytesOf(&b.Scanned)
		}
		r.buffers.mu.Unlock()
		require.True(t, 0 < held && held <= maxBufferedBytes, held)
		<-time.After(bufferTimeout)
		synctest.Wait()
		require.Empty(t, r.buffers.idle)
		require.Zero(t, r.buffers.reserved)
	})
}

func TestASmallBufferDoesNotRetainTheMemoryOfItsRead(t *testing.T) {
	r, s := countingReader(t, 100, 10)
	for id := range uint64(4) {
		in := store.ScanRange{Keys: 10, Bytes: 1000}
		nextAnswer(t, r, id+1, &in)
		got, read := nextAnswer(t, r, id+1, &in).Keys[0], s.keys[10]
		require.Equal(t, read, got)
		fullSize := id < 3
		require.Equal(t, fullSize, &got.Key[0] == &read.Key[0])
		require.Equal(t, fullSize, &got.Value.Value[0] == &read.Value.Value[0])
	}
}
