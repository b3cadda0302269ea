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
	watcherCount        = 100
	watchPrefix         = "watched/"
	watchesReadyTimeout = 2 * time.Minute
	// Counts from the acknowledgement; a write that is delivered later has failed.
	deliveryTimeout = 10 * time.Second

	// watchDelayGCPercent is GOGC while a step measures the delay. All watchers share this process, so each of its
	// collections would delay them all. With the default, those collections were the p99: 30 ms, and 17 ms without
	// them.
	watchDelayGCPercent = 1000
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
	ready := make(chan struct{}, watcherCount)
	for i := range watcherCount {
		watching.Go(func() {
			err := clients[i%len(clients)].Watch(ctx, target.prefix, sync.OnceFunc(func() { ready <- struct{}{} }),
				func(key, value []byte) { target.recordDelivery(i, key, value) })
			stop(errors.Join(fmt.Errorf("watcher %d has ended", i+1), err))
		})
	}
	timeout := time.After(watchesReadyTimeout)
	for i := range watcherCount {
		select {
		case <-ready:
		case <-timeout:
			return nil, fmt.Errorf("only %d of %d watchers began within %s", i, watcherCount, watchesReadyTimeout)
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	if s.Rate > 0 {
		defer debug.SetGCPercent(debug.SetGCPercent(watchDelayGCPercent))
		runtime.GC()
	}
	result, err = d.run(ctx, s.Workload, r.Processes, bench.Config{Target: target, Pace: bench.Pace{Rate: s.Rate, Workers: s.Workers}})
	if err != nil {
		return nil, errors.Join(context.Cause(ctx), err)
	}
	result.Throughput *= watcherCount
	for i := range result.Processes {
		result.Processes[i].PerMillion /= watcherCount
	}
	return result, nil
}

// watchedTarget is a Target whose Put waits for the watchers.
type watchedTarget struct {
	bench.Target
	prefix            string
	writes            atomic.Uint64
	pendingDeliveries sync.Map // *pendingDelivery by key
}

// pendingDelivery is a write that some watchers still lack.
type pendingDelivery struct {
	valueSize     int
	seenByWatcher [watcherCount]bool // each watcher uses only its own element
	receivedCount atomic.Int32
	done          chan struct{}
}

// Put writes a new key, by which the watchers recognize the write.
func (t *watchedTarget) Put(ctx context.Context, _, value []byte) (uint64, error) {
	key := t.prefix + strconv.FormatUint(t.writes.Add(1), 10)
	d := &pendingDelivery{valueSize: len(value), done: make(chan struct{})}
	t.pendingDeliveries.Store(key, d)
	defer t.pendingDeliveries.Delete(key)
	version, err := t.Target.Put(ctx, []byte(key), value)
	if err != nil {
		return 0, err
	}
	select {
	case <-d.done:
		return version, nil
	case <-time.After(deliveryTimeout):
	case <-ctx.Done():
	}
	return 0, kverr.Newf(kverr.Deadline, "only %d of %d watchers received the write", d.receivedCount.Load(), watcherCount)
}

// recordDelivery counts an event, unless it is repeated or lacks the value.
func (t *watchedTarget) recordDelivery(watcher int, key, value []byte) {
	found, _ := t.pendingDeliveries.Load(string(key))
	if d, ok := found.(*pendingDelivery); ok && !d.seenByWatcher[watcher] && len(value) == d.valueSize {
		d.seenByWatcher[watcher] = true
		if d.receivedCount.Add(1) == watcherCount {
			close(d.done)
		}
	}
}
