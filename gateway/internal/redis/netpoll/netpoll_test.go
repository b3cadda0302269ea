package netpoll

import (
	"os"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

// With runtime.Gosched, a reader waits for thousands of calls.
func TestAReaderRunsWithinAFewCalls(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	from, to, err := os.Pipe()
	require.NoError(t, err)
	defer from.Close()
	defer to.Close()
	var read atomic.Int64
	go func() {
		for _, err := from.Read([]byte{0}); err == nil; _, err = from.Read([]byte{0}) {
			read.Add(1)
		}
	}()
	const rounds = 50
	prompt := 0
	for i := range int64(rounds) {
		_, err := to.Write([]byte{0})
		require.NoError(t, err)
		calls := 0
		for ; read.Load() == i; calls++ {
			Yield()
		}
		if calls <= 3 {
			prompt++
		}
	}
	require.Greater(t, prompt, rounds/2, "the kernel may suspend the reader's thread in some rounds")
}
