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
	Level() (level uint32, known bool)
	Fence() ring.Fence
	Get(ctx context.Context, key []byte, options ...client.Option) (client.Value, error)
	Put(ctx context.Context, key, value []byte, options ...client.Option) (client.Result, error)
	Delete(ctx context.Context, key []byte, options ...client.Option) (client.Result, error)
	Scan(ctx context.Context, r client.Range) iter.Seq2[client.Item, error]
	Atomic(ctx context.Context, ops []client.Op, options ...client.Option) ([]client.OpResult, error)
	DeletePrefix(ctx context.Context, prefix []byte, progress func(deleted uint64) error) (uint64, error)
}

// Sweeper finds unreachable pages by a regular search. Its hints only make that faster. It is safe for concurrent use.
type Sweeper struct {
	cluster  Cluster
	swept    func(pages float64)
	suspects chan tree.Name
	flushed  chan struct{} // says that many heads are gone
	large    chan struct{} // has a token for each large tree whose pages are being deleted
	backlog  atomic.Int64

	mu    sync.Mutex
	trees map[string]tree.Name // some keys whose trees this gateway has written
}

const (
	// Every is the usual time between two searches.
	Every    = 30 * time.Second
	hurry    = 10 // divides that time after a search that has found much garbage
	mostRest = 20 // times the duration of the last search
	// A search examines one more tree at a time for each deadOfWorker in its backlog. So its share of the cluster grows
	// until it keeps up with the clients.
	leastWorkers, mostWorkers, deadOfWorker = 4, 512, 8
	// mostLarge bounds the large trees among those, because each has hundreds of deletes in progress.
	mostLarge = 16
	// shuffled is how many anchors a search holds, to examine them in a random order.
	shuffled = 8192
	// maxSuspects bounds suspects and trees.
	maxSuspects = 1024
)

// New returns a Sweeper that tells swept how many pages it has deleted. It starts nothing.
func New(cluster Cluster, swept func(pages float64)) *Sweeper {
	return &Sweeper{
		cluster: cluster, swept: swept, suspects: make(chan tree.Name, maxSuspects), flushed: make(chan struct{}, 1), trees: map[string]tree.Name{},
		large: make(chan struct{}, mostLarge),
	}
}

// Suspect makes the sweeper look at a tree soon.
func (s *Sweeper) Suspect(name tree.Name) {
	select {
	case s.suspects <- name:
	default:
	}
}

// SuspectAll makes the sweeper search soon.
func (s *Sweeper) SuspectAll() {
	select {
	case s.flushed <- struct{}{}:
	default:
	}
}

// Replaced says that a key now has the tree with this name, or none.
func (s *Sweeper) Replaced(key string, name tree.Name) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.trees[key]
	if old == name {
		return
	}
	if old != "" {
		delete(s.trees, key)
		s.Suspect(old)
	}
	if len(s.trees) == maxSuspects {
		clear(s.trees)
	}
	if name != "" {
		s.trees[strings.Clone(key)] = tree.Name(strings.Clone(string(name)))
	}
}

// Backlog returns how many dead trees and subtrees the last search has found, or the present one if that is more.
func (s *Sweeper) Backlog() int { return int(s.backlog.Load()) }

// Run sweeps until ctx ends.
func (s *Sweeper) Run(ctx context.Context, every time.Duration, log *slog.Logger) {
	sweep := func(name tree.Name) Found {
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
			case name := <-s.suspects:
				sweep(name)
			case <-ctx.Done():
				return
			}
		}
	})
	for rest := every; ; {
		select {
		case <-s.flushed:
		case <-time.After(rest):
		case <-ctx.Done():
			return
		}
		began := time.Now()
		found := sweep("")
		rest = found.rest(every, time.Since(began))
	}
}

// Found counts the anchors and marks that a search has examined.
type Found struct {
	Live, Dead int
	Failed     int // dead ones that it could not remove
}

// rest returns the time until the next search. It is the duration of the last one, multiplied by the remaining trees
// for each removed one. So searches that free more get more time.
func (f Found) rest(every, took time.Duration) time.Duration {
	removed := f.Dead - f.Failed
	if removed > leastWorkers*deadOfWorker {
		every /= hurry
	}
	return max(every, took*time.Duration(min((f.Live+f.Failed)/(removed+1), mostRest)))
}

// Sweep examines one tree, or all if the name is empty.
func (s *Sweeper) Sweep(ctx context.Context, name tree.Name) (Found, error) {
	if level, _ := s.cluster.Level(); level < ring.TreeLevel || s.cluster.Fence().Closed() {
		return Found{}, nil
	}
	w := search{Sweeper: s, whole: name == "", verdicts: make(chan verdict)}
	var items []client.Item
	for item, err := range s.cluster.Scan(ctx, client.Range{Prefix: []byte(ownkeys.Anchors + name), Values: true}) {
		if err != nil {
			w.failure = cmp.Or(w.failure, err)
			break
		}
		if _, _, ok := tree.ParseKey(string(item.Key)); ok {
			items = append(items, item)
		}
		if knob.Reached("redis.sweep-anchors", len(items), shuffled) {
			w.examine(ctx, items)
			items = nil
		}
	}
	w.examine(ctx, items)
	for w.running > 0 {
		w.await()
	}
	if w.whole && w.failure == nil {
		s.backlog.Store(int64(w.found.Dead))
	}
	return w.found, w.failure
}

// search is one call of Sweep.
type search struct {
	*Sweeper
	whole    bool // it examines all trees
	verdicts chan verdict
	running  int
	found    Found
	failure  error // the first one: one partition must not stop the work in the others
}

type verdict struct {
	dead bool
	err  error
}

// examine starts the work on each anchor or mark. Their order is random, so that gateways which search at the same time
// remove different trees.
func (w *search) examine(ctx context.Context, items []client.Item) {
	for _, i := range rand.Perm(len(items)) {
		for w.running >= min(leastWorkers+w.Backlog()/deadOfWorker, mostWorkers) {
			w.await()
		}
		// In a standby, a head may have expired while its renewal is in transfer. A verdict from then must not outlast
		// the promotion.
		if w.cluster.Fence().Closed() || ctx.Err() != nil {
			return
		}
		w.running++
		go func() {
			dead, err := w.isGarbage(ctx, &items[i])
			if dead {
				err = w.remove(ctx, &items[i])
			}
			w.verdicts <- verdict{dead, err}
		}()
	}
}

// await waits until the work on one anchor or mark has ended.
func (w *search) await() {
	v := <-w.verdicts
	w.running--
	w.failure = cmp.Or(w.failure, v.err)
	if !v.dead {
		w.found.Live++
		return
	}
	w.found.Dead++
	if v.err != nil {
		w.found.Failed++
	}
	if w.whole && w.found.Dead > w.Backlog() {
		w.backlog.Store(int64(w.found.Dead))
	}
}
