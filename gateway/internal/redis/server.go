package redis

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/pubsub"
	"github.com/kringdb/kring/gateway/internal/redis/sweep"
	"github.com/kringdb/kring/gateway/internal/redis/waiters"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

const (
	// commandTimeout is longer than a failover. It is shorter than the 3 s after which go-redis sends a command again.
	commandTimeout = 2800 * time.Millisecond
	// clientTimeout is how long a client may pause within a command, or neither read its answers nor send commands.
	// Commands wait as long for their turn.
	clientTimeout = 30 * time.Second
	// maxCommandBytes bounds a command and a queued MULTI. maxAnswerBytes bounds an answer.
	maxCommandBytes   = 64 << 20
	maxAnswerBytes    = 64 << 20
	maxPageCacheBytes = 256 << 20
)

// Config has the settings of the door.
type Config struct {
	AllowFlush bool // FLUSHALL, and FLUSHDB in database 0, which also has the keys of REST applications
	KeyOrder   bool // a pipeline keeps only the order of each key

	// Tests change these; 0: the constants.
	commandTimeout, clientTimeout, sweepEvery time.Duration
	pageBytes                                 int
	tickEvery                                 time.Duration
}

// Server serves Redis's protocol. It is a core.Door.
type Server struct {
	*core.Core
	config         Config
	metrics        *metrics
	stats          *stats
	turns          turns
	scripts        *scriptCache
	readersScripts *ledger
	census         census
	cursors        *cursors
	broker         *pubsub.Broker
	waiters        *waiters.Set[blocked]
	pages          pageCache
	sweeper        *sweep.Sweeper
	hot            recent[string]           // keys whose attempts have conflicted
	failedSets     recent[uint32]           // buckets of the keys whose conditional SETs have failed
	silent         recent[ring.PartitionID] // partitions whose reads have timed out

	ctx        context.Context // ends when Shutdown stops waiting
	cancel     context.CancelFunc
	stopping   atomic.Bool
	stopped    chan struct{} // closed with stopping
	sweeping   sync.Once
	background sync.WaitGroup // goroutines that end with ctx
	peakMemory atomic.Uint64  // that INFO has seen
	lastID     atomic.Int64
	seated     atomic.Int64   // connections that have a slot
	running    sync.WaitGroup // connections

	mu        sync.Mutex
	listeners []net.Listener
	conns     map[*conn]struct{}
}

// New returns a door. It starts nothing.
func New(c *core.Core, config Config) *Server {
	config.commandTimeout, config.clientTimeout = cmp.Or(config.commandTimeout, commandTimeout), cmp.Or(config.clientTimeout, clientTimeout)
	config.sweepEvery = cmp.Or(config.sweepEvery, sweep.Every)
	config.pageBytes = cmp.Or(config.pageBytes, knob.Value("redis.page-bytes", tree.PageBytes))
	s := &Server{
		Core: c, config: config, turns: turns{queues: map[string][]*round{}, timeout: config.commandTimeout}, stopped: make(chan struct{}),
		pages: pageCache{maxBytes: min(int(c.Limits.MaxAnswerBytes)/2, maxPageCacheBytes), byKey: map[string]*list.Element{}},
		hot:   recent[string]{lifetime: time.Second}, silent: recent[ring.PartitionID]{lifetime: 2 * config.commandTimeout},
		failedSets: recent[uint32]{lifetime: failedConditionLifetime},
		scripts:    newScriptCache(), readersScripts: newLedger(maxReaderScriptBytes, scriptTTL), conns: map[*conn]struct{}{},
	}
	base := admission.WithReadAhead(context.Background(), c.ReadAhead.Budget.Budget)
	s.ctx, s.cancel = context.WithCancel(admission.WithAdmitted(base))
	s.cursors, s.census.server, s.metrics, s.stats = newCursors(s), s, newMetrics(s), newStats()
	s.broker = pubsub.New(s.ctx, pubsub.Config{
		Cluster: c.Client, Gateway: c.ID, Log: c.Log, Timeout: config.commandTimeout, MaxValueBytes: int(c.Limits.MaxValueBytes),
		Dropped: s.metrics.dropped.Inc,
	})
	s.waiters = waiters.New[blocked](s.ctx, c.Client, s.serveWaiters, c.Log)
	s.sweeper = sweep.New(c.Client, s.metrics.swept.Add)
	return s
}

// Serve accepts connections until Shutdown.
func (s *Server) Serve(l net.Listener) error {
	defer l.Close()
	s.mu.Lock()
	s.listeners = append(s.listeners, l)
	if !s.stopping.Load() {
		s.sweeping.Do(func() {
			s.background.Go(func() { s.sweeper.Run(s.ctx, s.config.sweepEvery, s.Log) })
			s.background.Go(func() { s.pages.age(s.ctx, cmp.Or(s.config.tickEvery, tickEvery)) })
		})
	}
	s.mu.Unlock()
	for !s.stopping.Load() {
		socket, err := l.Accept()
		switch {
		case err == nil:
			s.start(socket)
		case s.stopping.Load():
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("accept Redis connections: %w", err)
		default: // such as too many open files
			s.Log.Warn("cannot accept a Redis connection", "error", err)
			select {
			case <-time.After(time.Second):
			case <-s.Ending():
			}
		}
	}
	return nil
}

func (s *Server) start(socket net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping.Load() {
		socket.Close()
		return
	}
	c := newConn(s, socket)
	s.conns[c] = struct{}{}
	s.running.Go(func() {
		c.serve()
		s.mu.Lock()
		delete(s.conns, c)
		s.mu.Unlock()
		s.releaseSlot(c.slot)
	})
}

// Shutdown lets each connection answer the commands that it has started, and then closes it.
func (s *Server) Shutdown(ctx context.Context) error {
	s.mu.Lock()
	if !s.stopping.Swap(true) {
		close(s.stopped)
	}
	for _, l := range s.listeners {
		l.Close()
	}
	for c := range s.conns {
		c.interrupt()
	}
	s.mu.Unlock()
	stop := context.AfterFunc(ctx, func() {
		s.cancel()
		s.mu.Lock()
		defer s.mu.Unlock()
		for c := range s.conns {
			c.out.Abort()
		}
	})
	s.running.Wait()
	s.broker.Close()
	s.cancel()
	s.waiters.Close() // first, because its attempts can start goroutines of background
	s.background.Wait()
	if !stop() {
		return ctx.Err()
	}
	return nil
}

// maxCommand and maxAnswer are lower at a gateway with little memory.
func (s *Server) maxCommand() int { return min(maxCommandBytes, int(s.Bodies.Limit())) }
func (s *Server) maxAnswer() int  { return min(maxAnswerBytes, int(s.Limits.MaxAnswerBytes)) }

// level returns the cluster level, or 0 while it is unknown.
func (s *Server) level() uint32 {
	level, _ := s.Client.Level()
	return level
}

// maxKeys returns the most keys of a transaction. The door serves no command below ring.AnyKeysLevel.
func (s *Server) maxKeys() int { return client.MaxAtomicOpsAt(max(s.level(), ring.AnyKeysLevel)) }

func (s *Server) tooManyKeys() error { return tooManyKeys(s.maxKeys()) }

func tooManyKeys(limit int) error {
	return &limitError{message: fmt.Sprintf("a command, MULTI or script may use at most %d keys: split it", limit), ofAttempt: true}
}

func (s *Server) answerTooLarge() error {
	return limitf("the answer would have more than %d MiB: ask for less", s.maxAnswer()>>20)
}

// maxConnections leaves slots for REST and for probes, because Redis's clients keep idle connections. One host gets fewer.
func (s *Server) maxConnections() int { return s.Limits.MaxConnections - s.Limits.MaxConnections/16 }

func (s *Server) connections() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}

// command returns the context of one command.
func (s *Server) command() (context.Context, context.CancelFunc) {
	return context.WithTimeout(s.ctx, s.config.commandTimeout)
}
