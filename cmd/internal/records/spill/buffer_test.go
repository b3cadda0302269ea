package spill

import (
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBufferReadsAcrossItsFileAndItsMemory(t *testing.T) {
	want := make([]byte, bufferMemoryBytes+1000)
	_, err := rand.NewChaCha8([32]byte{}).Read(want)
	require.NoError(t, err)
	var b Buffer
	for piece := range slices.Chunk(want, 777) {
		_, err := b.Write(piece)
		require.NoError(t, err)
	}
	got, err := io.ReadAll(io.NewSectionReader(&b, 0, b.Len()+1))
	require.NoError(t, err)
	require.True(t, slices.Equal(want, got))
	info, err := b.file.Stat()
	require.NoError(t, err)
	require.Zero(t, info.Mode().Perm()&0o077, "only the owner can read the values")
	require.NoError(t, b.Close())
}
