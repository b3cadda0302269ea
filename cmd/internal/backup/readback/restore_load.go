package readback

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/internal/tree"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const (
	defaultBatchKeys       = 8192
	maxBatchBytes          = 1 << 20
	progressReportInterval = 2 * time.Second
)

// loader is one pass over the keys of a restore.
type loader struct {
	*restoreRun
	totalKeys          int64
	ttlExtensionMillis uint64 // added to every expiry

	mu            sync.Mutex
	result        RestoreResult
	partitionDone []bool
	pendingTrees  pendingTreeSet
}

// loadKeys writes the keys. If all nodes restart meanwhile, their disks may have been set back. So it then checks all keys again.
func (r *restoreRun) loadKeys(ctx context.Context, counts []int64, result *RestoreResult) error {
	r.BatchKeys = cmp.Or(r.BatchKeys, defaultBatchKeys)
	if r.DryRun {
		l := r.newLoader(counts, result)
		err := l.restoreAll(ctx, counts)
		*result = l.result
		return err
	}
	for before := r.nodeStartIDs; ; {
		l := r.newLoader(counts, result)
		// From now on, no failure may open the range, and no other backup may complete it.
		if r.claim.note.GetUnwritten() || hasNoMoment(r.claim.note) {
			if err := r.reportProgress(ctx, r.firstPartition); err != nil {
				return l.reportInterruption(ctx, err)
			}
		}
		stop := l.startProgressReports(ctx)
		err := l.restoreAll(ctx, counts)
		stop()
		if err == nil {
			_, err = r.checkStillOwner(ctx)
		}
		if err != nil {
			return l.reportInterruption(ctx, err)
		}
		after := archive.FetchNodeStartIDs(ctx, r.cluster, r.RunOptions)
		if !before.AllEnded(after) {
			*result = l.result
			return nil
		}
		r.Notify("all nodes have restarted during the restore: checking the keys again")
		before, r.firstPartition, r.isResumed = after, len(counts), true
	}
}

func (r *restoreRun) newLoader(counts []int64, result *RestoreResult) *loader {
	l := &loader{restoreRun: r, totalKeys: sum(counts), partitionDone: make([]bool, len(counts)), result: *result}
	if r.ExtendTTL {
		l.ttlExtensionMillis = uint64(max(time.Since(r.dataMoment()).Milliseconds(), 0))
	}
	return l
}

// restoreAll restores all partitions. Small ones share a batch, because their keys may spread over all partitions of the cluster.
func (l *loader) restoreAll(ctx context.Context, counts []int64) error {
	bounds, keys := []int{0}, int64(0)
	maxKeys := min(int64(l.BatchKeys), l.totalKeys/int64(max(l.Parallel, 1))+1) // a few large values need all workers to fill a link
	for id := range counts {
		keys += counts[id]
		if id+1 == len(counts) || id+1 == l.firstPartition || keys+counts[id+1] > maxKeys {
			bounds, keys = append(bounds, id+1), 0
		}
	}
	err := archive.InParallel(ctx, l.Parallel, len(bounds)-1, func(ctx context.Context, i int) error { return l.restorePartitions(ctx, bounds[i], bounds[i+1]) })
	if err != nil {
		return err
	}
	return l.restoreTrees(ctx)
}

// reportInterruption records the last progress, and adds to err how to continue.
func (l *loader) reportInterruption(ctx context.Context, err error) error {
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), progressReportInterval)
	defer cancel()
	if _, lost := l.checkStillOwner(last); errors.Is(lost, errRangeLost) {
		return fmt.Errorf("%w\nThis run has written at least %d keys, and has not completed the restore",
			lost, l.result.Written)
	}
	if l.reportProgress(last, l.firstUnrestored()) != nil {
		l.Notify("the coordinators did not note the last progress: the next run repeats some keys")
	}
	var at string
	if moment := l.point.Moment; !l.At.IsZero() && !l.At.Equal(moment) { // an age selects another backup later
		at = ", with --at " + archive.FormatMoment(moment)
	}
	var closed string
	if l.claim.note.GetClosed() {
		closed = "\nUntil then, its range stays closed to clients. To open it with the keys that it has, run:\n" +
			abandonCommand(l.ToPrefix)
	}
	return fmt.Errorf("%w\nThe restore is not complete: %d of %d partitions are done, and this run has written "+
		"at least %d keys. Run the same command again to resume it%s%s",
		err, l.firstUnrestored(), len(l.partitionDone), l.result.Written, at, closed)
}

// startProgressReports sends the progress to the coordinators until stop is called. The restore continues without them.
func (l *loader) startProgressReports(ctx context.Context) (stop func()) {
	end := make(chan struct{}) // a canceled report could be decided after the last one
	var running sync.WaitGroup
	running.Go(func() {
		for {
			select {
			case <-end:
				return
			case <-time.After(progressReportInterval):
			}
			if err := l.reportProgress(ctx, l.firstUnrestored()); err != nil && ctx.Err() == nil {
				l.Notify(fmt.Sprintf("the coordinators did not note the progress: %v", err))
			}
		}
	})
	return func() {
		close(end)
		running.Wait()
	}
}

// firstUnrestored returns the first partition that is not restored.
func (l *loader) firstUnrestored() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.Index(l.partitionDone[l.firstPartition:], false); i >= 0 {
		return l.firstPartition + i
	}
	return len(l.partitionDone)
}

// restorePartitions restores the partitions from from up to to.
func (l *loader) restorePartitions(ctx context.Context, from, to int) error {
	send := l.send
	if to <= l.firstPartition && !l.Overwrite && !l.DryRun { // only a write makes sure that a key has the backup's value
		send = l.sendMissing
	}
	var batch []*record
	size, expired := 0, int64(0)
	for id := from; id < to; id++ {
		err := l.reader.walk(ctx, id, func(rec *record) error {
			from := rec.Key
			if tree.HiddenPrefixOf(from) != "" {
				return nil
			}
			if !l.rewriteKeyAndExpiry(rec) {
				expired++
				return nil
			}
			if l.staysClosed(rec.Key) {
				return nil
			}
			rec, err := archive.CloneRecord(rec) // with a prefix, each key of a batch may be of another page
			if err != nil || !l.DryRun && l.pendingTrees.addIfHead(rec, from) {
				return err
			}
			batch, size = append(batch, rec), size+rec.SizeVT()
			if len(batch) < l.BatchKeys && !knob.Reached("restore.batch-bytes", size, maxBatchBytes) {
				return nil
			}
			full := batch
			batch, size = nil, 0
			return send(ctx, full)
		})
		if err != nil {
			return err
		}
	}
	if err := send(ctx, batch); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.result.Expired += expired
	for id := from; id < to; id++ {
		l.partitionDone[id] = true
	}
	return nil
}

// rewriteKeyAndExpiry gives a record its new key and expiry. It returns false if the key has expired. Redis's messages end
// with their delivery, so they count as expired.
func (l *loader) rewriteKeyAndExpiry(rec *record) bool {
	if !slices.Equal(l.Prefix, l.ToPrefix) {
		rec.Key = slices.Concat(l.ToPrefix, rec.Key[len(l.Prefix):])
	}
	if bytes.HasPrefix(rec.Key, []byte(ownkeys.MessagesPrefix)) {
		return false
	}
	a := rec.Attributes
	if a.GetExpiresUnixMillis() == 0 {
		return true
	}
	a.ExpiresUnixMillis += min(l.ttlExtensionMillis, math.MaxUint64-a.ExpiresUnixMillis)
	return a.ExpiresUnixMillis > uint64(time.Now().UnixMilli())
}

// send writes a batch.
func (l *loader) send(ctx context.Context, batch []*record) error {
	return l.sendUntilAccepted(ctx, batch, l.DryRun, func(keys, existed int64) {
		if l.Overwrite {
			l.addToResult(RestoreResult{Written: keys, Replaced: existed})
		} else {
			l.addToResult(RestoreResult{Written: keys - existed, Kept: existed})
		}
	})
}

// sendMissing is send for keys that an earlier run has written. They may have been deleted since. It sends their values
// only if a key is missing.
func (l *loader) sendMissing(ctx context.Context, batch []*record) error {
	names, found := make([]*record, len(batch)), int64(0)
	for i, rec := range batch {
		names[i] = &record{Key: rec.Key}
	}
	if err := l.sendUntilAccepted(ctx, names, true, func(_, existed int64) { found += existed }); err != nil {
		return err
	}
	if found == int64(len(batch)) {
		l.addToResult(RestoreResult{Earlier: found})
		return nil
	}
	return l.sendUntilAccepted(ctx, batch, false, func(keys, existed int64) { l.addToResult(RestoreResult{Written: keys - existed, Earlier: existed}) })
}

// sendUntilAccepted sends records until none is postponed. It calls accepted after each answer.
func (l *loader) sendUntilAccepted(ctx context.Context, batch []*record, dryRun bool, accepted func(keys, existed int64)) error {
	for len(batch) > 0 {
		resp, err := l.cluster.RestoreKeys(ctx, &kringv1.RestoreKeysRequest{
			ClusterId: l.clusterID, Records: batch, Overwrite: l.Overwrite, DryRun: dryRun,
			Fence: l.claim.note.GetFence(),
		})
		if err != nil {
			return err
		}
		var again []*record
		for _, i := range resp.GetPostponed() {
			if i >= uint32(len(batch)) {
				return errors.New("the gateway postponed a key that it was not sent")
			}
			again = append(again, batch[i])
		}
		accepted(int64(len(batch)-len(again)), int64(resp.GetExisted()))
		batch = again
	}
	return nil
}

func (l *loader) addToResult(more RestoreResult) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &l.result
	r.Written, r.Replaced, r.Kept, r.Earlier = r.Written+more.Written, r.Replaced+more.Replaced, r.Kept+more.Kept, r.Earlier+more.Earlier
	phase := "restoring"
	if l.DryRun {
		phase = "comparing"
	}
	l.Progress(phase, r.Written+r.Kept+r.Earlier+r.Expired, l.totalKeys)
}
