package collections

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// WatchBatches is client.WatchBatches. Only the present pages of a tree can be read. So if a tree has changed again, a watch with
// values reports its newest state at once, and skips the changes up to that.
func (s Store) WatchBatches(ctx context.Context, r client.Range, o client.WatchOptions) iter.Seq2[[]*client.Change, error] {
	hiding := coversHiddenKeys(r.Prefix) || isHiddenKey(r.Prefix)
	if !hiding && !r.Values {
		return s.core.Client.WatchBatches(ctx, r, o)
	}
	return func(yield func([]*client.Change, error) bool) {
		var ahead map[string]uint64 // the versions that were reported early
		differs := func(c *client.Change) bool {
			return hiding && isHiddenKey(c.Key) || r.Values && tree.IsHead(c.Attributes.ContentType)
		}
		for batch, err := range s.core.Client.WatchBatches(ctx, r, o) {
			if err == nil && (len(ahead) > 0 || slices.ContainsFunc(batch, differs)) {
				if ahead == nil {
					ahead = map[string]uint64{}
				}
				batch, err = s.flattenChanges(ctx, batch, differs, ahead)
			}
			if !yield(batch, err) || err != nil {
				return
			}
		}
	}
}

func (s Store) flattenChanges(
	ctx context.Context, batch []*client.Change, differs func(*client.Change) bool, ahead map[string]uint64,
) (out []*client.Change, err error) {
	for _, c := range batch {
		if c.Kind == client.ChangeReset {
			clear(ahead)
		}
		if version, early := ahead[string(c.Key)]; early {
			if c.Version >= version {
				delete(ahead, string(c.Key))
			}
			if c.Version <= version {
				continue
			}
		}
		switch {
		case !differs(c):
			out = append(out, c)
		case tree.IsHead(c.Attributes.ContentType):
			item, err := s.flattenItemMetered(ctx, &c.Item)
			if kverr.CodeOf(err) == kverr.NotFound { // the deletion follows
				continue
			} else if err != nil {
				return nil, err
			}
			if item.Version != c.Version {
				ahead[string(c.Key)] = item.Version
			}
			out = append(out, &client.Change{Kind: c.Kind, Item: item})
		}
	}
	return out, nil
}

// flattenItemMetered bounds the memory of many watches that get one change. A watch waits for a partition that does not answer.
func (s Store) flattenItemMetered(ctx context.Context, item *client.Item) (client.Item, error) {
	memory := &core.MemoryCharge{Memory: s.core.AnswerMemory, Caller: admission.CallerOf(ctx)}
	wait := func(bytes int) error { return memory.WaitAdd(ctx, admission.Request{Cost: bytes}) }
	for pause := (backoff.Backoff{Base: 50 * time.Millisecond, Max: time.Second}); ; {
		shown, err := core.ReadMetered(ctx, memory, wait, func(ctx context.Context) (client.Item, int, error) {
			shown, err := s.flattenItem(ctx, item)
			return shown, 0, err // the watcher counts what it sends
		})
		if !kverr.Retryable(kverr.CodeOf(err)) || err == nil || !backoff.Sleep(ctx, pause.Next()) {
			return shown, err
		}
	}
}
