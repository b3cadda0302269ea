package member

import (
	"cmp"
	"log/slog"

	"github.com/kringdb/kring/gateway"
	"github.com/kringdb/kring/node"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/ring/client"
)

// The sizes of buffers, caches and data in transfer depend on the memory that the process may use
// (CommonConfig.MemoryBytes). The defaults are for 2 GiB and more. With less memory, each size keeps its share of it.
// One counted byte takes two or three bytes of memory, because values are copied into frames and the garbage collector
// lags behind.

// memoryFraction returns memory/part, but not less than least and not more than most. It returns most if the memory is unknown.
func memoryFraction(memory, part, least, most int64) int64 {
	if memory <= 0 {
		return most
	}
	return min(max(memory/part, least), most)
}

// requestMemoryDivisor divides a gateway's memory into the size of its largest body or answer. Bodies and answers each get
// twice that size, and reading ahead half of it. The rest is for connections, copies in frames, and garbage.
const requestMemoryDivisor = 10

// maxRequestBytes returns the size of the largest value in base64, with its key and attributes.
func maxRequestBytes(c *gateway.Config) int64 { return c.MaxValueBytes/3*4 + 64<<10 }

// warnOfLittleMemory logs a warning if the largest value needs larger budgets than the memory allows.
func warnOfLittleMemory(c *gateway.Config, memory int64) {
	if needed := requestMemoryDivisor * maxRequestBytes(c); 0 < memory && memory < needed {
		cmp.Or(c.Logger, slog.Default()).Warn(
			"the gateway can run out of memory with values of this size: give it more memory, or lower --max-value-bytes",
			"max_value_bytes", c.MaxValueBytes, "needs_mib", (needed/9*10)>>20+1) // a process uses nine tenths
	}
}

// sizeGateway limits the memory that clients can make a gateway use.
func sizeGateway(c *gateway.Config, memory int64) {
	// Memory for one connection: its buffers, a request in progress, and a share for everything else.
	const connection = 128 << 10
	const watcher = 22 << 10
	c.MaxBodyBytes = max(memoryFraction(memory, requestMemoryDivisor, 4<<20, c.MaxBodyBytes), maxRequestBytes(c))
	c.MaxAnswerBytes = max(memoryFraction(memory, requestMemoryDivisor, 4<<20, c.MaxAnswerBytes), maxRequestBytes(c))
	c.MaxConnections = int(memoryFraction(memory, connection, 256, int64(c.MaxConnections)))
	c.MaxWaitingConnections = int(memoryFraction(memory, connection/2, 512, int64(c.MaxWaitingConnections)))
	c.MaxWatchers = int(memoryFraction(memory, watcher, 256, int64(c.MaxWatchers)))
	c.MaxWatchBytes = memoryFraction(memory, 8, 4<<20, c.MaxWatchBytes)
	c.MaxWatchStateBytes = memoryFraction(memory, 1, 8<<20, c.MaxWatchStateBytes)
	c.MaxInFlight = int(memoryFraction(memory, connection, 256, int64(c.MaxInFlight)))
}

// limitSockets keeps the connections and watchers of a gateway below the process's limit of open files; 0: unknown. It
// leaves files for the connections to other members, and for the store of a node in the same process.
func limitSockets(c *gateway.Config, files int) {
	if files == 0 {
		return
	}
	const maxReserved = 4096
	sockets := files - min(files/2, maxReserved)
	c.MaxConnections = max(min(c.MaxConnections, sockets/2), 1)
	c.MaxWaitingConnections = max(min(c.MaxWaitingConnections, (sockets-c.MaxConnections)/3), 1)
	c.MaxWatchers = max(min(c.MaxWatchers, sockets-c.MaxConnections-c.MaxWaitingConnections), 1)
}

// OffHeapBytes returns the memory in bytes that the kernel charges a gateway for the sockets of its watchers, with the data
// that waits in them.
func (c *GatewayConfig) OffHeapBytes() int64 {
	const socket = 5 << 10
	limits := gateway.DefaultConfig()
	sizeGateway(&limits, c.MemoryBytes)
	return int64(limits.MaxWatchers)*socket + limits.MaxWatchBytes/4
}

// sizeClient keeps the limits of a gateway's client above what the gateway admits. The client refuses at once, and cannot
// tell a flood from a modest client. One large body, small ones and the values of scripts come on top of
// MaxBodyBytes.
func sizeClient(c *client.Config, g *gateway.Config) {
	c.MaxInFlight, c.MaxInFlightBytes = 2*g.MaxInFlight, int(2*g.MaxBodyBytes+2*g.MaxAnswerBytes)
}

// sizeNode limits the memory that clients can make a node use. A single request always fits, whatever its size.
func sizeNode(c *node.Config, memory int64) {
	c.MaxInFlightBytes = int(memoryFraction(memory, 16, 4<<20, int64(c.MaxInFlightBytes)))
	c.MaxStreamInFlightBytes = min(c.MaxStreamInFlightBytes, c.MaxInFlightBytes)
}

// OffHeapBytes returns the most memory in bytes that a node uses outside Go's heap: the block cache, four write buffers,
// and the needs of compression, the C library's allocator and sockets.
func (c *NodeConfig) OffHeapBytes() int64 {
	const others = 48 << 20
	var o store.Options
	_, o.CacheBytes = cacheSizes(c.CacheBytes, c.MemoryBytes)
	sizeStore(&o, c.MemoryBytes)
	return o.CacheBytes + 4*o.MemTableBytes + others
}

// sizeStore limits the data that waits in memory to be written to tables. At times, four write buffers exist.
func sizeStore(o *store.Options, memory int64) {
	o.FlushBytes = memoryFraction(memory, 32, 4<<20, store.DefaultFlushBytes)
	o.HistoryBytes = memoryFraction(memory, 2, 64<<20, 1<<30) // with small values, its index takes a tenth of that in memory
	o.MemTableBytes = memoryFraction(memory, 64, 4<<20, store.DefaultMemTableBytes)
}
