package experiment

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/proto/kverr"
)

const (
	watchers       = 100
	watchPrefix    = "watched/"
	watchesReady   = 2 * time.Minute  // until all watchers have begun
	deliveryWithin = 10 * time.Second // after its acknowledgement, or the write has failed

	// delayGarbage is GOGC while a step measures the delay. All watchers share this process, so each of its collections would delay
	// them all. With the default, those collections were the p99: 30 ms, and 17 ms without them.
	delayGarbage = 1000
)

// WatchClient is a client with connections of its own.
type WatchClient interface {
	// Watch reports each write below prefix until ctx ends. It calls ready as soon as no later write can be missed.
	Watch(ctx context.Context, prefix string, ready func(), written func(key, value []byte)) error
	Close() error
}

// measureWatching writes keys that all watchers watch. A write ends when it is acknowledged and the last watcher has it.
// So its latency is the delay of that watcher, and writers cannot run ahead of the watchers. The throughput and the CPU
// time in the result count events: one for each write and watcher.
func (r *Running) measureWatching(ctx context.Context, d *Data, s Step) (result *bench.Result, err error) {
	if r.Connect == nil {
		return nil, errors.New("the system has no watches")
	}
	var clients []WatchClient
	defer func() {
		for _, c := range clients {
			err = errors.Join(err, c.Close())
		}
	}()
	for range s.WatchClients {
		c, err := r.Connect(ctx)
		if err != nil {
			return nil, err
		}
		clients = append(clients, c)
	}
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	target := &watchedTarget{Target: r.Target, prefix: watchPrefix + s.Name + "/"}
	ready := make(chan struct{}, watchers)
	for i := range watchers {
		watching.Go(func() {
			err := clients[i%len(clients)].Watch(ctx, target.prefix, sync.OnceFunc(func() { ready <- struct{}{} }),
				func(key, value []byte) { target.received(i, key, value) })
			stop(errors.Join(fmt.Errorf("watcher %d has ended", i+1), err))
		})
	}
	timeout := time.After(watchesReady)
	for i := range watchers {
		select {
		case <-ready:
		case <-timeout:
			return nil, fmt.Errorf("only %d of %d watchers began within %s", i, watchers, watchesReady)
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	if s.Rate > 0 {
		defer debug.SetGCPercent(debug.SetGCPercent(delayGarbage))
		runtime.GC()
	}
	result, err = d.run(ctx, s.Workload, r.Processes, bench.Config{Target: target, Pace: bench.Pace{Rate: s.Rate, Workers: s.Workers}})
	if err != nil {
		return nil, errors.Join(context.Cause(ctx), err)
	}
	result.Throughput *= watchers
	for i := range result.Processes {
		result.Processes[i].PerMillion /= watchers
	}
	return result, nil
}

// watchedTarget is a Target whose Put waits for the watchers.
type watchedTarget struct {
	bench.Target
	prefix  string
	writes  atomic.Uint64
	pending sync.Map // *delivery by key
}

// delivery is a write that some watchers still lack.
type delivery struct {
	size  int            // of the value
	seen  [watchers]bool // each watcher uses only its own element
	count atomic.Int32
	done  chan struct{}
}

// Put writes a new key, by which the watchers recognize the write.
func (t *watchedTarget) Put(ctx context.Context, _, value []byte) (uint64, error) {
	key := t.prefix + strconv.FormatUint(t.writes.Add(1), 10)
	d := &delivery{size: len(value), done: make(chan struct{})}
	t.pending.Store(key, d)
	defer t.pending.Delete(key)
	version, err := t.Target.Put(ctx, []byte(key), value)
	if err != nil {
		return 0, err
	}
	select {
	case <-d.done:
		return version, nil
	case <-time.After(deliveryWithin):
	case <-ctx.Done():
	}
	return 0, kverr.Newf(kverr.Deadline, "only %d of %d watchers received the write", d.count.Load(), watchers)
}

// received counts an event, unless it is repeated or lacks the value.
func (t *watchedTarget) received(watcher int, key, value []byte) {
	found, _ := t.pending.Load(string(key))
	if d, ok := found.(*delivery); ok && !d.seen[watcher] && len(value) == d.size {
		d.seen[watcher] = true
		if d.count.Add(1) == watchers {
			close(d.done)
		}
	}
}
