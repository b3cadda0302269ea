package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/records"
	"github.com/kringdb/kring/cmd/internal/records/compare"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/internal/wording"
)

// comparedSource is one side of a comparison.
type comparedSource struct {
	prefixes []string                                 // reach all keys that an import could store
	name     func(key string) string                  // see compare.New
	write    func(w io.Writer) (unfit int, err error) // writes the lines that an import would store
}

// fileKeyName names all keys besides those that gateways store for their own work.
func fileKeyName(key string) string {
	if key >= ownkeys.First && key < ownkeys.End {
		return ""
	}
	return records.KeyName(key)
}

// compareWith prints the differences between a source and the cluster, and fails if there are any.
func (f *importFlags) compareWith(ctx context.Context, client *rest.Client, source comparedSource) (err error) {
	c := compare.New(source.name)
	defer func() { err = errors.Join(err, c.Close()) }()
	unfit, err := source.write(&c.Source)
	if err != nil {
		return err
	}
	for _, prefix := range source.prefixes {
		if err := f.export(ctx, client, []byte(prefix), &c.Cluster, f.report.meter(strings.TrimSpace("cluster "+output.Printable(prefix)), 0).tally); err != nil {
			return err
		}
	}
	r, err := c.Finish(time.Now(), f.report.show)
	if err != nil {
		return err
	}
	if r.Expired > 0 {
		f.Notice(fmt.Sprintf("not compared, because of their expiry: %s", wording.Plural(r.Expired, "key")))
	}
	if r.Different+r.Missing+r.Extra+unfit > 0 {
		return fmt.Errorf("the source and the cluster differ: %d equal, %d different, %d only in the source, %d only in the cluster, "+
			"%d that do not fit", r.Equal, r.Different, r.Missing, r.Extra, unfit)
	}
	return f.report.show(fmt.Appendf(nil, "the source and the cluster are equal: %s\n", wording.Plural(r.Equal, "key")))
}
