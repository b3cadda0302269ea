package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"strconv"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/records"
	"github.com/kringdb/kring/cmd/internal/records/redis"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/internal/inorder"
	"github.com/kringdb/kring/internal/wording"
)

// RunRedis stores the keys of a source. Unless it may skip keys, it first checks that all of them fit. It fails if
// clients have written to the source meanwhile, and shows a line if that is not known.
func (i *Import) RunRedis(ctx context.Context, source *redis.Source, show func(text []byte) error) (err error) {
	if err := i.prepareSource(ctx, source); err != nil {
		return err
	}
	if !i.SkipUnfit {
		var found omissionCounts
		if _, err := i.checkRedis(ctx, source, found.countAndWarn(i.Notice)); err != nil {
			return err
		}
		if err := found.unfitError(false); err != nil {
			return err
		}
	}
	c := &redisCopier{Import: i, source: source, meter: i.NewMeter("", 0)}
	err = c.run(ctx)
	if ctx.Err() != nil {
		err = exit.ErrInterrupted
	}
	err = cmp.Or(err, c.readErr)
	c.meter.End(err)
	c.omitted.report(i.Notice)
	if err != nil {
		return err
	}
	switch changing := c.omitted.changing.Load(); {
	case changing > 0:
		return fmt.Errorf("the copy lacks %s that changed during each reading: stop the writers of the source, and import again",
			wording.Plural(int(changing), "key"))
	case c.storedKeys == 0 && c.omitted.unfit.Load() == 0 && len(source.Match) > 0:
		return errNoMatch
	case c.reading.Change == redis.Written:
		return errors.New("the source has changed during the import, so the copy may lack some of its writes: " +
			"stop its writers, import again, and check the copy with --compare")
	case c.reading.Change != redis.Unchanged:
		return show([]byte("the source may have changed during the import: stop its writers, import again, and check the copy with --compare\n"))
	}
	return nil
}

var errNoMatch = errors.New("no key of the source matches --match: a pattern must match the whole key, such as 'shop:*'")

// prepareSource gives the source the limits and the clock of the cluster.
func (i *Import) prepareSource(ctx context.Context, source *redis.Source) (err error) {
	if source.MaxValue, err = i.Target.MaxValue(ctx); err != nil {
		return err
	}
	source.ClusterClockOffset = i.Target.ClockOffset(ctx)
	return nil
}

// checkRedis passes all that does not fit to omit, and returns the number of the other keys.
func (i *Import) checkRedis(ctx context.Context, source *redis.Source, omit func(records.Omission) error) (keys int, err error) {
	meter := i.NewMeter("checked", 0)
	_, err = source.Read(ctx, redis.Sink{OnOmission: omit, OnProgress: func(n int) error {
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
	source     *redis.Source
	meter      Meter
	omitted    omissionCounts
	storedKeys uint64

	// Results of the reading.
	reading redis.Reading
	readErr error
}

// request is the records of one request, and what is done once they and all earlier ones are stored.
type request struct {
	records            []records.Record
	bytes              int
	keys               uint64
	hasCollectionParts bool // a collection continues in the next request, or from the last one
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
		c.storedKeys += r.keys
		c.meter.Add(r.keys, int64(r.bytes))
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
				r.err = c.Target.newSender(r.records).send(ctx)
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
		c.reading, c.readErr = c.source.Read(ctx, redis.Sink{
			OnOmission: c.omitted.warnOrFail(c.SkipUnfit, c.Notice),
			OnRecord: func(r records.Record) error {
				if next.bytes > 0 && next.bytes+len(r.Text) > maxRequestBytes {
					if err := send(); err != nil {
						return err
					}
				}
				next.records, next.bytes = append(next.records, r), next.bytes+len(r.Text)
				next.hasCollectionParts = next.hasCollectionParts || rest.IsNonFinalPart(r.Text)
				return nil
			},
			OnProgress: func(keys int) error {
				next.keys = uint64(keys)
				return send()
			},
		})
	}
}
