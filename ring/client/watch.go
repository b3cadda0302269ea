package client

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"slices"
	"strconv"

	"github.com/kringdb/kring/internal/keyfilter"
	"github.com/kringdb/kring/internal/role/restoring"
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
	// ChangePosition has only a newer Position, and says that the watch is alive: all its partitions send their changes. It
	// comes every second while keys change, and every 15 s otherwise.
	ChangePosition
	// ChangeStalled comes in place of ChangePosition once partitions have sent nothing for 10 s. The watch continues to
	// wait for them. The next ChangePosition or ChangeSynced says that the stall is over.
	ChangeStalled
)

// String returns the kind's name in REST.
func (k ChangeKind) String() string {
	if k < ChangePut || k > ChangeStalled {
		return "kind " + strconv.Itoa(int(k))
	}
	return [...]string{"put", "delete", "synced", "reset", "position", "stalled"}[k-ChangePut]
}

// Change is one event of a watch. Watches share its slices and maps: do not modify them.
type Change struct {
	Kind    ChangeKind
	Item         // a put has all fields, and a nil Value only without Range.Values; a delete has Key and Version
	Expired bool // the delete is the end of a TTL
	// Position is set in all kinds but puts and deletes. It includes every change before this one. It is empty in a
	// ChangeStalled of a watch that has not begun.
	Position Position
	Stall    *Stall // set in ChangeStalled
	// Absence is set in ChangeSynced of a watch with WatchOptions.Absent. It is valid unless a put or a reset came before.
	Absence Absence
}

// WatchOptions say where a watch begins, and what it leaves out. By default, it begins now.
type WatchOptions struct {
	Initial bool     // begin with the present state
	Since   Position // resume after this position; Initial then has no effect
	// Absent makes a watch of OneKey begin after the read that has returned it. If Condition.AbsentSince has failed for a key that
	// is absent, the history tells whether the key has existed meanwhile.
	Absent Absence
	// SkipRenewals leaves out the puts of Touch and Renewal, which change only the TTL and the version. The present
	// state may still include some before ChangeSynced.
	SkipRenewals bool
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
// The watch continues through failovers, moves and restarts, and waits for a partition that is offline or unreachable:
// ChangeStalled says so. If it begins while a partition is offline, it reports the others, and ChangeReset follows when
// the partition returns.
//
// If the loop is slow, the watch reads from the nodes' history later. If that no longer reaches back, ChangeReset says so.
// The last pair has the error that ended the watch. That is Busy if a node serves too many watching clients.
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
// since the one before. Watches share the changes, so equal pointers mean equal changes. While the watch waits for its
// turn, batches may be empty. When ctx ends, a last batch has the exact position.
func (c *Client) WatchBatches(ctx context.Context, r Range, o WatchOptions) iter.Seq2[[]*Change, error] {
	return func(yield func([]*Change, error) bool) {
		if len(r.Separator) > 0 {
			yield(nil, kverr.New(kverr.BadRequest, "a watch has no folders: leave out the separator"))
			return
		}
		if len(r.Prefix) > ring.MaxKeyBytes {
			yield(nil, kverr.Newf(kverr.KeyTooLong, "the prefix is longer than a key can be: %d bytes", ring.MaxKeyBytes))
			return
		}
		if len(o.Since) == 0 && o.Absent == 0 && r.isClosedBy(c.Table().Settings.Fence) {
			yield(nil, restoring.ErrClosed)
			return
		}
		run := &watchRun{client: c, watch: newWatch(r, len(c.Table().Partitions)), yield: yield}
		run.skipsRenewals = o.SkipRenewals
		if o.Absent != 0 && run.scope.partitionCount == 1 {
			o.Since, run.reportsAbsence = run.currentScope().encode([]uint64{uint64(o.Absent)}), true
		}
		if err := run.run(ctx, o); !errors.Is(err, errConsumerStopped) {
			yield(nil, err)
		}
	}
}

// isClosedBy reports whether a fence closes all keys of r for a restore. That refuses a new watch, but not one that
// resumes, and nodes cannot tell them apart. A wider watch begins, because its caller needs the changes of other keys.
func (r *Range) isClosedBy(f ring.Fence) bool {
	from, to := r.bounds()
	if !restoring.ClosesRange(f, string(from), string(to)) {
		return false
	}
	for prefix := range restoring.Prefixes(f.Restoring) {
		end := prefixEnd([]byte(prefix))
		if string(from) >= prefix && (end == nil || to != nil && bytes.Compare(to, end) <= 0) {
			return true
		}
	}
	return f.Loading
}

func newWatch(r Range, partitions int) *watch {
	w := &watch{
		filter: keyfilter.Filter{Key: string(r.Prefix), Prefix: !r.isOneKey(), Values: r.Values},
		start:  bytes.Clone(r.Start), end: bytes.Clone(r.End), scope: positionScope{partitionCount: partitions}, ready: make(chan struct{}, 1),
	}
	if id, ok := r.onePartition(partitions); ok {
		w.scope = positionScope{firstPartition: id, partitionCount: 1}
	}
	return w
}

// Why a watch has left the hub, besides errors for its caller.
var (
	errConsumerStopped = errors.New("the caller has left the loop")
	errWatchBehind     = errors.New("the watch must resume from its position")
	errWatchReset      = errors.New("the history does not reach back")
	errCaughtUp        = errors.New("the listing of the present state continues")
)

// watchRun is the part of a watch that runs in the caller's goroutine.
type watchRun struct {
	*watch
	client         *Client
	yield          func([]*Change, error) bool
	reportsAbsence bool // see Change.Absence
}

// withAbsence returns the batch with Change.Absence.
func (w *watchRun) withAbsence(batch []*Change) []*Change {
	batch = slices.Clone(batch)
	for i, c := range batch {
		if at := w.currentScope().decode(c.Position); c.Kind == ChangeSynced && at != nil {
			batch[i] = &Change{Kind: ChangeSynced, Position: c.Position, Absence: Absence(at[0])}
		}
	}
	return batch
}

func (w *watchRun) send(batch ...*Change) error {
	if !w.yield(batch, nil) {
		return errConsumerStopped
	}
	return nil
}

// run sends events until the watch ends. It sends ChangeReset and the present state in four cases:
//   - The position is damaged, or belongs to another cluster or to other partitions (positionScope.decode).
//   - No in-sync replica has the entries after it: they are too old, or an operator has dropped them (watchHub.handleMissingEntries).
//   - The coordinators were restored, so sequence numbers may be used again (watchHub.applyMap).
//   - A partition returns that was offline when the watch began (watchHub.handleConfirmation).
func (w *watchRun) run(ctx context.Context, o WatchOptions) (err error) {
	switch {
	case o.Since != "":
		err = w.resume(ctx, o.Since)
	case o.Initial:
		err = w.sendState(ctx, ChangePosition)
	default:
		if w.resumeAt, err = w.startPosition(ctx); err == nil {
			w.synced = len(w.skippedPartitions()) == 0
			err = w.sendStart(ChangeSynced)
		}
	}
	for {
		switch {
		case err == nil || errors.Is(err, errWatchBehind):
			err = w.streamChanges(ctx)
		case errors.Is(err, errWatchReset):
			err = w.sendState(ctx, ChangeReset)
		default:
			return err
		}
	}
}

// resume begins at a position. It sends the rest of the present state, if the position lies within it.
func (w *watchRun) resume(ctx context.Context, since Position) error {
	w.resumeAt, w.stateCursor = since.split()
	if w.currentScope().decode(w.resumeAt) == nil {
		return errWatchReset
	}
	if err := w.send(&Change{Kind: ChangePosition, Position: since}); err != nil || w.stateCursor == nil {
		return err
	}
	return w.continueState(ctx)
}

// sendStart sends the position at which the watch begins. If that lacks partitions, the event is ChangeStalled.
func (w *watchRun) sendStart(kind ChangeKind) error {
	if skipped := w.skippedPartitions(); len(skipped) > 0 {
		kind, w.stall = ChangeStalled, newStall(w.client.cachedRing.Table(), skipped, w.scope.partitionCount, true)
	}
	return w.send(&Change{Kind: kind, Position: w.position(), Stall: w.stall})
}

// position returns the position of a watch that is not in the hub; empty: it has not begun.
func (w *watch) position() Position {
	if w.resumeAt == "" && w.stateCursor != nil {
		return NoPosition
	}
	return w.resumeAt.withStateCursor(w.stateCursor)
}

func (w *watchRun) currentScope() positionScope {
	return positionScope{historyIDOf(w.client.cachedRing.Table()), w.scope.firstPartition, w.scope.partitionCount}
}

// streamChanges sends the changes after w.resumeAt, until the watch leaves the hub.
func (w *watchRun) streamChanges(ctx context.Context) error {
	feeds := w.client.feeds
	if !feeds.addWatch(w.watch) {
		return errWatchReset
	}
	defer feeds.closeWatch(w.watch)
	for {
		var end error
		select {
		case <-w.ready:
		case <-ctx.Done():
			end = contextError(ctx)
		case <-w.client.closed:
			end = errClosed
		}
		batch, end := feeds.takeChanges(w.watch, end)
		if w.reportsAbsence {
			batch = w.withAbsence(batch)
		}
		if len(batch) > 0 && !w.yield(batch, nil) {
			return errConsumerStopped
		}
		if end != nil {
			return end
		}
		feeds.releaseChanges(w.watch)
	}
}
