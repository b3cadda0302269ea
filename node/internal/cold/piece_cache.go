package cold

import (
	"slices"
	"sync"
)

const (
	// PieceBytes is the size of sequential reads and writes. The volumes of clouds count up to so much as one operation.
	PieceBytes      = 256 << 10
	maxCachedPieces = 48
	// Direct I/O needs offsets, lengths and addresses that are multiples of alignment. Go aligns large arrays to it.
	alignment = 4 << 10
)

type buffer [PieceBytes]byte

var bufferPool = sync.Pool{New: func() any { return new(buffer) }}

// piece is a part of a table that a sequential reader is about to use.
type piece struct {
	file        *file
	from, to    int64
	data        *buffer
	lastReadEnd int64
}

// pieceCache holds the newest pieces outside the page cache.
type pieceCache struct {
	mu  sync.Mutex
	lru []piece // the last one is replaced first
}

// read fills b if a piece has all of it. Otherwise, continues reports whether the caller has just finished a piece.
// It allows a gap, because Pebble does not read the blocks that are in its cache.
func (p *pieceCache) read(f *file, b []byte, offset int64) (found, continues bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	end, finished := offset+int64(len(b)), -1
	for i, one := range p.lru {
		switch {
		case one.file != f || offset < one.from:
		case end <= one.to:
			copy(b, one.data[offset-one.from:])
			one.lastReadEnd = end
			copy(p.lru[1:], p.lru[:i])
			p.lru[0] = one
			return true, false
		case offset < one.lastReadEnd+readaheadWindowBytes:
			finished = i
		}
	}
	if finished >= 0 {
		p.remove(finished)
	}
	return false, finished >= 0
}

func (p *pieceCache) add(one piece) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.lru) == maxCachedPieces {
		p.remove(maxCachedPieces - 1)
	}
	p.lru = slices.Insert(p.lru, 0, one)
}

// drop frees the pieces of a file; nil: of all files.
func (p *pieceCache) drop(f *file) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := len(p.lru) - 1; i >= 0; i-- {
		if f == nil || p.lru[i].file == f {
			p.remove(i)
		}
	}
}

func (p *pieceCache) remove(i int) {
	bufferPool.Put(p.lru[i].data)
	p.lru = slices.Delete(p.lru, i, i+1)
}
