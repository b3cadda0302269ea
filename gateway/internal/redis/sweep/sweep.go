// Package sweep deletes the pages that no head of a collection reaches. DEL, SET and expiry remove only the head, and LTRIM and its
// like only mark whole subtrees. Names and page numbers are never used again, so the sweepers of several gateways need no lock.
package sweep

import (
	"cmp"
	"context"
	"iter"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// Cluster has the calls that a Sweeper makes. *core.Client implements it.
type Cluster interface {
	Table() *ring.Table // nil before the first partition map
	Fence() ring.Fence
	Get(ctx context.Context, key []byte, options ...client.Option) (client.Value, error)
	Put(ctx context.Context, key, value []byte, options ...client.Option) (client.Result, error)
	Delete(ctx context.Context, key []byte, options ...client.Option) (client.Result, error)
	Scan(ctx context.Context, r client.Range) iter.Seq2[client.Item, error]
	Atomic(ctx context.Context, ops []client.Op, options ...client.Option) ([]client.OpResult, error)
	DeletePrefix(ctx context.Context, prefix []byte, progress func(deleted uint64) error) (uint64, error)
}

// Sweeper finds unreachable pages by a regular sweep. Its hints only make that faster. It is safe for concurrent use.
type Sweeper struct {
	cluster            Cluster
	onPagesDeleted     func(pages float64)
	candidates         chan tree.Name
	fullSweepRequested chan struct{} // says that many heads are gone
	largeTreeSlots     chan struct{} // has a token for each large tree whose pages are being deleted
	backlog            atomic.Int64

	mu        sync.Mutex
	treeByKey map[string]tree.Name // some keys whose trees this gateway has written
}

const (
	// DefaultInterval is the usual time between two sweeps.
	DefaultInterval        = 30 * time.Second
	backlogIntervalDivisor = 10 // divides that time after a sweep that has found much garbage
	maxDelayFactor         = 20 // multiplies the duration of the last sweep
	// A sweep examines one more tree at a time for each backlogPerWorker in its backlog. So its share of the cluster
	// grows until it keeps up with the clients.
	minWorkers, maxWorkers, backlogPerWorker = 4, 512, 8
	// maxConcurrentLargeTrees bounds the large trees among those, because each has hundreds of deletes in progress.
	maxConcurrentLargeTrees = 16
	// shuffleBatchSize is how many anchors a sweep holds, to examine them in a random order.
	shuffleBatchSize = 8192
	// maxCandidates bounds candidates and treeByKey.
	maxCandidates = 1024
)

// New returns a Sweeper that tells swept how many pages it has deleted. It starts nothing.
func New(cluster Cluster, swept func(pages float64)) *Sweeper {
	return &Sweeper{
		cluster: cluster, onPagesDeleted: swept, candidates: make(chan tree.Name, maxCandidates), fullSweepRequested: make(chan struct{}, 1), treeByKey: map[string]tree.Name{},
		largeTreeSlots: make(chan struct{}, maxConcurrentLargeTrees),
	}
}

// ScheduleSweep makes the sweeper examine a tree soon.
func (s *Sweeper) ScheduleSweep(name tree.Name) {
	select {
	case s.candidates <- name:
	default:
	}
}

// ScheduleFullSweep makes the sweeper examine all trees soon.
func (s *Sweeper) ScheduleFullSweep() {
	select {
	case s.fullSweepRequested <- struct{}{}:
	default:
	}
}

// RecordReplacement says that a key now has the tree with this name, or none.
func (s *Sweeper) RecordReplacement(key string, name tree.Name) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.treeByKey[key]
	if old == name {
		return
	}
	if old != "" {
		delete(s.treeByKey, key)
		s.ScheduleSweep(old)
	}
	if len(s.treeByKey) == maxCandidates {
		clear(s.treeByKey)
	}
	if name != "" {
		s.treeByKey[strings.Clone(key)] = tree.Name(strings.Clone(string(name)))
	}
}

// Backlog returns how many dead trees and subtrees the last sweep has found, or the present one if that is more.
func (s *Sweeper) Backlog() int { return int(s.backlog.Load()) }

// Run sweeps until ctx ends.
func (s *Sweeper) Run(ctx context.Context, every time.Duration, log *slog.Logger) {
	sweep := func(name tree.Name) Stats {
		found, err := s.Sweep(ctx, name)
		if err != nil && ctx.Err() == nil {
			log.Warn("cannot delete the pages of deleted Redis collections: the gateway tries again later", "error", err)
		}
		return found
	}
	var suspects sync.WaitGroup
	defer suspects.Wait()
	suspects.Go(func() {
		for {
			select {
			case name := <-s.candidates:
				sweep(name)
			case <-ctx.Done():
				return
			}
		}
	})
	for rest := every; ; {
		select {
		case <-s.fullSweepRequested:
		case <-time.After(rest):
		case <-ctx.Done():
			return
		}
		began := time.Now()
		found := sweep("")
		rest = found.nextDelay(every, time.Since(began))
	}
}

// Stats counts the anchors and marks that a sweep has examined.
type Stats struct {
	Live, Dead int
	Failed     int // dead ones that it could not remove
}

// nextDelay returns the time until the next sweep. It is the duration of the last one, multiplied by the remaining
// trees for each removed one. So sweeps that free more get more time.
func (s Stats) nextDelay(every, took time.Duration) time.Duration {
	removed := s.Dead - s.Failed
	if removed > minWorkers*backlogPerWorker {
		every /= backlogIntervalDivisor
	}
	return max(every, took*time.Duration(min((s.Live+s.Failed)/(removed+1), maxDelayFactor)))
}

// Sweep examines one tree, or all if the name is empty.
func (s *Sweeper) Sweep(ctx context.Context, name tree.Name) (Stats, error) {
	if s.cluster.Table() == nil || s.cluster.Fence().Closed() {
		return Stats{}, nil
	}
	w := sweepRun{Sweeper: s, allTrees: name == "", results: make(chan anchorResult)}
	var items []client.Item
	for item, err := range s.cluster.Scan(ctx, client.Range{Prefix: []byte(ownkeys.AnchorsPrefix + name), Values: true}) {
		if err != nil {
			w.firstErr = cmp.Or(w.firstErr, err)
			break
		}
		if _, _, ok := tree.ParseKey(string(item.Key)); ok {
			items = append(items, item)
		}
		if knob.Reached("redis.sweep-anchors", len(items), shuffleBatchSize) {
			w.sweepAnchors(ctx, items)
			items = nil
		}
	}
	w.sweepAnchors(ctx, items)
	for w.activeWorkers > 0 {
		w.awaitResult()
	}
	if w.allTrees && w.firstErr == nil {
		s.backlog.Store(int64(w.stats.Dead))
	}
	return w.stats, w.firstErr
}

// sweepRun is one call of Sweep.
type sweepRun struct {
	*Sweeper
	allTrees      bool
	results       chan anchorResult
	activeWorkers int
	stats         Stats
	firstErr      error // one partition must not stop the work in the others
}

type anchorResult struct {
	dead bool
	err  error
}

// sweepAnchors starts the work on each anchor or mark. Their order is random, so that gateways which sweep at the same
// time remove different trees.
func (r *sweepRun) sweepAnchors(ctx context.Context, items []client.Item) {
	for _, i := range rand.Perm(len(items)) {
		for r.activeWorkers >= min(minWorkers+r.Backlog()/backlogPerWorker, maxWorkers) {
			r.awaitResult()
		}
		// In a standby, a head may have expired while its renewal is in transfer. A result from then must not outlast
		// the promotion.
		if r.cluster.Fence().Closed() || ctx.Err() != nil {
			return
		}
		r.activeWorkers++
		go func() {
			dead, err := r.isGarbage(ctx, &items[i])
			if dead {
				err = r.remove(ctx, &items[i])
			}
			r.results <- anchorResult{dead, err}
		}()
	}
}

// awaitResult waits until the work on one anchor or mark has ended.
func (r *sweepRun) awaitResult() {
	v := <-r.results
	r.activeWorkers--
	r.firstErr = cmp.Or(r.firstErr, v.err)
	if !v.dead {
		r.stats.Live++
		return
	}
	r.stats.Dead++
	if v.err != nil {
		r.stats.Failed++
	}
	if r.allTrees && r.stats.Dead > r.Backlog() {
		r.backlog.Store(int64(r.stats.Dead))
	}
}
