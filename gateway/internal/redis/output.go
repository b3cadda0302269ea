package redis

import (
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
)

// output writes to a client without blocking its connection. Many clients send a whole pipeline before they read the
// first answer. If the connection stopped reading during a write, both sides would wait for each other.
type output struct {
	socket   net.Conn
	raw      syscall.RawConn // nil with TLS
	budget   *core.Budget
	patience time.Duration // see write
	sent     *atomic.Int64 // bytes of all outputs

	mu      sync.Mutex
	changed sync.Cond
	queue   []*chunk
	bytes   int  // in the queue, or being written
	writing bool // drain runs
	failed  bool
}

// chunk is output that waits for one or more clients. The budget counts it once, until the last has got it.
type chunk struct {
	data  []byte
	users atomic.Int32
}

// chunkBytes is the memory of a chunk's place in a queue.
const chunkBytes = 16

func newOutput(s *Server, socket net.Conn) *output {
	o := &output{socket: socket, budget: s.Answers, patience: s.config.clientTimeout, sent: &s.stats.sent}
	o.changed.L = &o.mu
	if tcp, ok := socket.(*net.TCPConn); ok {
		if raw, err := tcp.SyscallConn(); err == nil { // without it, drain writes everything
			o.raw = raw
		}
	}
	return o
}

// send writes what the socket takes at once, and queues the rest. It reports whether it keeps data.
func (o *output) send(data []byte) (kept bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.raw != nil && !o.writing && !o.failed {
		written := 0
		err := o.raw.Write(func(fd uintptr) bool {
			if n, err := syscall.Write(int(fd), data); err == nil { // after an error, drain tries again and reports it
				written = n
			}
			return true
		})
		o.sent.Add(int64(written))
		if err == nil && written == len(data) {
			return false
		}
		data = data[written:]
	}
	o.enqueue(&chunk{data: data})
	return true
}

// push queues a message, which other clients may get too. It reports whether the client keeps up.
func (o *output) push(message *chunk) bool {
	const maxBytes, maxBytesInShortage = 32 << 20, 1 << 20
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.bytes > maxBytes || o.bytes > maxBytesInShortage && o.budget.Used() > o.budget.Limit()/2 {
		return false
	}
	o.enqueue(message)
	return true
}

func (o *output) enqueue(c *chunk) {
	if o.failed {
		return
	}
	counted := chunkBytes
	if c.users.Add(1) == 1 {
		counted += cap(c.data)
	}
	o.budget.Force(int64(counted))
	o.queue, o.bytes = append(o.queue, c), o.bytes+len(c.data)
	if !o.writing {
		o.writing = true
		go o.drain()
	}
}

func (o *output) drain() {
	const joinBytes = 64 << 10
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(o.queue) > 0 {
		// Small chunks go out in one write.
		data, n := o.queue[0].data, 1
		for ; n < len(o.queue) && len(data)+len(o.queue[n].data) <= joinBytes; n++ {
			if n == 1 {
				data = data[:len(data):len(data)] // others share it, so append must copy
			}
			data = append(data, o.queue[n].data...)
		}
		if !o.failed {
			o.mu.Unlock()
			err := o.write(data)
			o.mu.Lock()
			if err != nil {
				o.fail()
			}
		}
		for _, c := range o.queue[:n] {
			counted := chunkBytes
			if c.users.Add(-1) == 0 {
				counted += cap(c.data)
			}
			o.budget.Release(int64(counted))
			o.bytes -= len(c.data)
		}
		clear(o.queue[:n])
		o.queue = o.queue[n:]
		o.changed.Broadcast()
	}
	o.queue, o.writing = nil, false
}

// extend gives a waiting write more time, because the client has sent something. It may read only after its last command.
func (o *output) extend() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.writing && o.socket.SetWriteDeadline(time.Now().Add(o.patience)) != nil {
		o.fail()
	}
}

// write fails if the client reads less than a piece within the patience, and sends nothing either.
func (o *output) write(data []byte) error {
	const pieceBytes = 256 << 10
	for len(data) > 0 {
		if err := o.socket.SetWriteDeadline(time.Now().Add(o.patience)); err != nil {
			return err
		}
		n, err := o.socket.Write(data[:min(len(data), pieceBytes)])
		o.sent.Add(int64(n))
		if err != nil {
			return err
		}
		data = data[n:]
	}
	return o.socket.SetWriteDeadline(time.Time{})
}

// awaitRoom waits while the client has too many unread answers. It reports whether the socket still works. Clients that
// read slowly may use half of the budget, so that the other half remains for commands in progress.
func (o *output) awaitRoom() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for !o.failed && o.bytes > 0 && (o.bytes > maxAnswerBytes || o.budget.Used() > o.budget.Limit()/2) {
		o.changed.Wait()
	}
	return !o.failed
}

// finish waits until the queue is empty. It reports whether everything was written.
func (o *output) finish() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.writing {
		o.changed.Wait()
	}
	return !o.failed
}

// abort drops the queue and disconnects the client.
func (o *output) abort() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.fail()
}

func (o *output) fail() {
	if !o.failed {
		o.failed = true
		go o.socket.Close() // closing TLS writes to the socket, which can wait for some seconds
		o.changed.Broadcast()
	}
}
