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

// Config has the settings of the frontend.
type Config struct {
	AllowFlush bool // FLUSHALL, and FLUSHDB in database 0, which also has the keys of REST applications
	KeyOrder   bool // a pipeline keeps only the order of each key

	// Tests change these; 0: the constants.
	commandTimeout, clientTimeout, sweepInterval time.Duration
	pageBytes                                    int
	cacheTickInterval                            time.Duration
}

// Server serves Redis's protocol. It is a core.Frontend.
type Server struct {
	*core.Core
	config                 Config
	metrics                *metrics
	stats                  *stats
	scheduler              keyScheduler
	scripts                *scriptCache
	scriptQuotas           *tokenQuotas
	keyspaceStats          keyspaceStats
	cursors                *cursorStore
	broker                 *pubsub.Broker
	waiters                *waiters.Set[blockedCommand]
	pageCache              pageCache
	sweeper                *sweep.Sweeper
	hotKeys                expiringSet[string]           // keys whose attempts have conflicted
	failedSets             expiringSet[uint32]           // buckets of the keys whose conditional SETs have failed
	unresponsivePartitions expiringSet[ring.PartitionID] // partitions whose reads have timed out

	ctx                 context.Context // ends when Shutdown stops waiting
	cancel              context.CancelFunc
	stopping            atomic.Bool
	stopped             chan struct{} // closed with stopping
	startBackgroundOnce sync.Once
	backgroundGroup     sync.WaitGroup // goroutines that end with ctx
	peakMemory          atomic.Uint64  // the highest value that INFO has seen
	lastConnID          atomic.Int64
	admittedConns       atomic.Int64 // connections that have a slot
	connGroup           sync.WaitGroup

	mu        sync.Mutex
	listeners []net.Listener
	conns     map[*conn]struct{}
}

// New returns a frontend. It starts nothing.
func New(c *core.Core, config Config) *Server {
	config.commandTimeout, config.clientTimeout = cmp.Or(config.commandTimeout, commandTimeout), cmp.Or(config.clientTimeout, clientTimeout)
	config.sweepInterval = cmp.Or(config.sweepInterval, sweep.DefaultInterval)
	config.pageBytes = cmp.Or(config.pageBytes, knob.Value("redis.page-bytes", tree.PageBytes))
	s := &Server{
		Core: c, config: config, scheduler: keyScheduler{roundsByKey: map[string][]*round{}, jobTimeout: config.commandTimeout}, stopped: make(chan struct{}),
		pageCache: pageCache{maxBytes: min(int(c.Limits.MaxAnswerBytes)/2, maxPageCacheBytes), byKey: map[string]*list.Element{}},
		hotKeys:   expiringSet[string]{lifetime: time.Second}, unresponsivePartitions: expiringSet[ring.PartitionID]{lifetime: 2 * config.commandTimeout},
		failedSets: expiringSet[uint32]{lifetime: failedConditionLifetime},
		scripts:    newScriptCache(), scriptQuotas: newTokenQuotas(maxReadOnlyTokenScriptBytes, scriptTTL), conns: map[*conn]struct{}{},
	}
	base := admission.WithReadAhead(context.Background(), c.ReadAheadMemory.Budget.Budget)
	s.ctx, s.cancel = context.WithCancel(admission.WithAdmitted(base))
	s.cursors, s.keyspaceStats.server, s.metrics, s.stats = newCursorStore(s), s, newMetrics(s), newStats()
	s.broker = pubsub.New(s.ctx, pubsub.Config{
		Cluster: c.Client, GatewayID: c.ID, Log: c.Log, Timeout: config.commandTimeout, MaxValueBytes: int(c.Limits.MaxValueBytes),
		OnDisconnect: s.metrics.droppedSubscribers.Inc, WatchMemory: c.WatchMemory,
	})
	s.waiters = waiters.New[blockedCommand](s.ctx, c.Client, c.WatchMemory, s.serveWaiters, c.Log)
	s.sweeper = sweep.New(c.Client, s.metrics.sweptPages.Add)
	return s
}

// Serve accepts connections until Shutdown.
func (s *Server) Serve(l net.Listener) error {
	defer l.Close()
	s.mu.Lock()
	s.listeners = append(s.listeners, l)
	if !s.stopping.Load() {
		s.startBackgroundOnce.Do(func() {
			s.backgroundGroup.Go(func() {
				if s.Client.AwaitOpen(s.ctx) {
					s.sweeper.Run(s.ctx, s.config.sweepInterval, s.Log)
				}
			})
			s.backgroundGroup.Go(func() { s.pageCache.runExpiry(s.ctx, cmp.Or(s.config.cacheTickInterval, pageCacheTickInterval)) })
		})
	}
	s.mu.Unlock()
	for !s.stopping.Load() {
		socket, err := l.Accept()
		switch {
		case err == nil:
			s.startConn(socket)
		case s.stopping.Load():
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("accept Redis connections: %w", err)
		default: // such as too many open files
			s.Log.Warn("cannot accept a Redis connection", "error", err)
			select {
			case <-time.After(time.Second):
			case <-s.ShuttingDown():
			}
		}
	}
	return nil
}

func (s *Server) startConn(socket net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping.Load() {
		socket.Close()
		return
	}
	c := newConn(s, socket)
	s.conns[c] = struct{}{}
	s.connGroup.Go(func() {
		c.serve()
		s.mu.Lock()
		delete(s.conns, c)
		s.mu.Unlock()
		s.releaseConnSlot(c.connSlot)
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
		c.interruptRead()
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
	s.connGroup.Wait()
	s.broker.Close()
	s.cancel()
	s.waiters.Close() // first, because its attempts can start goroutines of backgroundGroup
	s.backgroundGroup.Wait()
	if !stop() {
		return ctx.Err()
	}
	return nil
}

// commandByteLimit and answerByteLimit are lower at a gateway with little memory.
func (s *Server) commandByteLimit() int { return min(maxCommandBytes, int(s.BodyMemory.Limit())) }
func (s *Server) answerByteLimit() int  { return min(maxAnswerBytes, int(s.Limits.MaxAnswerBytes)) }

func tooManyKeys(limit int) error {
	return &limitError{message: fmt.Sprintf("a command, MULTI or script may use at most %d keys: split it", limit), wholeAttempt: true}
}

func (s *Server) answerTooLarge() error {
	return limitErrorf("the answer would have more than %d MiB: ask for less", s.answerByteLimit()>>20)
}

// maxConnections leaves slots for REST and for probes, because Redis's clients keep idle connections. One host gets fewer.
func (s *Server) maxConnections() int { return s.Limits.MaxConnections - s.Limits.MaxConnections/16 }

func (s *Server) connCount() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}

// commandContext returns the context of one command.
func (s *Server) commandContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(s.ctx, s.config.commandTimeout)
}
