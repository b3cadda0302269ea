package main

import (
	"context"
	"io"
	"strings"

	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/records/importer"
)

// comparing returns the comparison of an import's source with the cluster.
func (f *importFlags) comparing(i *importer.Import) *importer.Comparing {
	return &importer.Comparing{Import: i, Show: f.report.show, Export: func(ctx context.Context, prefix string, w io.Writer) error {
		return f.export(ctx, i.Target.Client, []byte(prefix), w, f.report.meter(strings.TrimSpace("cluster "+output.Printable(prefix)), 0).tally)
	}}
}
