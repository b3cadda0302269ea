// Package importer stores the records of a file or of a Redis server in a cluster. It reads the next records while it
// sends the last ones, and repeats those that fail for a time.
//
// Each run stores all records. It could skip those of an interrupted run only if it knew that neither the source nor
// the cluster has changed since, and to prove that, it would have to read all of them from both.
package importer

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/records"
)

// Import describes one import.
type Import struct {
	records.Options // the import sets those for exports
	Target          *Target
	// SkipUnfit says to leave out the data of another database that does not fit. Otherwise, such data stops the import.
	SkipUnfit bool
	// NewMeter begins to show the progress of one pass. Passes that store nothing have a name. size is the bytes of the whole pass;
	// 0: not known.
	NewMeter func(name string, size int64) Meter
}

// Meter shows the progress of one pass over a source.
type Meter interface {
	Add(keys uint64, bytes int64)
	End(err error)
}

func (i *Import) options(ctx context.Context, omit func(records.Omission) error) records.Options {
	o := i.Options
	o.MaxValue, o.OnOmission = func() (int, error) { return i.Target.MaxValue(ctx) }, omit
	return o
}

// Run stores the records of a file, and closes it.
func (i *Import) Run(ctx context.Context, file *File) (err error) {
	if file.regular {
		err = i.checkExport(ctx, io.NewSectionReader(file.file, 0, file.size))
	}
	if err != nil {
		file.close()
		return err
	}
	var sum importStats
	var omitted omissionCounts
	r := startReading(ctx, file, i.options(ctx, omitted.warnOrFail(i.SkipUnfit, i.Notice)))
	defer r.stop()
	meter, read := i.NewMeter("", file.size), int64(0)
	defer func() {
		meter.End(err)
		sum.report(i.Notice, err)
		omitted.report(i.Notice)
	}()
	for {
		part, err := r.next(ctx)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		s := i.Target.newSender(part.records)
		err = s.send(ctx)
		meter.Add(sum.addBatch(s), part.endOffset-read)
		read = part.endOffset
		if err != nil {
			return err
		}
	}
}

// checkExport reads an export of another database to its end, so that nothing is stored if it is incomplete or does not fit.
func (i *Import) checkExport(ctx context.Context, from io.Reader) error {
	var found omissionCounts
	o := i.options(ctx, found.countAndWarn(i.Notice))
	o.Notice = func(string) {} // the import reads the file again
	if i.SkipUnfit {
		o.OnOmission = func(records.Omission) error { return nil }
	}
	file, err := records.Open(from, o)
	if err != nil || !file.IsExport {
		return nil //nolint:nilerr // the import gets the same error, after its notices
	}
	for err == nil && ctx.Err() == nil {
		_, err = file.Next()
	}
	switch {
	case errors.Is(err, io.EOF):
		return found.unfitError(i.SkipUnfit)
	case err == nil:
		return exit.ErrInterrupted
	}
	return fmt.Errorf("%w; nothing was stored", err)
}

// PreviewRecords is how many records Preview shows.
const PreviewRecords = 10

// Preview reads a whole file, and closes it. It says how the file is read, and shows its first records and all that an import
// would leave out.
func (i *Import) Preview(ctx context.Context, in *File, show func(text []byte) error) (err error) {
	defer in.close()
	var found omissionCounts
	file, err := records.Open(in, i.options(ctx, found.countAndList(show)))
	if err != nil {
		return exit.With(exit.Usage, err)
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	for _, line := range file.Description {
		i.Notice(line)
	}
	var keys keySet
	for all := 0; ; all++ {
		r, err := file.Next()
		if errors.Is(err, io.EOF) {
			i.Notice(fmt.Sprintf("%d records with %d keys can be read; nothing was stored", all, keys.count))
			return found.unfitError(i.SkipUnfit)
		}
		if err == nil && all < PreviewRecords {
			err = show(r.Text)
		}
		if err != nil {
			return err
		}
		keys.add(r.KeyHash)
	}
}
