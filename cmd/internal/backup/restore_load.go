package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const (
	batchKeys  = 8192
	batchBytes = 1 << 20
	noteEvery  = 2 * time.Second
)

// loader writes the keys of a restore.
type loader struct {
	*restoring
	total int64  // keys
	age   uint64 // milliseconds to add to every expiry

	mu       sync.Mutex
	result   Restored
	restored []bool // by partition
}

func (r *restoring) load(ctx context.Context, counts []int64) (*Restored, error) {
	r.batchKeys = cmp.Or(r.batchKeys, batchKeys)
	l := &loader{restoring: r, total: sum(counts), restored: make([]bool, len(counts)), result: Restored{Moment: r.reader.m.Moment, DryRun: r.DryRun}}
	if r.ExtendTTL {
		l.age = uint64(max(time.Since(r.reader.m.Moment).Milliseconds(), 0))
	}
	// Small partitions share a batch, because their keys may spread over all partitions of the cluster.
	bounds, keys := []int{r.first}, int64(0)
	for id := r.first; id < len(counts); id++ {
		if keys += counts[id]; id+1 == len(counts) || keys+counts[id+1] > int64(r.batchKeys) {
			bounds, keys = append(bounds, id+1), 0
		}
	}
	write := func(ctx context.Context, i int) error { return l.partitions(ctx, bounds[i], bounds[i+1]) }
	if r.DryRun {
		return &l.result, each(ctx, r.Parallel, len(bounds)-1, write)
	}
	stop := l.report(ctx)
	err := each(ctx, r.Parallel, len(bounds)-1, write)
	stop()
	if err != nil {
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), noteEvery)
		defer cancel()
		if r.note(last, l.done(), false) != nil {
			r.Say("the coordinators did not note the last progress: the next run repeats some keys")
		}
		var at string
		if moment := l.result.Moment; !r.At.IsZero() && !r.At.Equal(moment) { // an age selects another backup later
			at = ", with --at " + Stamp(moment)
		}
		return nil, fmt.Errorf("%w\nThe restore is not complete: %d of %d partitions are done, and this run has written at least %d keys. "+
			"Run the same command again to resume it%s", err, l.done(), len(counts), l.result.Written, at)
	}
	if err := r.note(ctx, len(counts), true); err != nil {
		return nil, fmt.Errorf("%w\nAll keys are restored, but the coordinators have not noted that. Run the same command again", err)
	}
	return &l.result, nil
}

// report sends the progress to the coordinators until stop is called. The restore continues without them.
func (l *loader) report(ctx context.Context) (stop func()) {
	end := make(chan struct{}) // a canceled note could be decided after the last one
	var running sync.WaitGroup
	running.Go(func() {
		for {
			select {
			case <-end:
				return
			case <-time.After(noteEvery):
			}
			if err := l.note(ctx, l.done(), false); err != nil && ctx.Err() == nil {
				l.Say(fmt.Sprintf("the coordinators did not note the progress: %v", err))
			}
		}
	})
	return func() {
		close(end)
		running.Wait()
	}
}

// done returns the first partition that is not restored.
func (l *loader) done() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.Index(l.restored[l.first:], false); i >= 0 {
		return l.first + i
	}
	return len(l.restored)
}

// partitions restores the partitions from from up to to.
func (l *loader) partitions(ctx context.Context, from, to int) error {
	var batch []*record
	size, expired := 0, int64(0)
	for id := from; id < to; id++ {
		err := l.reader.walk(ctx, id, func(rec *record) error {
			if !l.adapt(rec) {
				expired++
				return nil
			}
			rec, err := detach(rec) // with a prefix, each key of a batch may be of another page
			if err != nil {
				return err
			}
			if batch, size = append(batch, rec), size+rec.SizeVT(); len(batch) < l.batchKeys && size < batchBytes {
				return nil
			}
			full := batch
			batch, size = nil, 0
			return l.send(ctx, full)
		})
		if err != nil {
			return err
		}
	}
	if err := l.send(ctx, batch); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.result.Expired += expired
	for id := from; id < to; id++ {
		l.restored[id] = true
	}
	return nil
}

// adapt gives a record its new key and expiry. It returns false if the key has expired.
func (l *loader) adapt(rec *record) bool {
	if !slices.Equal(l.Prefix, l.ToPrefix) {
		rec.Key = slices.Concat(l.ToPrefix, rec.Key[len(l.Prefix):])
	}
	a := rec.Attributes
	if a.GetExpiresUnixMillis() == 0 {
		return true
	}
	a.ExpiresUnixMillis += min(l.age, math.MaxUint64-a.ExpiresUnixMillis)
	return a.ExpiresUnixMillis > uint64(time.Now().UnixMilli())
}

func (l *loader) send(ctx context.Context, batch []*record) error {
	for len(batch) > 0 {
		resp, err := l.cluster.RestoreKeys(ctx, &kringv1.RestoreKeysRequest{ClusterId: l.id, Records: batch, Overwrite: l.Overwrite, DryRun: l.DryRun})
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
		l.count(int64(len(batch)-len(again)), int64(resp.GetExisted()))
		batch = again
	}
	return nil
}

func (l *loader) count(keys, existed int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &l.result
	if l.Overwrite {
		r.Written, r.Replaced = r.Written+keys, r.Replaced+existed
	} else {
		r.Written, r.Kept = r.Written+keys-existed, r.Kept+existed
	}
	phase := "restoring"
	if l.DryRun {
		phase = "comparing"
	}
	l.Progress(phase, r.Written+r.Kept+r.Expired, l.total)
}
