package codec

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPoolWastesAtMostHalfABuffer(t *testing.T) {
	var p pool
	for range 2 { // the second round gets used buffers
		for _, length := range []int{0, 1, 256, 257, 33 << 10, 256<<10 + 100, 2 << 20, 2<<20 + 1} {
			b := p.Get(length)
			require.Len(t, *b, length)
			require.LessOrEqual(t, cap(*b), max(2*length, 256))
			p.Put(b)
		}
	}
}
