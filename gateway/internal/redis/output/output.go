// Package output sends answers and messages to a Redis client, within the gateway's budget of memory.
package output

import (
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/admission"
)

// Queue writes to a client without blocking its connection. Many clients send a whole pipeline before they read the
// first answer. If the connection stopped reading during a write, both sides would wait for each other. A Queue is safe for
// concurrent use.
type Queue struct {
	socket       net.Conn
	raw          syscall.RawConn // nil with TLS
	budget       *core.Budget
	writeTimeout time.Duration // see write
	bytesSent    *atomic.Int64 // bytes of all queues

	mu          sync.Mutex
	changed     sync.Cond
	owner       admission.Caller // the client of the last answer
	chunks      []*Chunk
	queuedBytes int  // includes the bytes that are being written
	writing     bool // drain runs
	failed      bool
}

// Chunk is output that waits for one or more clients. The budget counts it once, until the last has got it.
type Chunk struct {
	data  []byte
	refs  atomic.Int32
	owner admission.Caller // the client in whose share it counts; zero: it is a message
}

// NewChunk returns a Chunk that owns data.
func NewChunk(data []byte) *Chunk { return &Chunk{data: data} }

const (
	// chunkOverheadBytes is the memory of a chunk's place in a queue.
	chunkOverheadBytes = 16
	// maxUnreadBytes is the size of the largest answer. Above it, AwaitRoom waits.
	maxUnreadBytes = 64 << 20
)

// New returns the Queue of a socket. The Queue fails if the client makes no progress within the write timeout. It adds
// the bytes that it writes to sent.
func New(socket net.Conn, budget *core.Budget, writeTimeout time.Duration, sent *atomic.Int64) *Queue {
	q := &Queue{socket: socket, budget: budget, writeTimeout: writeTimeout, bytesSent: sent}
	q.changed.L = &q.mu
	if tcp, ok := socket.(*net.TCPConn); ok {
		if raw, err := tcp.SyscallConn(); err == nil { // without it, drain writes everything
			q.raw = raw
		}
	}
	return q
}

// Send writes what the socket takes at once, and queues the rest. It reports whether it keeps data.
func (q *Queue) Send(data []byte) (kept bool) { return q.SendFor(admission.Caller{}, data) }

// SendFor is Send for answers, which count in the share of their client.
func (q *Queue) SendFor(owner admission.Caller, data []byte) (kept bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.raw != nil && !q.writing && !q.failed {
		written := 0
		err := q.raw.Write(func(fd uintptr) bool {
			if n, err := syscall.Write(int(fd), data); err == nil { // after an error, drain tries again and reports it
				written = n
			}
			return true
		})
		q.bytesSent.Add(int64(written))
		if err == nil && written == len(data) {
			return false
		}
		data = data[written:]
	}
	q.owner = owner
	q.enqueue(&Chunk{data: data, owner: owner})
	return true
}

// Push queues a message, which other clients may get too. It reports whether the client keeps up.
func (q *Queue) Push(message *Chunk) bool {
	const maxBytes, maxBytesInShortage = 32 << 20, 1 << 20
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.queuedBytes > maxBytes || q.queuedBytes > maxBytesInShortage && q.budget.Used() > q.budget.Limit()/2 {
		return false
	}
	q.enqueue(message)
	return true
}

func (q *Queue) enqueue(c *Chunk) {
	if q.failed {
		return
	}
	counted := chunkOverheadBytes
	if c.refs.Add(1) == 1 {
		counted += cap(c.data)
	}
	q.chargeBudget(c, counted)
	q.chunks, q.queuedBytes = append(q.chunks, c), q.queuedBytes+len(c.data)
	if !q.writing {
		q.writing = true
		go q.drain()
	}
}

func (q *Queue) chargeBudget(c *Chunk, bytes int) {
	if c.owner.Client == "" {
		q.budget.Add(int64(bytes)) // takes no lock, which thousands of subscribers would share
	} else {
		q.budget.Charge(c.owner, bytes)
	}
}

func (q *Queue) drain() {
	const joinBytes = 64 << 10
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.chunks) > 0 {
		// Small chunks go out in one write.
		data, n := q.chunks[0].data, 1
		for ; n < len(q.chunks) && len(data)+len(q.chunks[n].data) <= joinBytes; n++ {
			if n == 1 {
				data = data[:len(data):len(data)] // others share it, so append must copy
			}
			data = append(data, q.chunks[n].data...)
		}
		if !q.failed {
			q.mu.Unlock()
			err := q.write(data)
			q.mu.Lock()
			if err != nil {
				q.fail()
			}
		}
		for _, c := range q.chunks[:n] {
			counted := chunkOverheadBytes
			if c.refs.Add(-1) == 0 {
				counted += cap(c.data)
			}
			q.chargeBudget(c, -counted)
			q.queuedBytes -= len(c.data)
		}
		clear(q.chunks[:n])
		q.chunks = q.chunks[n:]
		q.changed.Broadcast()
	}
	q.chunks, q.writing = nil, false
}

// ExtendDeadline gives a waiting write more time, because the client has sent something. It may read only after its last command.
func (q *Queue) ExtendDeadline() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.writing && q.socket.SetWriteDeadline(time.Now().Add(q.writeTimeout)) != nil {
		q.fail()
	}
}

// write fails if the client reads less than a piece within writeTimeout, and sends nothing either.
func (q *Queue) write(data []byte) error {
	const pieceBytes = 256 << 10
	for len(data) > 0 {
		if err := q.socket.SetWriteDeadline(time.Now().Add(q.writeTimeout)); err != nil {
			return err
		}
		n, err := q.socket.Write(data[:min(len(data), pieceBytes)])
		q.bytesSent.Add(int64(n))
		if err != nil {
			return err
		}
		data = data[n:]
	}
	return q.socket.SetWriteDeadline(time.Time{})
}

// AwaitRoom waits while the client has too many unread answers. It reports whether the socket still works. They may
// take a quarter of the budget, so that the connection's next command never waits for their memory.
func (q *Queue) AwaitRoom() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	most := min(maxUnreadBytes, int(q.budget.Limit()/4))
	for !q.failed && q.queuedBytes > 0 && (q.queuedBytes > most || q.budget.Available(q.owner) == 0) {
		q.changed.Wait()
	}
	return !q.failed
}

// AwaitDrained waits until the queue is empty. It reports whether everything was written.
func (q *Queue) AwaitDrained() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.writing {
		q.changed.Wait()
	}
	return !q.failed
}

// Abort drops the queue and disconnects the client.
func (q *Queue) Abort() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.fail()
}

func (q *Queue) fail() {
	if !q.failed {
		q.failed = true
		go q.socket.Close() // closing TLS writes to the socket, which can wait for some seconds
		q.changed.Broadcast()
	}
}
