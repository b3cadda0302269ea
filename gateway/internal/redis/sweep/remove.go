package sweep

import (
	"context"
	"errors"
	"slices"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/internal/progress"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/internal/wallclock"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// maxSmallTreePages is the most pages that go in one transaction with their anchor. Larger trees take three writes in a row.
const maxSmallTreePages = 32

// isGarbage reports whether the head of an anchor is gone. An empty anchor is garbage, and a mark is empty from the
// start, unless it is that of staged pages. It then has the form of an anchor that no head names.
func (s *Sweeper) isGarbage(ctx context.Context, item *client.Item) (bool, error) {
	anchor, ok := tree.ParseAnchor(resp.Text(item.Value))
	if !ok || anchor.ProtectedUntil > wallclock.Now().UnixMilli() {
		return len(item.Value) == 0, nil
	}
	value, err := s.cluster.Get(ctx, []byte(anchor.Key))
	if err != nil && kverr.CodeOf(err) != kverr.NotFound {
		return false, err
	}
	if !tree.IsHead(value.Attributes.ContentType) {
		return true, nil
	}
	head, ok := tree.ParseHead(resp.Text(value.Value))
	return ok && head.Name.AnchorKey() != resp.Text(item.Key), nil
}

// remove deletes an anchor or a mark that is garbage, and its pages. It does nothing if the key has changed since the
// listing: a RENAME or a restore has then given the tree a head, or another gateway has taken it.
func (s *Sweeper) remove(ctx context.Context, item *client.Item) error {
	present, err := s.cluster.Get(ctx, item.Key)
	if err == nil && present.Version == item.Version {
		if name, number, _ := tree.ParseKey(string(item.Key)); number == 0 {
			err = s.removeTree(ctx, name, item)
		} else {
			err = s.removeInSteps(ctx, item, func() error { return s.removeSubtree(ctx, name, number) })
		}
	}
	if errors.Is(err, client.ErrPreconditionFailed) || kverr.CodeOf(err) == kverr.NotFound {
		return nil
	}
	return err
}

func (s *Sweeper) removeTree(ctx context.Context, name tree.Name, anchor *client.Item) error {
	prefix := []byte(name.PagePrefix())
	ops := []client.Op{{Kind: client.OpDelete, Key: anchor.Key, Options: []client.Option{client.IfVersion(anchor.Version)}}}
	small := knob.Value("redis.large-tree", maxSmallTreePages)
	for page, err := range s.cluster.Scan(ctx, client.Range{Prefix: prefix, Limit: small + 1}) {
		if err != nil {
			return err
		}
		ops = append(ops, client.Op{Kind: client.OpDelete, Key: page.Key})
	}
	if pages := len(ops) - 1; pages <= small {
		_, err := s.cluster.Atomic(ctx, ops)
		if err == nil {
			s.onPagesDeleted(float64(pages))
		}
		return err
	}
	knob.Mark("redis.large-tree")
	return s.removeInSteps(ctx, anchor, func() error {
		s.largeTreeSlots <- struct{}{} // the holders end with ctx
		defer func() { <-s.largeTreeSlots }()
		n, err := s.cluster.DeletePrefix(ctx, prefix, nil)
		s.onPagesDeleted(float64(n))
		return err
	})
}

// removeInSteps first empties an anchor or a mark, so that no restore or commit uses its pages. It deletes it last, so
// that a later sweep can continue.
func (s *Sweeper) removeInSteps(ctx context.Context, item *client.Item, removePages func() error) error {
	if len(item.Value) > 0 {
		if _, err := s.cluster.Put(ctx, item.Key, nil, client.IfVersion(item.Version), client.NoDefaultTTL()); err != nil {
			return err
		}
	}
	if err := removePages(); err != nil {
		return err
	}
	_, err := s.cluster.Delete(ctx, item.Key)
	return err
}

// removeSubtree deletes a page after the pages below it. So a later sweeper can continue.
func (s *Sweeper) removeSubtree(ctx context.Context, name tree.Name, number uint64) error {
	page, err := s.cluster.Get(progress.AsJob(ctx), []byte(name.PageKey(number)))
	if kverr.CodeOf(err) == kverr.NotFound {
		return nil
	}
	if err != nil {
		return err
	}
	below, leaves, _ := tree.Children(resp.Text(page.Value)) // an invalid page has none
	knob.MarkIf("redis.swept-subtree", len(below) > 0)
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
		s.onPagesDeleted(float64(len(part)))
	}
	return nil
}
