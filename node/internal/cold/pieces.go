package cold

import (
	"slices"
	"sync"
)

const (
	// PieceBytes is the size of sequential reads and writes. The volumes of clouds count up to so much as one operation.
	PieceBytes = 256 << 10
	mostPieces = 48
	// Direct I/O needs offsets, lengths and addresses that are multiples of alignment. Go aligns large arrays to it.
	alignment = 4 << 10
)

type buffer [PieceBytes]byte

var buffers = sync.Pool{New: func() any { return new(buffer) }}

// piece is a part of a table that a sequential reader is about to use.
type piece struct {
	file     *file
	from, to int64
	data     *buffer
	reached  int64 // the end of the last read
}

// pieces holds the newest pieces outside the page cache.
type pieces struct {
	mu  sync.Mutex
	all []piece // the last one is replaced first
}

// read fills b if a piece has all of it. Otherwise, continues reports whether the caller has just finished a piece.
// It allows a gap, because Pebble does not read the blocks that are in its cache.
func (p *pieces) read(f *file, b []byte, offset int64) (found, continues bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	end, finished := offset+int64(len(b)), -1
	for i, one := range p.all {
		switch {
		case one.file != f || offset < one.from:
		case end <= one.to:
			copy(b, one.data[offset-one.from:])
			one.reached = end
			copy(p.all[1:], p.all[:i])
			p.all[0] = one
			return true, false
		case offset < one.reached+windowBytes:
			finished = i
		}
	}
	if finished >= 0 {
		p.remove(finished)
	}
	return false, finished >= 0
}

func (p *pieces) add(one piece) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.all) == mostPieces {
		p.remove(mostPieces - 1)
	}
	p.all = slices.Insert(p.all, 0, one)
}

// drop frees the pieces of a file; nil: of all files.
func (p *pieces) drop(f *file) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := len(p.all) - 1; i >= 0; i-- {
		if f == nil || p.all[i].file == f {
			p.remove(i)
		}
	}
}

func (p *pieces) remove(i int) {
	buffers.Put(p.all[i].data)
	p.all = slices.Delete(p.all, i, i+1)
}
