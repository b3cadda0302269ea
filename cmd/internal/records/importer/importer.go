// Package importer stores the records of a file in a cluster. It reads the next records while it sends the last ones,
// repeats those that fail for a time, and notes its progress beside the file, so that an interrupted import resumes.
package importer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/records"
	"github.com/kringdb/kring/cmd/internal/rest"
)

// Import describes one import.
type Import struct {
	records.Options
	Client  *rest.Client
	Timeout time.Duration // of a request, and of the time without any success
	// Fingerprint has the options on which the number of a record depends. An import resumes only with the same one.
	Fingerprint string
	// Stored is called after each request, with the number of new keys and the bytes of the file that are done.
	Stored func(keys uint64, read int64)
	// Ended is called before the summary, unless the import could not begin.
	Ended func(err error)
}

// Run stores the records of a file, and closes it.
func (i *Import) Run(ctx context.Context, file *File) (err error) {
	place := &file.progress
	place.Options = i.Fingerprint
	if err := place.load(ctx, i.Client, i.Timeout, i.Notice); err != nil {
		file.close()
		return err
	}
	r := startReading(ctx, file, i.Options, place.Records)
	defer r.stop()
	var sum total
	defer func() {
		i.Ended(err)
		sum.report(i.Notice, err)
	}()
	for {
		part, err := r.next(ctx)
		if errors.Is(err, io.EOF) {
			return place.remove()
		}
		if err != nil {
			return place.keep(err)
		}
		s := sending{client: i.Client, timeout: i.Timeout, all: part.records, stored: make([]bool, len(part.records))}
		err = s.send(ctx)
		place.Records += uint64(s.before())
		i.Stored(sum.count(&s), part.read)
		if err != nil {
			return place.keep(err)
		}
		place.saveSometimes(i.Notice)
	}
}

// Previewed is how many records Preview shows.
const Previewed = 10

// Preview reads a whole file, and closes it. It says how the file is read, and shows its first records.
func Preview(in *File, o records.Options, show func(text []byte) error) error {
	defer in.close()
	file, err := records.Open(in, o)
	if err != nil {
		return exit.With(exit.Usage, err)
	}
	for _, line := range file.About {
		o.Notice(line)
	}
	var keys keySet
	for all := 0; ; all++ {
		r, err := file.Next()
		if errors.Is(err, io.EOF) {
			o.Notice(fmt.Sprintf("%d records with %d keys can be read; nothing was stored", all, keys.count))
			return nil
		}
		if err == nil && all < Previewed {
			err = show(r.Text)
		}
		if err != nil {
			return err
		}
		keys.add(r.Key)
	}
}
