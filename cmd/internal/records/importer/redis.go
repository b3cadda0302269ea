package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"strconv"
	"strings"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/records"
	"github.com/kringdb/kring/cmd/internal/records/redis"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/internal/inorder"
	"github.com/kringdb/kring/internal/wording"
	"github.com/kringdb/kring/ring"
)

// RunRedis stores the keys of a source. Unless it resumes or may skip keys, it first checks that all of them fit. If the source
// has changed meanwhile, it shows that as its result.
func (i *Import) RunRedis(ctx context.Context, source *redis.Source, show func(text []byte) error) (err error) {
	if err := i.prepareSource(ctx, source); err != nil {
		return err
	}
	progress := &progressFile{path: progressPath(source.Address), Options: i.Fingerprint}
	if err := progress.load(ctx, i.Target, i.Notice); err != nil {
		return err
	}
	if progress.Records == 0 && !i.SkipUnfit {
		var found omissionCounts
		if _, err := i.checkRedis(ctx, source, found.countAndWarn(i.Notice)); err != nil {
			return err
		}
		if err := found.unfitError(false); err != nil {
			return err
		}
	}
	c := &redisCopier{Import: i, source: source, progress: progress, startPosition: progress.Position, meter: i.NewMeter("", 0)}
	c.omitted.unfit.Store(progress.Unfit)
	c.omitted.changing.Store(progress.Changing)
	err = c.run(ctx)
	if ctx.Err() != nil {
		err = exit.ErrInterrupted
	}
	err = cmp.Or(err, c.readErr)
	c.meter.End(err)
	c.omitted.report(i.Notice)
	if err != nil {
		return progress.saveAfterError(err)
	}
	if err := progress.remove(); err != nil { // the next run must read all keys again
		return err
	}
	switch changing := c.omitted.changing.Load(); {
	case changing > 0:
		return fmt.Errorf("the copy lacks %s that changed during each reading: stop the writers of the source, and import again",
			wording.Plural(int(changing), "key"))
	case progress.Records == 0 && c.omitted.unfit.Load() == 0 && len(source.Match) > 0:
		return errNoMatch
	case c.sourceChange != redis.Unchanged:
		return show([]byte("the source may have changed during the import: stop its writers, import again, and check the copy with --compare\n"))
	}
	return nil
}

var errNoMatch = errors.New("no key of the source matches --match: a pattern must match the whole key, such as 'shop:*'")

// progressPath returns the name of the progress file in the working directory.
func progressPath(a redis.Address) string {
	return "redis-" + strings.NewReplacer(":", "-", "/", "-", "[", "", "]", "").Replace(a.String()) + ".progress"
}

// prepareSource gives the source the limits and the clock of the cluster.
func (i *Import) prepareSource(ctx context.Context, source *redis.Source) (err error) {
	if source.MaxValue, err = i.Target.MaxValue(ctx); err != nil {
		return err
	}
	if level := i.Target.cachedCluster.Level; level != nil && level.Level < ring.TreeLevel {
		return fmt.Errorf("an import from Redis needs cluster level %d: once all members run this release, run 'kring level raise'", ring.TreeLevel)
	}
	source.ClusterClockOffset = i.Target.ClockOffset(ctx)
	return nil
}

// checkRedis passes all that does not fit to omit, and returns the number of the other keys.
func (i *Import) checkRedis(ctx context.Context, source *redis.Source, omit func(records.Omission) error) (keys int, err error) {
	meter := i.NewMeter("checked", 0)
	_, err = source.Read(ctx, redis.Position{}, redis.Sink{OnOmission: omit, OnProgress: func(n int, _ redis.Position) error {
		keys += n
		meter.Add(uint64(n), 0)
		return nil
	}})
	meter.End(err)
	return keys, err
}

// PreviewRedis reads a whole source, and shows all that does not fit.
func (i *Import) PreviewRedis(ctx context.Context, source *redis.Source, show func(text []byte) error) error {
	if err := i.prepareSource(ctx, source); err != nil {
		return err
	}
	var found omissionCounts
	keys, err := i.checkRedis(ctx, source, found.countAndList(show))
	if err != nil {
		return err
	}
	if keys == 0 && found.unfit.Load() == 0 && len(source.Match) > 0 {
		return errNoMatch
	}
	i.Notice(wording.Plural(keys, "key") + " would fit; nothing was stored")
	return found.unfitError(i.SkipUnfit)
}

// maxConcurrentRequests keeps the gateway busy while the last lines of a request wait for their disks.
const maxConcurrentRequests = 4

// redisCopier stores the records of a source in several requests at once.
type redisCopier struct {
	*Import
	source        *redis.Source
	startPosition redis.Position
	progress      *progressFile
	meter         Meter
	omitted       omissionCounts

	// Results of the reading.
	sourceChange redis.Change
	readErr      error
}

// request is the records of one request, and what is done once they and all earlier ones are stored.
type request struct {
	records            []records.Record
	bytes              int
	keys               uint64
	hasCollectionParts bool            // a collection continues in the next request, or from the last one
	endPosition        *redis.Position // nil: the position has not advanced
	unfit, changing    int64           // omissions up to endPosition
	err                error
}

var errStopped = errors.New("a request has failed")

// run copies until the source ends or a request fails. A failure also ends the reading, because the next request may be hours away.
func (c *redisCopier) run(ctx context.Context) error {
	reading, stop := context.WithCancel(ctx)
	defer stop()
	deliver := func(r *request) error {
		if r.err != nil {
			stop()
			return r.err
		}
		c.recordProgress(r)
		return nil
	}
	limit := inorder.Limit{Tasks: maxConcurrentRequests, Bytes: maxConcurrentRequests * maxRequestBytes}
	return inorder.Run(ctx, limit, c.tasks(reading), deliver, func() error { return nil })
}

// tasks reads the source, and yields a task for each request.
func (c *redisCopier) tasks(ctx context.Context) iter.Seq[inorder.Task[*request]] {
	return func(yield func(inorder.Task[*request]) bool) {
		next, number := &request{}, 0
		send := func() error {
			r := next
			number++
			task := inorder.Task[*request]{Key: strconv.Itoa(number), Bytes: int64(r.bytes), Run: func(ctx context.Context) *request {
				s := batchSender{client: c.Target.Client, timeout: c.Target.Timeout, records: r.records, stored: make([]bool, len(r.records))}
				r.err = s.send(ctx)
				return r
			}}
			if r.hasCollectionParts {
				task.Key = "parts" // these requests run in their order
			}
			next = &request{hasCollectionParts: len(r.records) > 0 && rest.IsNonFinalPart(r.records[len(r.records)-1].Text)}
			if !yield(task) {
				return errStopped
			}
			return nil
		}
		c.sourceChange, c.readErr = c.source.Read(ctx, c.startPosition, redis.Sink{
			OnOmission: c.omitted.warnOrFail(c.SkipUnfit, c.Notice),
			OnRecord: func(r records.Record) error {
				next.records, next.bytes = append(next.records, r), next.bytes+len(r.Text)
				next.hasCollectionParts = next.hasCollectionParts || rest.IsNonFinalPart(r.Text)
				if next.bytes < maxRequestBytes {
					return nil
				}
				return send()
			},
			OnProgress: func(keys int, at redis.Position) error {
				next.keys, next.endPosition, next.unfit, next.changing = uint64(keys), &at, c.omitted.unfit.Load(), c.omitted.changing.Load()
				return send()
			},
		})
	}
}

// recordProgress records the progress of a request that is stored.
func (c *redisCopier) recordProgress(r *request) {
	c.meter.Add(r.keys, int64(r.bytes))
	if r.endPosition != nil {
		c.progress.Records, c.progress.Position, c.progress.Unfit, c.progress.Changing = c.progress.Records+r.keys, *r.endPosition, r.unfit, r.changing
		c.progress.maybeSave(c.Notice)
	}
}
