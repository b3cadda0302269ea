package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
)

// BenchmarkAnyKeys compares transactions over two random keys with a put and with a transaction of one tag. It has 64 callers.
func BenchmarkAnyKeys(b *testing.B) {
	settings := anyKeys
	settings.Partitions = 1024
	c := newCluster(b, 3, settings)
	c.healthy()
	cl := c.client()
	write := func(ctx context.Context, from, to []byte) error {
		_, err := cl.Atomic(ctx, puts("0", from, to))
		return err
	}
	transfer := func(ctx context.Context, from, to []byte) error { return transferOne(ctx, cl, from, to) }
	for _, test := range []struct {
		name, format string
		keys         int
		do           func(ctx context.Context, from, to []byte) error
	}{
		{"put", "key-%[2]d", 100_000, func(ctx context.Context, key, _ []byte) error {
			_, err := cl.Put(ctx, key, []byte("0"))
			return err
		}},
		{"one tag", "{%d}%d", 100_000, write},
		{"write", "key-%[2]d", 100_000, write},
		{"transfer", "key-%[2]d", 100_000, transfer},
		{"ten accounts", "key-%[2]d", 10, transfer},
	} {
		b.Run(test.name, func(b *testing.B) {
			var begun atomic.Int64
			var callers sync.WaitGroup
			for range 64 {
				callers.Go(func() {
					for begun.Add(1) <= int64(b.N) && !b.Failed() {
						from := rand.IntN(test.keys)
						to := (from + 1 + rand.IntN(test.keys-1)) % test.keys
						assert.NoError(b, test.do(b.Context(), fmt.Appendf(nil, test.format, from, from), fmt.Appendf(nil, test.format, from, to)))
					}
				})
			}
			callers.Wait()
		})
	}
}
