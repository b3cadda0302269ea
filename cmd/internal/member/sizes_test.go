package member

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway"
	"github.com/kringdb/kring/node"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/ring/client"
)

// TestSizesWithRoom checks that all sizes are the defaults if the memory is large or unknown.
func TestSizesWithRoom(t *testing.T) {
	for _, memory := range []int64{0, 4 << 30, 1 << 40} {
		g, n := gateway.DefaultConfig(), node.DefaultConfig()
		sizeGateway(&g, memory)
		require.Equal(t, gateway.DefaultConfig(), g)
		sizeNode(&n, memory)
		require.Equal(t, node.DefaultConfig(), n)
		var o store.Options
		sizeStore(&o, memory)
		require.EqualValues(t, store.DefaultFlushBytes, o.FlushBytes)
		require.EqualValues(t, store.DefaultMemTableBytes, o.MemTableBytes)
	}
}

// TestSizesInASmallContainer checks a container of 256 MiB. The counted bytes must stay below half of its memory,
// because each takes two or three bytes.
func TestSizesInASmallContainer(t *testing.T) {
	const memory = 256 << 20 / 10 * 9
	g := gateway.DefaultConfig()
	sizeGateway(&g, memory)
	c := client.Config{}
	sizeClient(&c, &g)
	require.Greater(t, int64(c.MaxInFlightBytes), g.MaxBodyBytes, "the client must not refuse what the gateway admits")
	require.Less(t, 2*g.MaxBodyBytes+g.MaxAnswerBytes*5/2, int64(memory/2))
	require.Less(t, g.MaxConnections, 4096)

	n := NodeConfig{CommonConfig: CommonConfig{MemoryBytes: memory}, CacheBytes: memory / 8}
	values, blocks := cacheSizes(n.CacheBytes, memory)
	config := node.DefaultConfig()
	sizeNode(&config, memory)
	var o store.Options
	sizeStore(&o, memory)
	require.Less(t, values+int64(config.MaxInFlightBytes)+o.FlushBytes, int64(memory/4), "on Go's heap")
	require.Less(t, n.OffHeapBytes(), int64(memory/2))
	require.Greater(t, n.OffHeapBytes(), blocks+4*o.MemTableBytes)

	// A value of the largest allowed size must still fit.
	g.MaxValueBytes = 16 << 20
	sizeGateway(&g, 1<<20)
	require.GreaterOrEqual(t, g.MaxBodyBytes, g.MaxValueBytes)
}

func TestSocketsStayBelowTheOpenFiles(t *testing.T) {
	for files, watchers := range map[int]int{0: 65536, 512: 86, 65536: 36864, 1 << 20: 65536} {
		g := gateway.DefaultConfig()
		limitSockets(&g, files)
		require.Equal(t, watchers, g.MaxWatchers, "%d files", files)
		require.True(t, files == 0 || g.MaxWatchers+g.MaxConnections+g.MaxWaitingConnections <= files-256, "%d files", files)
	}
}

func TestWarningNamesTheMemoryForLargeValues(t *testing.T) {
	for mib, warns := range map[int64]bool{0: false, 128: true, 237: true, 238: false, 256: false} {
		var log strings.Builder
		g := gateway.Config{MaxValueBytes: 16 << 20, Logger: slog.New(slog.NewTextHandler(&log, nil))}
		warnOfLittleMemory(&g, mib<<20/10*9)
		require.Equal(t, warns, strings.Contains(log.String(), "needs_mib=238"), "%d MiB: %s", mib, &log)
	}
}
