package web

import (
	"bytes"
	"sync"

	"github.com/golang/snappy"

	"github.com/kringdb/kring/gateway/internal/core"
)

// blockOverheadBytes is what a block costs besides its bytes.
const blockOverheadBytes = 64

// spool is a queue of compressed blocks, whose memory it charges to a request. The lines and the answers of a batch
// repeat much of their text. A spool is safe for concurrent use.
type spool struct {
	memory *core.MemoryCharge

	mu     sync.Mutex
	blocks [][]byte
	bytes  int
}

// compress returns text as a block for a spool.
func compress(text []byte) []byte { return bytes.Clone(snappy.Encode(nil, text)) }

// push appends blocks. reserve must add their size to the spool's memory, or return an error. The blocks exist already,
// so push keeps and charges them even then.
func (s *spool) push(reserve func(bytes int) error, blocks ...[]byte) error {
	size := 0
	for _, block := range blocks {
		size += len(block) + blockOverheadBytes
	}
	err := reserve(size)
	if err != nil {
		s.memory.Add(size)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.blocks = append(s.blocks, blocks...)
	s.bytes += size
	return err
}

// pop removes the first block, and returns its text. It returns nil if there is none.
func (s *spool) pop() ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.blocks) == 0 {
		return nil, nil
	}
	block := s.blocks[0]
	s.blocks[0] = nil
	s.blocks = s.blocks[1:]
	s.bytes -= len(block) + blockOverheadBytes
	s.memory.Add(-len(block) - blockOverheadBytes)
	return snappy.Decode([]byte{}, block)
}

// size returns the bytes that the spool has charged.
func (s *spool) size() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bytes
}
