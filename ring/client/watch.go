package client

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"strconv"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/keyfilter"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// ChangeKind says what a Change reports.
type ChangeKind uint8

// The kinds of a Change.
const (
	ChangePut    ChangeKind = iota + 1 // a key was written, or is a part of the present state
	ChangeDelete                       // a key was deleted or has expired; it may have been absent before
	// ChangeSynced says that the watch has caught up: the present state is complete, and every later change arrives.
	ChangeSynced
	// ChangeReset says that the history does not reach back to the watch's position. Forget all keys. The present state
	// follows, and then ChangeSynced.
	ChangeReset
	ChangePosition // only a newer Position: every second while keys change, and every 15 s otherwise
)

// String returns the kind's name in REST.
func (k ChangeKind) String() string {
	if k < ChangePut || k > ChangePosition {
		return "kind " + strconv.Itoa(int(k))
	}
	return [...]string{"put", "delete", "synced", "reset", "position"}[k-ChangePut]
}

// Change is one event of a watch. Watches share its slices and maps: do not modify them.
type Change struct {
	Kind    ChangeKind
	Item         // of a put, whose Value is nil only without Range.Values; a delete has Key and Version
	Expired bool // the delete is the end of a TTL
	// Position is set in all kinds but puts and deletes. It includes every change before this one.
	Position Position
}

// WatchOptions say where a watch begins. By default, it begins now.
type WatchOptions struct {
	Initial bool     // begin with the present state
	Since   Position // resume after this position; Initial then has no effect
}

// OneKey returns the Range that has only key.
func OneKey(key []byte) Range {
	return Range{Prefix: key, End: append(bytes.Clone(key), 0)}
}

// isOneKey reports whether r selects at most the key r.Prefix.
func (r *Range) isOneKey() bool {
	rest, ok := bytes.CutPrefix(r.End, r.Prefix)
	return ok && string(rest) == "\x00"
}

// Watch reports the changes of the keys in a range, until ctx ends or the loop is left. Limit and Reverse do not matter.
// A token must allow reading all of r.Prefix.
//
// Every change arrives once, and those of one key in order. The changes of a transaction have one version, and no
// position comes between them. Keys of different hash tags have no order.
//
// The watch continues through failovers, moves and restarts, and waits for a partition that is offline. If the loop is
// slow, the watch reads from the nodes' history later. If that no longer reaches back, ChangeReset says so. The last pair
// has the error that ended the watch.
func (c *Client) Watch(ctx context.Context, r Range, o WatchOptions) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		for batch, err := range c.WatchBatches(ctx, r, o) {
			if err != nil {
				yield(Change{}, err)
				return
			}
			for _, change := range batch {
				if ctx.Err() == nil && !yield(*change, nil) {
					return
				}
			}
		}
	}
}

// WatchBatches is Watch for programs that pass changes on to many readers. Each batch has all changes that have arrived
// since the one before. Watches share the changes, so equal pointers mean equal changes. While the watch waits for a
// partition, batches may be empty. When ctx ends, a last batch has the exact position.
func (c *Client) WatchBatches(ctx context.Context, r Range, o WatchOptions) iter.Seq2[[]*Change, error] {
	return func(yield func([]*Change, error) bool) {
		if err := c.requireLevel(ring.WatchLevel, "watches"); err != nil {
			yield(nil, err)
			return
		}
		if len(r.Prefix) > ring.MaxKeyBytes {
			yield(nil, kverr.Newf(kverr.KeyTooLong, "the prefix is longer than a key can be: %d bytes", ring.MaxKeyBytes))
			return
		}
		run := &watchRun{client: c, watch: newWatch(r, len(c.Table().Partitions)), yield: yield}
		if err := run.run(ctx, o); !errors.Is(err, errLeft) {
			yield(nil, err)
		}
	}
}

func newWatch(r Range, partitions int) *watch {
	w := &watch{
		filter: keyfilter.Filter{Key: string(r.Prefix), Prefix: !r.isOneKey(), Values: r.Values},
		start:  bytes.Clone(r.Start), end: bytes.Clone(r.End), scope: scope{count: partitions}, ready: make(chan struct{}, 1),
	}
	if id, ok := r.onePartition(partitions); ok {
		w.scope = scope{first: id, count: 1}
	}
	return w
}

// Why a watch has left the hub, besides errors for its caller.
var (
	errLeft   = errors.New("the caller has left the loop")
	errBehind = errors.New("the watch must resume from its position")
	errReset  = errors.New("the history does not reach back")
)

// watchRun is the part of a watch that runs in the caller's goroutine.
type watchRun struct {
	*watch
	client *Client
	yield  func([]*Change, error) bool
}

func (w *watchRun) send(batch ...*Change) error {
	if !w.yield(batch, nil) {
		return errLeft
	}
	return nil
}

// run sends events until the watch ends. It sends ChangeReset and the present state in three cases:
//   - The position is damaged, or belongs to another cluster or to other partitions (scope.decode).
//   - No in-sync replica has the entries after it: they are too old, or an operator has dropped them (hub.lacks).
//   - The coordinators were restored, so sequence numbers may be used again (hub.route).
func (w *watchRun) run(ctx context.Context, o WatchOptions) (err error) {
	switch {
	case o.Since != "":
		w.at = o.Since
		if err = errReset; w.scopeNow().decode(w.at) != nil {
			err = w.send(&Change{Kind: ChangePosition, Position: w.at})
		}
	case o.Initial:
		err = w.sendState(ctx, ChangePosition)
	default:
		if w.at, err = w.now(ctx); err == nil {
			w.synced = true
			err = w.send(&Change{Kind: ChangeSynced, Position: w.at})
		}
	}
	for {
		switch {
		case err == nil || errors.Is(err, errBehind):
			err = w.follow(ctx)
		case errors.Is(err, errReset):
			err = w.sendState(ctx, ChangeReset)
		default:
			return err
		}
	}
}

func (w *watchRun) scopeNow() scope {
	return scope{historyOf(w.client.watcher.Table()), w.scope.first, w.scope.count}
}

// follow sends the changes after w.at, until the watch leaves the hub.
func (w *watchRun) follow(ctx context.Context) error {
	feeds := w.client.feeds
	if !feeds.enter(w.watch) {
		return errReset
	}
	defer feeds.close(w.watch)
	for {
		var end error
		select {
		case <-w.ready:
		case <-ctx.Done():
			end = contextError(ctx)
		case <-w.client.closed:
			end = errClosed
		}
		batch, end := feeds.take(w.watch, end)
		if len(batch) > 0 && !w.yield(batch, nil) {
			return errLeft
		}
		if end != nil {
			return end
		}
		feeds.done(w.watch)
	}
}

// Bounds of a batch of the present state.
const (
	stateKeysFirst = 16
	stateBytes     = 256 << 10
)

// sendState sends an event of this kind, and the present state. It needs no snapshot. It notes the position, and lists
// the keys that have not changed since. The changes after that position then bring all others. Once they reach the
// position after the listing, the state of each partition is that of one moment.
func (w *watchRun) sendState(ctx context.Context, kind ChangeKind) (err error) {
	if err := w.send(&Change{Kind: kind, Position: NoPosition}); err != nil {
		return err
	}
	if w.at, err = w.now(ctx); err != nil {
		return err
	}
	for page := (statePage{keys: stateKeysFirst}); !page.final; {
		var batch []*Change
		err = w.scan(ctx, func(ctx context.Context, s *scan) (err error) {
			batch, err = w.readState(ctx, s, &page)
			return err
		})
		if err != nil {
			return err
		}
		if err := w.send(batch...); err != nil {
			return err
		}
	}
	w.synced = false
	w.until, err = w.now(ctx)
	return err
}

// statePage says where the listing of the present state continues.
type statePage struct {
	after []byte
	keys  int // to ask each node for
	final bool
}

// readState asks the nodes once, and advances page. A slow caller then holds one batch, and no answers of nodes.
func (w *watchRun) readState(ctx context.Context, s *scan, page *statePage) (batch []*Change, err error) {
	at := w.scopeNow().decode(w.at)
	if at == nil {
		return nil, errReset
	}
	s.last, s.limit = page.after, uint32(page.keys)
	if err := s.fill(ctx); err != nil {
		return nil, err
	}
	size := 0
	for size < stateBytes && len(s.hungry()) == 0 {
		item, err := s.next(ctx)
		if page.final = item == nil; page.final {
			return batch, err
		}
		change := changeOf(&kringv1.FeedChange{Item: item}, w.filter.Values)
		if size += change.size(); change.Version <= at[ring.PartitionOf(change.Key, uint32(len(at)))] {
			batch = append(batch, &change)
		}
	}
	if page.after = bytes.Clone(s.last); size < stateBytes {
		page.keys = min(2*page.keys, scanKeys)
	} else {
		page.keys = max(page.keys*3/4, 1)
	}
	return batch, nil
}

// now returns a position that includes every write that was acknowledged before the call. Watches of all partitions
// that wait for their turn share the result of any scan that began after their call.
func (w *watchRun) now(ctx context.Context) (at Position, err error) {
	feeds, wide := w.client.feeds, w.scope.count > 1
	called := feeds.asked.Load()
	err = w.scan(ctx, func(ctx context.Context, s *scan) error {
		if p := feeds.present.Load(); wide && p != nil && p.asked > called {
			at = p.at
			return nil
		}
		now, asked := w.scopeNow(), feeds.asked.Add(1)
		s.applied = make([]uint64, now.count)
		if err := s.fill(ctx); err != nil {
			return err
		}
		if at = now.encode(s.applied); wide {
			feeds.present.Store(&present{asked, at})
		}
		return nil
	})
	return at, err
}

// scan calls use with a new scan of the watched keys, until that succeeds. Scans of all partitions take turns.
func (w *watchRun) scan(ctx context.Context, use func(context.Context, *scan) error) error {
	return w.retry(ctx, func(ctx context.Context) error {
		if turns := w.client.feeds.scans; w.scope.count > 1 {
			if err := turns.Acquire(ctx, 1); err != nil {
				return contextError(ctx)
			}
			defer turns.Release(1)
		}
		return use(ctx, newScan(w.client, &Range{Prefix: []byte(w.filter.Key), Start: w.start, End: w.end, Values: w.filter.Values}))
	})
}

// watchPatience is how long a watch waits for a partition or for its turn before it sends an empty batch.
const watchPatience = 10 * time.Second

// retry calls step again while it runs out of time or meets a broken node.
func (w *watchRun) retry(ctx context.Context, step func(context.Context) error) error {
	for {
		attempt, cancel := context.WithTimeout(ctx, watchPatience)
		err := step(attempt)
		cancel()
		switch {
		case err != nil && ctx.Err() != nil:
			return contextError(ctx)
		case err == nil || errors.Is(err, errReset):
			return err
		case kverr.CodeOf(err) == kverr.Internal || kverr.CodeOf(err) == kverr.Corrupt: // another replica will take over
			backoff.Pause(ctx, time.Second)
		case kverr.CodeOf(err) != kverr.Deadline:
			return err
		}
		if err := w.send(); err != nil {
			return err
		}
	}
}
