package codec

import (
	"bytes"
	"math/bits"
	"sync"

	"google.golang.org/grpc/mem"
)

// Buffers have a power of two as their capacity, between these exponents. Larger ones are not pooled.
const (
	minPooledBits = 8
	maxPooledBits = 21
)

// pool holds the buffers of frames. gRPC's own pool has no size between 32 KiB and 1 MiB, and clears the whole buffer
// for each frame. This one clears nothing, because encoders and readers overwrite every byte that they use.
type pool struct {
	sizes [maxPooledBits + 1]sync.Pool // indexed by exponent
}

var buffers = new(pool)

// Get implements mem.BufferPool.
func (p *pool) Get(length int) *[]byte {
	exponent := max(bits.Len(uint(max(length, 1)-1)), minPooledBits)
	if exponent > maxPooledBits {
		b := make([]byte, length)
		return &b
	}
	if b, ok := p.sizes[exponent].Get().(*[]byte); ok {
		*b = (*b)[:length]
		return b
	}
	b := make([]byte, length, 1<<exponent)
	return &b
}

// Put implements mem.BufferPool.
func (p *pool) Put(b *[]byte) {
	if exponent := bits.Len(uint(cap(*b))) - 1; exponent >= minPooledBits && cap(*b) <= 1<<maxPooledBits {
		p.sizes[exponent].Put(b)
	}
}

// concatBuffers copies a frame into new memory. Unlike data.Materialize, it does not clear that memory first.
func concatBuffers(data mem.BufferSlice) []byte {
	var few [32][]byte
	pieces := few[:0]
	for _, b := range data {
		pieces = append(pieces, b.ReadOnlyData())
	}
	return bytes.Join(pieces, nil)
}
