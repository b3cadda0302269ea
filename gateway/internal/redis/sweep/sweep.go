// Package sweep deletes the pages that no head of a collection reaches. DEL, SET and expiry remove only the head, and LTRIM and its
// like only mark whole subtrees. Names and page numbers are never used again, so the sweepers of several gateways need no lock.
package sweep

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/internal/wallclock"
	"github.com/kringdb/kring/proto/kverr"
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

	mu    sync.Mutex
	trees map[string]tree.Name // some keys whose trees this gateway has written
}

const (
	// Every is the usual time between two searches.
	Every = 30 * time.Second
	pause = 20 // times the duration of the last search
	// maxSuspects bounds suspects and trees.
	maxSuspects = 1024
)

// New returns a Sweeper that tells swept how many pages it has deleted. It starts nothing.
func New(cluster Cluster, swept func(pages float64)) *Sweeper {
	return &Sweeper{
		cluster: cluster, swept: swept, suspects: make(chan tree.Name, maxSuspects), flushed: make(chan struct{}, 1), trees: map[string]tree.Name{},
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

// Run sweeps until ctx ends.
func (s *Sweeper) Run(ctx context.Context, every time.Duration, log *slog.Logger) {
	timer := time.NewTimer(every)
	defer timer.Stop()
	for {
		var name tree.Name
		select {
		case name = <-s.suspects:
		case <-s.flushed:
		case <-timer.C:
		case <-ctx.Done():
			return
		}
		search, err := s.Sweep(ctx, name)
		if err != nil && ctx.Err() == nil {
			log.Warn("cannot delete the pages of deleted Redis collections: the gateway tries again later", "error", err)
		}
		if name == "" {
			timer.Reset(max(every, pause*search))
		}
	}
}

// Sweep examines one tree, or all if the name is empty. It returns the time that it has spent on trees without garbage.
func (s *Sweeper) Sweep(ctx context.Context, name tree.Name) (search time.Duration, failure error) {
	if level, _ := s.cluster.Level(); level < ring.TreeLevel || s.cluster.Fence().Closed() {
		return 0, nil
	}
	for item, err := range s.cluster.Scan(ctx, client.Range{Prefix: []byte(ownkeys.Anchors + name), Values: true}) {
		if err != nil {
			return search, err
		}
		// In a standby, a head may have expired while its renewal is in transfer. A verdict from then must not outlast the promotion.
		if s.cluster.Fence().Closed() {
			return search, failure
		}
		name, number, ok := tree.ParseKey(string(item.Key))
		if !ok {
			continue
		}
		began := time.Now()
		garbage, err := s.condemn(ctx, &item)
		switch {
		case err != nil:
		case !garbage:
			search += time.Since(began)
		default:
			err = s.remove(ctx, name, number, item.Key)
		}
		if failure == nil { // one partition must not stop the work in the others
			failure = err
		}
	}
	return search, failure
}

// condemn reports whether the head of an anchor is gone. Before that, it empties the anchor, so that no restore completes the tree.
// A mark is empty from the start, unless it is that of staged pages. It then has the form of an anchor that no head names.
func (s *Sweeper) condemn(ctx context.Context, item *client.Item) (bool, error) {
	anchor, ok := tree.ParseAnchor(resp.Text(item.Value))
	if !ok || anchor.Until > wallclock.Now().UnixMilli() {
		return len(item.Value) == 0, nil
	}
	value, err := s.cluster.Get(ctx, []byte(anchor.Key))
	if err != nil && kverr.CodeOf(err) != kverr.NotFound {
		return false, err
	}
	if tree.IsHead(value.Attributes.ContentType) {
		if head, ok := tree.ParseHead(resp.Text(value.Value)); !ok || head.Name.AnchorKey() == resp.Text(item.Key) {
			return false, nil
		}
	}
	// A RENAME since the listing has changed the anchor.
	_, err = s.cluster.Put(ctx, item.Key, nil, client.IfVersion(item.Version), client.NoDefaultTTL())
	if errors.Is(err, client.ErrPreconditionFailed) {
		return false, nil
	}
	return err == nil, err
}

// remove deletes all pages of a tree, or those of a mark. Then it deletes the anchor or the mark.
func (s *Sweeper) remove(ctx context.Context, name tree.Name, number uint64, key []byte) (err error) {
	if number == 0 {
		var n uint64
		n, err = s.cluster.DeletePrefix(ctx, []byte(name.PagePrefix()), nil)
		s.swept(float64(n))
	} else {
		err = s.removeSubtree(ctx, name, number)
	}
	if err == nil {
		_, err = s.cluster.Delete(ctx, key)
	}
	return err
}

// removeSubtree deletes a page after the pages below it. So a later sweeper can continue.
func (s *Sweeper) removeSubtree(ctx context.Context, name tree.Name, number uint64) error {
	page, err := s.cluster.Get(ctx, []byte(name.PageKey(number)))
	if kverr.CodeOf(err) == kverr.NotFound {
		return nil
	}
	if err != nil {
		return err
	}
	below, leaves, _ := tree.Children(resp.Text(page.Value)) // an invalid page has none
	var ops []client.Op
	for _, child := range below {
		if leaves {
			ops = append(ops, client.Op{Kind: client.OpDelete, Key: []byte(name.PageKey(child))})
		} else if err := s.removeSubtree(ctx, name, child); err != nil {
			return err
		}
	}
	for part := range slices.Chunk(append(ops, client.Op{Kind: client.OpDelete, Key: []byte(name.PageKey(number))}), 1024) {
		if _, err := s.cluster.Atomic(ctx, part); err != nil {
			return err
		}
		s.swept(float64(len(part)))
	}
	return nil
}
