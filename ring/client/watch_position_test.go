package client

import (
	"encoding/base64"
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/role/restoring"
	"github.com/kringdb/kring/ring"
)

func TestPositions(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for range 500 {
		s := positionScope{historyID: rng.Uint64(), firstPartition: ring.PartitionID(rng.IntN(9)), partitionCount: 1 + rng.IntN(20)}
		seqs, base, spread := make([]uint64, s.partitionCount), rng.Uint64(), 1+rng.IntN(65)
		for i := range seqs {
			seqs[i] = base + rng.Uint64()>>rng.IntN(spread)
		}
		p := s.encode(seqs)
		require.Equal(t, seqs, s.decode(p))
		damaged := []byte(p)
		damaged[rng.IntN(len(p))] ^= 1 << rng.IntN(8)
		for _, other := range []Position{Position(damaged), p[:rng.IntN(len(p))], p + "\n", NoPosition} {
			require.Nil(t, s.decode(other))
		}
		for _, other := range []positionScope{{s.historyID + 1, s.firstPartition, s.partitionCount}, {s.historyID, s.firstPartition + 1, s.partitionCount}, {s.historyID, s.firstPartition, s.partitionCount + 1}} {
			require.Nil(t, other.decode(p))
		}
	}
}

// TestPositionSize encodes 1,024 partitions after a billion writes. One is hot, and one was recovered.
func TestPositionSize(t *testing.T) {
	rng, seqs := rand.New(rand.NewPCG(1, 1)), make([]uint64, 1024)
	for i := range seqs {
		seqs[i] = uint64(1e6 + 1e3*rng.NormFloat64())
	}
	seqs[1], seqs[2] = 1e9, ring.OverrideGap
	require.Less(t, len(positionScope{partitionCount: len(seqs)}.encode(seqs)), 2200)
}

// FuzzPosition adds the right checksum, so that the input reaches the decoder.
func FuzzPosition(f *testing.F) {
	f.Add([]byte{positionFormat, 7, 1, 0b1101})
	f.Fuzz(func(t *testing.T, b []byte) {
		s := positionScope{partitionCount: 3}
		if seqs := s.decode(Position(base64.RawURLEncoding.EncodeToString(binary.LittleEndian.AppendUint64(b, s.checksum(b))))); seqs != nil {
			require.Equal(t, seqs, s.decode(s.encode(seqs)))
		}
	})
}

func TestOnlyAWatchWithinAClosedRangeIsRefused(t *testing.T) {
	f := ring.Fence{Restoring: restoring.Set("", restoring.Range{Prefix: "users/"})}
	all := ring.Fence{Restoring: restoring.Set("", restoring.Range{})}
	for prefix, closed := range map[string]bool{"": false, "user": false, "v": false, "users/": true, "users/1": true} {
		r := Range{Prefix: []byte(prefix)}
		require.Equal(t, closed, r.isClosedBy(f), prefix)
		require.True(t, r.isClosedBy(all), prefix)
		require.True(t, r.isClosedBy(ring.Fence{Loading: true}), prefix)
	}
	one, later := OneKey([]byte("users/1")), Range{Start: []byte("users/1")}
	require.True(t, one.isClosedBy(f))
	require.False(t, later.isClosedBy(f))
}
