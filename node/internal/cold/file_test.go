package cold

import (
	"bytes"
	"math/rand/v2"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/pacer"
)

const blockBytes = 4001

// endless is a table of zeros that counts its reads by their size.
type endless struct {
	vfs.File
	reads map[int]int
	bad   int64 // an unreadable offset; 0: none
}

func (*endless) Fd() uintptr { return vfs.InvalidFd }

func (e *endless) ReadAt(b []byte, offset int64) (int, error) {
	e.reads[len(b)]++
	if offset < e.bad && e.bad < offset+int64(len(b)) {
		return 0, syscall.EIO
	}
	return len(b), nil
}

func openEndless(bad int64) (f *file, reads map[int]int) {
	d, reads := New(pacer.New()), map[int]int{}
	d.markCold()
	return d.WrapFS(vfs.NewMem()).(*observedFS).wrap(&endless{reads: reads, bad: bad}, "1.sst"), reads
}

func TestOnlyLongRunsGetPieces(t *testing.T) {
	const streams = 100
	for name, c := range map[string]struct{ turns, blocks, stride, pieces int }{
		"whole partitions": {1, 120, 1, 2 * streams}, "an export": {10, 4, 1, 0}, "jumps": {1, 100, 30, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			f, reads := openEndless(0)
			b := make([]byte, blockBytes)
			for i := range c.turns * streams * c.blocks {
				turn, stream, block := i/c.blocks/streams, i/c.blocks%streams, i%c.blocks
				_, err := f.ReadAt(b, int64(stream<<24+(turn*c.blocks+block)*c.stride*blockBytes))
				require.NoError(t, err)
			}
			require.Equal(t, c.pieces, reads[PieceBytes], name)
			require.LessOrEqual(t, len(f.fs.disk.pieceCache.lru), maxCachedPieces)
			if c.pieces > 0 {
				require.Less(t, reads[blockBytes]+reads[readaheadWindowBytes], streams+16)
			}
		})
	}
}

func TestCrowdedReadsGetPieces(t *testing.T) {
	for _, stride := range []int64{3, -1} {
		f, reads := openEndless(0)
		for i := range int64(1000) {
			_, err := f.ReadAt(make([]byte, blockBytes), 1<<30+i*stride*blockBytes)
			require.NoError(t, err)
		}
		require.Less(t, reads[blockBytes]+reads[PieceBytes], 120, stride)
	}
}

func TestABadSectorFailsOnlyItsOwnBlock(t *testing.T) {
	f, _ := openEndless(50*blockBytes + 1)
	for block := range int64(100) {
		_, err := f.ReadAt(make([]byte, blockBytes), block*blockBytes)
		require.Equal(t, block == 50, err != nil, block)
	}
}

func randomBytes(t *testing.T, length int) []byte {
	b := make([]byte, length)
	_, err := rand.NewChaCha8([32]byte{}).Read(b)
	require.NoError(t, err)
	return b
}

// requireAnyRead compares runs of reads of any size with content. It calls before ahead of each run.
func requireAnyRead(t *testing.T, f vfs.File, content []byte, before func()) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 30 {
		before()
		read, length := vfs.File.ReadAt, 1+r.IntN(1<<(10+r.IntN(11)))
		if r.IntN(3) == 0 {
			read = ReadInBackground
		}
		got, want := make([]byte, length), make([]byte, length)
		for i, offset := 0, r.IntN(len(content)); i < 20 && offset < len(content); i, offset = i+1, offset+length {
			wanted, wantErr := bytes.NewReader(content).ReadAt(want, int64(offset))
			n, err := read(f, got, int64(offset))
			require.Equal(t, wantErr, err)
			require.True(t, bytes.Equal(want[:wanted], got[:n]), "%d bytes at %d", length, offset)
		}
	}
}

func TestAnyReadOfAFileInMemory(t *testing.T) {
	d, content := New(pacer.New()), randomBytes(t, 1<<20+77)
	f := d.WrapFS(vfs.NewMem()).(*observedFS).wrap(vfs.NewMemFile(content), "1.sst")
	requireAnyRead(t, f, content, d.markCold)
}
