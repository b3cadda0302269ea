package importer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/records"
	"github.com/kringdb/kring/cmd/internal/records/compare"
	"github.com/kringdb/kring/cmd/internal/records/redis"
	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/internal/wording"
)

// This file compares the lines that an import would store with the cluster. Only reportResult says that both are
// equal.

// Comparison describes one comparison. Its methods show each key that differs, and fail unless both sides are equal.
type Comparison struct {
	*Import
	Export func(ctx context.Context, prefixes []string, w io.Writer) error // writes the lines of the cluster's keys
	Show   func(line []byte) error

	omitted       omissionCounts
	sourceChanged bool // the source has certainly changed meanwhile
}

// fileKeyName names all keys besides those that gateways store for their own work.
func fileKeyName(key string) string {
	if key >= ownkeys.RangeStart && key < ownkeys.RangeEnd {
		return ""
	}
	return records.KeyName(key)
}

// CompareFile compares a file, and closes it.
func (c *Comparison) CompareFile(ctx context.Context, in *File) (err error) {
	defer in.close()
	file, err := records.Open(in, c.options(ctx, c.recordOmission))
	if err != nil {
		return exit.With(exit.Usage, err)
	}
	sides := compare.New(fileKeyName)
	defer func() { err = errors.Join(err, sides.Close(), file.Close()) }()
	for {
		r, err := file.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err == nil {
			_, err = sides.Source.Write(r.Text)
		}
		if err != nil {
			return err
		}
	}
	if err := c.Export(ctx, []string{c.Prefix}, &sides.Cluster); err != nil {
		return err
	}
	return c.reportResult(ctx, sides)
}

// CompareRedis compares a source. The source must stay the same until the cluster is read, too. If its counters cannot prove that, a second
// reading must find the same keys as the first.
func (c *Comparison) CompareRedis(ctx context.Context, source *redis.Source) (err error) {
	if err := c.prepareSource(ctx, source); err != nil {
		return err
	}
	source.RequireCurrent = true
	sides := compare.New(source.SourceKeyName)
	defer func() { err = errors.Join(err, sides.Close()) }()
	first, err := c.readSource(ctx, source, "source", &sides.Source, c.recordOmission)
	if err != nil {
		return err
	}
	if first.keys == 0 && c.omitted.unfit.Load()+c.omitted.changing.Load() == 0 && len(source.Match) > 0 {
		return errNoMatch
	}
	if err := c.Export(ctx, source.StoredPrefixes(), &sides.Cluster); err != nil {
		return err
	}
	change, err := source.ChangeSince(ctx, first.Reading)
	if err != nil {
		return err
	}
	c.sourceChanged = max(change, first.Change) == redis.Written
	if change != redis.Unchanged && !c.sourceChanged {
		var left omissionCounts
		second, err := c.readSource(ctx, source, "source again", sides.RereadSide(), left.countAndWarn(func(string) {}))
		if err != nil {
			return err
		}
		c.sourceChanged = second.Change == redis.Written || left.changing.Load() > 0 ||
			left.unfit.Load() > c.omitted.unfit.Load()
	}
	return c.reportResult(ctx, sides)
}

// readResult is the result of one reading of a source.
type readResult struct {
	redis.Reading
	keys int
}

func (c *Comparison) readSource(ctx context.Context, source *redis.Source, name string, w io.Writer, omit func(records.Omission) error) (p readResult, err error) {
	meter := c.NewMeter(name, 0)
	p.Reading, err = source.Read(ctx, redis.Sink{
		OnOmission: omit,
		OnRecord: func(r records.Record) error {
			_, err := w.Write(r.Text)
			return err
		},
		OnProgress: func(keys int) error {
			p.keys += keys
			meter.Add(uint64(keys), 0)
			return nil
		},
	})
	meter.End(err)
	return p, err
}

// recordOmission shows the omissions that make the comparison fail. The result has the number of the others.
func (c *Comparison) recordOmission(one records.Omission) error {
	if one.Cause == records.Temporary || one.Cause == records.Unfit && c.SkipUnfit {
		c.omitted.count(one)
		return nil
	}
	return c.omitted.countAndList(c.Show)(one)
}

func (c *Comparison) reportResult(ctx context.Context, sides *compare.Comparison) error {
	r, err := sides.Finish(time.Now().Add(c.Target.ClockOffset(ctx)), c.Show)
	if err != nil {
		return err
	}
	unfit, skipped := int(c.omitted.unfit.Load()), 0
	if c.SkipUnfit {
		unfit, skipped = 0, unfit
	}
	switch {
	case c.sourceChanged || r.Changed > 0 || c.omitted.changing.Load() > 0:
		return errors.New("the source has changed during the comparison: stop its writers, import again, and repeat the comparison. " +
			"CLIENT LIST shows the clients of the source")
	case r.Different+r.Missing+r.Extra+unfit > 0:
		return fmt.Errorf("the source and the cluster differ: %d equal, %d different, %d only in the source, %d only in the cluster, "+
			"%d that do not fit", r.Equal, r.Different, r.Missing, r.Extra, unfit)
	}
	var exceptions []string
	except := func(n int, unit, why string) {
		if n > 0 {
			exceptions = append(exceptions, wording.Plural(n, unit)+why)
		}
	}
	except(skipped, "item", " that would not fit")
	except(int(c.omitted.temporary.Load()), "key", " with a lease or of a lock")
	except(r.Expired, "key", " that expired meanwhile")
	text := "the source and the cluster are equal: " + wording.Plural(r.Equal, "key")
	if len(exceptions) > 0 {
		text += "; not compared: " + strings.Join(exceptions, ", ")
	}
	return c.Show([]byte(text + "\n"))
}
