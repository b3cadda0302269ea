package main

import (
	"context"
	"io"

	"github.com/kringdb/kring/cmd/internal/records/importer"
)

// comparing returns the comparison of an import's source with the cluster.
func (f *importFlags) comparing(i *importer.Import) *importer.Comparing {
	export := func(ctx context.Context, prefixes []string, w io.Writer) (err error) {
		meter := f.report.meter("cluster", 0)
		for n := 0; n < len(prefixes) && err == nil; n++ {
			err = f.export(ctx, i.Target.Client, []byte(prefixes[n]), w, meter.tally)
		}
		meter.End(err)
		return err
	}
	return &importer.Comparing{Import: i, Export: export, Show: f.report.show}
}
