package redis

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// commit writes the attempt's changes and messages, on the condition that the keys that it has used and the watched
// keys are unchanged.
//
// An attempt without changes also confirms its keys, unless one request has read them all. Its answers could otherwise come
// from different moments. That includes errors, because a script can fail on a state that never existed.
func (at *attempt) commit(watched map[string]client.Condition) error {
	var pages pageWrites
	ops, writes, err := at.buildCommitOps(watched, &pages)
	if err != nil {
		return err
	}
	ops = pages.appendOps(ops)
	switch {
	case len(at.messages) > 0 && len(ops) == 0:
		at.firstReceipt, err = at.broker.Publish(at.ctx, at.messages, at.txnBytes)
	case len(at.messages) > 0:
		// The first key's partition decides the transaction, and locks none of its keys. So publishers do not wait for each other.
		at.firstReceipt, err = at.broker.Send(at.messages, func(op client.Op) error { return at.writeConditionally(slices.Insert(ops, 0, op), watched) })
	case len(ops) == 0 || !writes && at.readCount <= 1 && len(watched) == 0:
	default:
		err = at.writeConditionally(ops, watched)
	}
	if err == nil && writes {
		at.afterCommit(&pages)
	}
	if !writes && !errors.Is(err, errWatchFailed) {
		return asReadError(err)
	}
	return err
}

// buildCommitOps returns the operations on the attempt's keys, and adds their pages to f. A reserved key comes first, because the first
// key's partition holds no lock while it waits for the others.
func (at *attempt) buildCommitOps(watched map[string]client.Condition, f *pageWrites) (ops []client.Op, writes bool, err error) {
	ops, writes = make([]client.Op, 0, at.opCount()), len(at.messages) > 0
	reserved := make(map[string]bool, len(at.reservedKeys))
	for _, key := range at.reservedKeys {
		reserved[key] = true
	}
	guarded := at.guardConditions()
	for key, s := range at.keyStates {
		if key == layout.EmptyKey {
			continue
		}
		op := s.commitOp(key, f)
		condition, isWatched := watched[key]
		switch {
		case isWatched && s.fetched && s.version != versionOf(&condition):
			return nil, false, errWatchFailed
		case isWatched:
			op.Options = append(op.Options, client.If(condition))
		case guarded[key].IfAbsent:
			op.Options = append(op.Options, client.If(guarded[key]))
		case s.inReadSet:
			op.Options = append(op.Options, client.IfVersion(s.version))
		case op.Kind == client.OpCheck && (!s.fetched || !reserved[key]):
			continue
		case op.Kind == client.OpCheck: // only to end the key's reservation
			op.Options = append(op.Options, client.IfVersion(s.version))
		}
		ops, writes = append(ops, op), writes || op.Kind != client.OpCheck
		if reserved[key] {
			ops[0], ops[len(ops)-1] = op, ops[0]
		}
	}
	return ops, writes, nil
}

// writeConditionally is writeOps, and tells a changed key of WATCH from other conflicts.
func (at *attempt) writeConditionally(ops []client.Op, watched map[string]client.Condition) error {
	results, err := at.writeOps(ops)
	if at.holdsReservation && (err == nil || slices.ContainsFunc(ops, func(op client.Op) bool { return op.Kind != client.OpCheck })) {
		at.holdsReservation = false // a write ends the reservation even if it fails, but checks stop at the first partition that has changed
	}
	if kverr.CodeOf(err) != kverr.PreconditionFailed {
		return err
	}
	var changed []string
	for i := range results {
		key := resp.Text(ops[i].Key)
		switch _, isWatched := watched[key]; {
		case results[i].Err == nil:
		case !isWatched:
			changed = append(changed, key)
		case kverr.As(results[i].Err).Version != 0:
			return errWatchFailed
		default:
			if err := at.recheckWatchedAbsence(watched, key); err != nil {
				return err
			}
		}
	}
	return at.recordConflict(changed...)
}

// recheckWatchedAbsence handles a watched key that is absent, and whose condition has failed. A primary remembers only the newest deletes,
// and none from before a failover. Some clients take a failed EXEC as proof that the key exists, and drop their job. So the
// partition's history decides.
func (at *attempt) recheckWatchedAbsence(watched map[string]client.Condition, key string) error {
	since := watched[key].AbsentSince
	if since == 0 {
		return errWatchFailed
	}
	for changes, err := range at.Client.WatchBatches(at.ctx, client.OneKey(resp.Bytes(key)), client.WatchOptions{Absent: since}) {
		if err != nil {
			return asReadError(err)
		}
		for _, change := range changes {
			switch change.Kind {
			case client.ChangePut, client.ChangeDelete, client.ChangeReset: // a commit that creates and deletes a key logs only the delete
				return errWatchFailed
			case client.ChangeSynced:
				watched[key] = client.Condition{IfAbsent: true, AbsentSince: max(change.Absence, since)}
				return nil
			}
		}
	}
	return errWaitedTooLong
}

// versionOf returns the version that a condition of WATCH requires; 0: the key must be absent.
func versionOf(c *client.Condition) uint64 {
	if len(c.IfVersions) == 0 {
		return 0
	}
	return c.IfVersions[0]
}

// pendingCommit is the error of a commit that continues after its attempt's time. Only blocking commands wait for its outcome.
type pendingCommit struct {
	done    chan struct{}
	results []client.OpResult
	err     error
}

var errCommitUnconfirmed = kverr.New(kverr.OutcomeUnknown, "the cluster has not confirmed the write in time")

func (*pendingCommit) Error() string { return errCommitUnconfirmed.Error() }
func (*pendingCommit) Unwrap() error { return errCommitUnconfirmed }

// awaitCommit returns the final outcome of an attempt that has ended with err.
func awaitCommit(err error) error {
	late, ok := errors.AsType[*pendingCommit](err)
	if !ok {
		return err
	}
	<-late.done
	if kverr.CodeOf(late.err) == kverr.PreconditionFailed {
		return errConflict
	}
	return late.err
}

func (at *attempt) writeOps(ops []client.Op) ([]client.OpResult, error) {
	if !at.poppedElement {
		return at.sendOps(at.ctx, ops)
	}
	late := &pendingCommit{done: make(chan struct{})}
	at.backgroundGroup.Go(func() {
		defer close(late.done)
		ctx, cancel := context.WithTimeout(at.Server.ctx, max(blockingRetryTimeout, at.timeout()))
		defer cancel()
		late.results, late.err = at.sendOps(ctx, ops)
	})
	select {
	case <-late.done:
		return late.results, late.err
	case <-at.ctx.Done():
		return nil, late
	}
}

func (at *attempt) sendOps(ctx context.Context, ops []client.Op) ([]client.OpResult, error) {
	op := &ops[0]
	// A plain delete of an absent key logs nothing, so WATCH would miss that the key has existed within this attempt.
	s := at.keyStates[resp.Text(op.Key)]
	deletesAbsent := op.Kind == client.OpDelete && (s == nil || s.version == 0)
	// Only a transaction can mark a renewal, but the largest values fit into none.
	renews := s != nil && s.entry.ValueUnchanged() && at.txnBytes <= client.MaxAtomicBytes
	if len(ops) > 1 || renews || op.Kind == client.OpCheck || deletesAbsent {
		return at.Client.Atomic(ctx, ops, append(at.hints.bulk.txnOptions(), client.Reserve(at.reservation))...)
	}
	if at.reservation != 0 {
		op.Options = append(op.Options, client.Reserve(at.reservation))
	}
	var err error
	if op.Kind == client.OpPut {
		_, err = at.Client.Put(ctx, op.Key, op.Value, op.Options...)
	} else {
		_, err = at.Client.Delete(ctx, op.Key, op.Options...)
	}
	if err != nil {
		return []client.OpResult{{Err: err}}, err
	}
	return nil, nil
}

// commitOp returns what the commit does with a key, without its condition. It adds the pages of a tree to f.
func (s *keyState) commitOp(key string, f *pageWrites) client.Op {
	op, e := client.Op{Kind: client.OpCheck, Key: resp.Bytes(key)}, s.entry
	if !s.changed {
		return op
	}
	if e == nil {
		op.Kind = client.OpDelete
		return op
	}
	if t := e.Tree(); t != nil && t.LeavesGarbage() {
		f.treesWithGarbage = append(f.treesWithGarbage, t.Name)
	}
	value, pages := e.Flush(key)
	op.Kind, op.Value, f.writes = client.OpPut, value, append(f.writes, pages...)
	if e.ValueUnchanged() {
		op.Options = append(op.Options, client.Renewal())
	}
	var attributes client.Attributes
	if origin, ok := e.StoredAttributes.(*client.Attributes); ok {
		// The key keeps what a REST client has stored with it. A default TTL applies only to a new value.
		attributes, op.Options = *origin, append(op.Options, client.NoDefaultTTL())
		attributes.Expires = time.Time{}
	}
	if e.Type != command.String {
		attributes.ContentType = e.ContentType()
	}
	switch {
	case e.Expiry.Relative:
		op.Options = append(op.Options, client.TTL(time.Duration(e.Expiry.RemainingMillis)*time.Millisecond))
	case e.Expiry.AtMillis != 0:
		attributes.Expires = time.UnixMilli(e.Expiry.AtMillis)
	}
	if e.StoredAttributes != nil || e.Type != command.String || !attributes.Expires.IsZero() {
		op.Options = append(op.Options, client.WithAttributes(attributes))
	}
	return op
}

// attributeBytes returns the size of the attributes that an entry keeps.
func attributeBytes(e *command.Entry) (bytes int) {
	const perField = 8
	if origin, ok := e.StoredAttributes.(*client.Attributes); ok {
		bytes = len(origin.ContentType) + len(origin.ContentEncoding)
		for name, value := range origin.Metadata {
			bytes += len(name) + len(value) + perField
		}
	}
	return bytes
}
