package importer

import (
	"context"
	"errors"
	"io"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/records"
	"github.com/kringdb/kring/cmd/internal/records/redis"
)

// This file gives a comparison the lines that an import would store.

// Lines writes the lines of a file to w, and closes the file. It shows what does not fit, and returns how much of that the
// import would refuse.
func (i *Import) Lines(ctx context.Context, in *File, w io.Writer, show func(text []byte) error) (unfit int, err error) {
	defer in.close()
	var left omissions
	file, err := records.Open(in, i.options(ctx, i.omitted(&left, show)))
	if err != nil {
		return 0, exit.With(exit.Usage, err)
	}
	for {
		r, err := file.Next()
		if errors.Is(err, io.EOF) {
			return i.refused(&left), nil
		}
		if err == nil {
			_, err = w.Write(r.Text)
		}
		if err != nil {
			return 0, err
		}
	}
}

// RedisLines is Lines for a source.
func (i *Import) RedisLines(ctx context.Context, source *redis.Source, w io.Writer, show func(text []byte) error) (unfit int, err error) {
	if err := i.prepare(ctx, source); err != nil {
		return 0, err
	}
	var left omissions
	meter := i.NewMeter("source", 0)
	changed, err := source.Read(ctx, redis.Position{}, redis.Sink{
		Omit: i.omitted(&left, show),
		Record: func(r records.Record) error {
			_, err := w.Write(r.Text)
			return err
		},
		Passed: func(keys int, _ redis.Position) error {
			meter.Add(uint64(keys), 0)
			return nil
		},
	})
	meter.End(err)
	if changed {
		i.Notice("the source may have changed while it was read: stop its writers for an exact comparison")
	}
	return i.refused(&left), err
}

func (i *Import) omitted(left *omissions, show func(text []byte) error) func(records.Omission) error {
	list := left.listing(show)
	return func(one records.Omission) error {
		if one.Temporary || i.SkipUnfit {
			left.count(one)
			return nil
		}
		return list(one)
	}
}

func (i *Import) refused(left *omissions) int {
	unfit := int64(0)
	if !i.SkipUnfit {
		unfit = left.unfit.Swap(0)
	}
	left.report(i.Notice)
	return int(unfit)
}
