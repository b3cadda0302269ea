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
	if err := i.prepare(ctx, source); err != nil {
		return err
	}
	place := &progressFile{path: progressPath(source.Address), Options: i.Fingerprint}
	if err := place.load(ctx, i.Target, i.Notice); err != nil {
		return err
	}
	if place.Records == 0 && !i.SkipUnfit {
		var found omissions
		if _, err := i.checkRedis(ctx, source, found.naming(i.Notice)); err != nil {
			return err
		}
		if err := found.verdict(false); err != nil {
			return err
		}
	}
	c := &copying{Import: i, source: source, place: place, from: place.Position, meter: i.NewMeter("", 0)}
	c.left.unfit.Store(place.Unfit)
	c.left.changing.Store(place.Changing)
	err = c.run(ctx)
	if ctx.Err() != nil {
		err = exit.ErrInterrupted
	}
	err = cmp.Or(err, c.readErr)
	c.meter.End(err)
	c.left.report(i.Notice)
	if err != nil {
		return place.keep(err)
	}
	if err := place.remove(); err != nil { // the next run must read all keys again
		return err
	}
	switch changing := c.left.changing.Load(); {
	case changing > 0:
		return fmt.Errorf("the copy lacks %s that changed during each reading: stop the writers of the source, and import again",
			wording.Plural(int(changing), "key"))
	case place.Records == 0 && c.left.unfit.Load() == 0 && len(source.Match) > 0:
		return errNoMatch
	case c.change != redis.Unchanged:
		return show([]byte("the source may have changed during the import: stop its writers, import again, and check the copy with --compare\n"))
	}
	return nil
}

var errNoMatch = errors.New("no key of the source matches --match: a pattern must match the whole key, such as 'shop:*'")

// progressPath returns the name of the progress file in the working directory.
func progressPath(a redis.Address) string {
	return "redis-" + strings.NewReplacer(":", "-", "/", "-", "[", "", "]", "").Replace(a.String()) + ".progress"
}

// prepare gives the source the limits and the clock of the cluster.
func (i *Import) prepare(ctx context.Context, source *redis.Source) (err error) {
	if source.MaxValue, err = i.Target.MaxValue(ctx); err != nil {
		return err
	}
	if level := i.Target.known.Level; level != nil && level.Level < ring.TreeLevel {
		return fmt.Errorf("an import from Redis needs cluster level %d: once all members run this release, run 'kring level raise'", ring.TreeLevel)
	}
	source.ClusterAhead = i.Target.Ahead(ctx)
	return nil
}

// checkRedis passes all that does not fit to omit, and returns the number of the other keys.
func (i *Import) checkRedis(ctx context.Context, source *redis.Source, omit func(records.Omission) error) (keys int, err error) {
	meter := i.NewMeter("checked", 0)
	_, err = source.Read(ctx, redis.Position{}, redis.Sink{Omit: omit, Passed: func(n int, _ redis.Position) error {
		keys += n
		meter.Add(uint64(n), 0)
		return nil
	}})
	meter.End(err)
	return keys, err
}

// PreviewRedis reads a whole source, and shows all that does not fit.
func (i *Import) PreviewRedis(ctx context.Context, source *redis.Source, show func(text []byte) error) error {
	if err := i.prepare(ctx, source); err != nil {
		return err
	}
	var found omissions
	keys, err := i.checkRedis(ctx, source, found.listing(show))
	if err != nil {
		return err
	}
	if keys == 0 && found.unfit.Load() == 0 && len(source.Match) > 0 {
		return errNoMatch
	}
	i.Notice(wording.Plural(keys, "key") + " would fit; nothing was stored")
	return found.verdict(i.SkipUnfit)
}

// requestsAtOnce keeps the gateway busy while the last lines of a request wait for their disks.
const requestsAtOnce = 4

// copying stores the records of a source in several requests at once.
type copying struct {
	*Import
	source *redis.Source
	from   redis.Position
	place  *progressFile
	meter  Meter
	left   omissions

	// Results of the reading.
	change  redis.Change
	readErr error
}

// request is the records of one request, and what is done once they and all earlier ones are stored.
type request struct {
	records         []records.Record
	bytes           int
	keys            uint64
	parts           bool            // a collection continues in the next request, or from the last one
	reached         *redis.Position // nil: the position has not advanced
	unfit, changing int64           // omissions up to reached
	err             error
}

var errStopped = errors.New("a request has failed")

// run copies until the source ends or a request fails. A failure also ends the reading, because the next request may be hours away.
func (c *copying) run(ctx context.Context) error {
	reading, stop := context.WithCancel(ctx)
	defer stop()
	deliver := func(r *request) error {
		if r.err != nil {
			stop()
			return r.err
		}
		c.note(r)
		return nil
	}
	limit := inorder.Limit{Tasks: requestsAtOnce, Bytes: requestsAtOnce * requestBytes}
	return inorder.Run(ctx, limit, c.tasks(reading), deliver, func() error { return nil })
}

// tasks reads the source, and yields a task for each request.
func (c *copying) tasks(ctx context.Context) iter.Seq[inorder.Task[*request]] {
	return func(yield func(inorder.Task[*request]) bool) {
		next, number := &request{}, 0
		send := func() error {
			r := next
			number++
			task := inorder.Task[*request]{Key: strconv.Itoa(number), Bytes: int64(r.bytes), Run: func(ctx context.Context) *request {
				s := sending{client: c.Target.Client, timeout: c.Target.Timeout, all: r.records, stored: make([]bool, len(r.records))}
				r.err = s.send(ctx)
				return r
			}}
			if r.parts {
				task.Key = "parts" // these requests run in their order
			}
			next = &request{parts: len(r.records) > 0 && rest.IsEarlyPart(r.records[len(r.records)-1].Text)}
			if !yield(task) {
				return errStopped
			}
			return nil
		}
		c.change, c.readErr = c.source.Read(ctx, c.from, redis.Sink{
			Omit: c.left.whileStoring(c.SkipUnfit, c.Notice),
			Record: func(r records.Record) error {
				next.records, next.bytes = append(next.records, r), next.bytes+len(r.Text)
				next.parts = next.parts || rest.IsEarlyPart(r.Text)
				if next.bytes < requestBytes {
					return nil
				}
				return send()
			},
			Passed: func(keys int, at redis.Position) error {
				next.keys, next.reached, next.unfit, next.changing = uint64(keys), &at, c.left.unfit.Load(), c.left.changing.Load()
				return send()
			},
		})
	}
}

// note records the progress of a request that is stored.
func (c *copying) note(r *request) {
	c.meter.Add(r.keys, int64(r.bytes))
	if r.reached != nil {
		c.place.Records, c.place.Position, c.place.Unfit, c.place.Changing = c.place.Records+r.keys, *r.reached, r.unfit, r.changing
		c.place.saveSometimes(c.Notice)
	}
}
