// Package exportcut chooses the moment of an export, without delaying the writes to other keys.
//
// The cut of a backup makes all primaries hold their writes. An export needs only an instant at which its own keys have
// the state of its positions, so it reads the positions twice. If the logs have no change of its keys in between, those
// keys had that state when the first reading had ended, and the second had not begun.
//
// Expiry is no change: no client can tell when the log deletes a key whose time is up, and no pause would stop it.
//
// A transaction may have written some partitions before the first reading, and write others after the second. So in
// between, the export waits until the transactions that were decided before are complete.
package exportcut

import (
	"bytes"
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/role/restoring"
	"github.com/kringdb/kring/internal/tree"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

const (
	attemptsWithoutPause = 4
	// A pause usually ends when the writes in flight have committed. Its limit doubles with each attempt.
	minPauseDuration, maxPauseDuration = 250 * time.Millisecond, time.Second
	minPollInterval, maxPollInterval   = 500 * time.Microsecond, 20 * time.Millisecond
)

// ErrNoQuietInstant means that the keys did not stop changing. Its caller may try again.
var ErrNoQuietInstant = kverr.Retry(kverr.Busy, maxPauseDuration, "the keys of the export keep changing: try again")

// Cluster has the calls of client.Backups that a cut needs.
type Cluster interface {
	Positions(ctx context.Context, req *kringv1.BackupPositionsRequest) (*kringv1.BackupPositions, error)
	ReadLogs(ctx context.Context, req *kringv1.ReadLogsRequest) (*kringv1.LogPages, error)
	PauseWrites(ctx context.Context, req *kringv1.HoldWritesRequest) error
}

// Cutter takes cuts for the keys with one prefix.
type Cutter struct {
	Cluster Cluster
	Prefix  []byte
	// AdmitPause is called before each pause, and may wait or refuse it.
	AdmitPause func(context.Context) error
}

// Take returns positions at which the keys have the state of one moment, or ErrNoQuietInstant.
func (c *Cutter) Take(ctx context.Context) (*kringv1.BackupPositions, error) {
	for range attemptsWithoutPause {
		if cut, err := c.attempt(ctx); cut != nil || err != nil {
			return cut, err
		}
	}
	for limit := minPauseDuration; limit <= maxPauseDuration; limit *= 2 {
		if err := c.AdmitPause(ctx); err != nil {
			return nil, err
		}
		if len(c.Prefix) == 0 { // all writes must wait, and a backup's cut holds them for the shortest time
			return c.Cluster.Positions(ctx, &kringv1.BackupPositionsRequest{Exact: true})
		}
		if cut, err := c.attemptInPause(ctx, limit); cut != nil || err != nil {
			return cut, err
		}
	}
	return nil, ErrNoQuietInstant
}

// attemptInPause repeats attempts while clients cannot write the keys. It returns nil if none succeeds within limit.
func (c *Cutter) attemptInPause(ctx context.Context, limit time.Duration) (cut *kringv1.BackupPositions, err error) {
	id, end := rand.Uint64()|1, time.Now().Add(limit)
	defer func() {
		ending, cancel := context.WithDeadline(context.WithoutCancel(ctx), end)
		defer cancel()
		// A node that misses this call ends its pause at the limit, and the cut does not depend on it.
		_ = c.Cluster.PauseWrites(ending, &kringv1.HoldWritesRequest{Hold: id, Prefix: c.Prefix})
	}()
	err = c.Cluster.PauseWrites(ctx, &kringv1.HoldWritesRequest{
		Hold: id, Prefix: c.Prefix, Millis: uint32(limit.Milliseconds()),
	})
	for wait := newPollBackoff(); err == nil && time.Now().Before(end); {
		if cut, err = c.attempt(ctx); cut != nil || !backoff.Sleep(ctx, wait.NextWithoutJitter()) {
			break
		}
	}
	return cut, err
}

func newPollBackoff() backoff.Backoff {
	return backoff.Backoff{Base: minPollInterval, Max: maxPollInterval}
}

// attempt returns a cut, or nil if the keys may have changed meanwhile.
func (c *Cutter) attempt(ctx context.Context) (*kringv1.BackupPositions, error) {
	first, err := c.positions(ctx)
	if err != nil {
		return nil, err
	}
	if err := c.awaitTransactions(ctx); err != nil {
		return nil, err
	}
	last, err := c.positions(ctx)
	if err != nil {
		return nil, err
	}
	if changed, err := c.mayHaveChanged(ctx, first, last); changed || err != nil {
		return nil, err
	}
	last.Restoring = []byte(restoring.ClosedIn(string(first.GetRestoring()), string(last.GetRestoring())))
	return last, nil
}

// positions makes the nodes keep no more of their logs, because the export's other calls have done that.
func (c *Cutter) positions(ctx context.Context) (*kringv1.BackupPositions, error) {
	return c.Cluster.Positions(ctx, &kringv1.BackupPositionsRequest{Stream: true})
}

// awaitTransactions returns when all partitions have the writes of the transactions that were decided before the call.
func (c *Cutter) awaitTransactions(ctx context.Context) error {
	before, err := c.positions(ctx)
	isEarlier := func(p *kringv1.BackupPosition) bool {
		return p.GetUnsettled() != 0 && p.GetUnsettled() <= before.GetPartitions()[p.GetPartition()].GetSeq()
	}
	for now, wait := before, newPollBackoff(); err == nil && slices.ContainsFunc(now.GetPartitions(), isEarlier); {
		if !backoff.Sleep(ctx, wait.NextWithoutJitter()) {
			return context.Cause(ctx)
		}
		now, err = c.positions(ctx)
	}
	return err
}

// mayHaveChanged returns false if the logs prove that no key has changed between two readings of the positions.
func (c *Cutter) mayHaveChanged(ctx context.Context, first, last *kringv1.BackupPositions) (bool, error) {
	req := &kringv1.ReadLogsRequest{ClusterId: last.GetClusterId()}
	ranges := map[uint32]*kringv1.LogRange{}
	for id, to := range last.GetPartitions() {
		switch from := first.GetPartitions()[id]; {
		case from.GetSeqFloor() != to.GetSeqFloor() || from.GetSeq() > to.GetSeq():
			return true, nil
		case from.GetSeq() < to.GetSeq():
			r := &kringv1.LogRange{Partition: uint32(id), Since: from.Seq, Until: to.Seq, MarkSeq: from.Seq}
			r.WithoutExpiries = true
			req.Ranges, ranges[r.Partition] = append(req.Ranges, r), r
		}
	}
	for len(req.Ranges) > 0 {
		resp, err := c.Cluster.ReadLogs(ctx, req)
		if err != nil {
			return false, err
		}
		for _, page := range resp.GetPages() {
			var changes kringv1.BackupRecords
			if err := changes.UnmarshalVTUnsafe(page.GetRecords()); err != nil {
				return false, err
			}
			if page.GetTrimmed() || slices.ContainsFunc(changes.GetRecords(), c.isExported) {
				return true, nil
			}
			r := ranges[page.GetPartition()]
			r.Since, r.MarkSeq = page.GetSeq(), page.GetSeq()
		}
		req.Ranges = slices.DeleteFunc(req.Ranges, func(r *kringv1.LogRange) bool { return r.Since >= r.Until })
	}
	return false, nil
}

// isExported ignores the pages of collections, because a collection changes only with its head.
func (c *Cutter) isExported(r *kringv1.BackupRecord) bool {
	return bytes.HasPrefix(r.GetKey(), c.Prefix) && tree.HiddenPrefixOf(r.GetKey()) == ""
}
