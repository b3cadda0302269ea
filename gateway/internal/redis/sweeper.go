package redis

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// sweeper deletes the pages that no head reaches. DEL, SET and expiry remove only the head, and LTRIM and its like only mark
// whole subtrees. Names and page numbers are never used again, so the sweepers of several gateways need no lock.
type sweeper struct {
	server   *Server
	suspects chan tree.Name
	flushed  chan struct{} // says that many heads are gone

	mu    sync.Mutex
	trees map[string]tree.Name // some keys whose trees this gateway has written
}

const (
	sweepEvery = 30 * time.Second
	sweepPause = 20 // times the duration of the last search
	// maxSuspects bounds suspects and trees. Both only make the sweeper faster.
	maxSuspects = 1024
)

// suspect makes the sweeper look at a tree soon.
func (s *sweeper) suspect(name tree.Name) {
	select {
	case s.suspects <- name:
	default:
	}
}

func (s *sweeper) suspectAll() {
	select {
	case s.flushed <- struct{}{}:
	default:
	}
}

// replaced says that a key now has the tree with this name, or none.
func (s *sweeper) replaced(key string, name tree.Name) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.trees[key]
	if old == name {
		return
	}
	if old != "" {
		delete(s.trees, key)
		s.suspect(old)
	}
	if len(s.trees) == maxSuspects {
		clear(s.trees)
	}
	if name != "" {
		s.trees[strings.Clone(key)] = tree.Name(strings.Clone(string(name)))
	}
}

func (s *sweeper) run(ctx context.Context) {
	timer := time.NewTimer(s.server.config.sweepEvery)
	defer timer.Stop()
	cache := time.NewTicker(cmp.Or(s.server.config.tickEvery, tickEvery))
	defer cache.Stop()
	for {
		var name tree.Name
		select {
		case name = <-s.suspects:
		case <-s.flushed:
		case <-timer.C:
		case <-cache.C:
			s.server.pages.tick()
			continue
		case <-ctx.Done():
			return
		}
		search, err := s.sweep(ctx, name)
		if err != nil && ctx.Err() == nil {
			s.server.Log.Warn("cannot delete the pages of deleted Redis collections: the gateway tries again later", "error", err)
		}
		if name == "" {
			timer.Reset(max(s.server.config.sweepEvery, sweepPause*search))
		}
	}
}

// sweep examines one tree, or all if the name is empty. It returns the time that it has spent on trees without garbage.
func (s *sweeper) sweep(ctx context.Context, name tree.Name) (search time.Duration, failure error) {
	if s.server.level() < ring.TreeLevel {
		return 0, nil
	}
	for item, err := range s.server.Client.Scan(ctx, client.Range{Prefix: []byte(ownkeys.Anchors + name), Values: true}) {
		if err != nil {
			return search, err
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
func (s *sweeper) condemn(ctx context.Context, item *client.Item) (bool, error) {
	anchor, ok := tree.ParseAnchor(resp.Text(item.Value))
	if !ok || anchor.Until > time.Now().UnixMilli() {
		return len(item.Value) == 0, nil
	}
	value, err := s.server.Client.Get(ctx, []byte(anchor.Key))
	if err != nil && kverr.CodeOf(err) != kverr.NotFound {
		return false, err
	}
	if tree.IsHead(value.Attributes.ContentType) {
		if head, ok := tree.ParseHead(resp.Text(value.Value)); !ok || head.Name.AnchorKey() == resp.Text(item.Key) {
			return false, nil
		}
	}
	// A RENAME since the listing has changed the anchor.
	_, err = s.server.Client.Put(ctx, item.Key, nil, client.IfVersion(item.Version), client.NoDefaultTTL())
	if errors.Is(err, client.ErrPreconditionFailed) {
		return false, nil
	}
	return err == nil, err
}

// remove deletes all pages of a tree, or those of a mark. Then it deletes the anchor or the mark.
func (s *sweeper) remove(ctx context.Context, name tree.Name, number uint64, key []byte) (err error) {
	if number == 0 {
		var n uint64
		n, err = s.server.Client.DeletePrefix(ctx, []byte(name.PagePrefix()), nil)
		s.server.metrics.swept.Add(float64(n))
	} else {
		err = s.removeSubtree(ctx, name, number)
	}
	if err == nil {
		_, err = s.server.Client.Delete(ctx, key)
	}
	return err
}

// removeSubtree deletes a page after the pages below it. So a later sweeper can continue.
func (s *sweeper) removeSubtree(ctx context.Context, name tree.Name, number uint64) error {
	page, err := s.server.Client.Get(ctx, []byte(name.PageKey(number)))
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
		if _, err := s.server.Client.Atomic(ctx, part); err != nil {
			return err
		}
		s.server.metrics.swept.Add(float64(len(part)))
	}
	return nil
}
