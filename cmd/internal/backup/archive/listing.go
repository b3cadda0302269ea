package archive

import (
	"context"

	"github.com/kringdb/kring/cmd/internal/backup/target"
)

// Listing has the size of each file at the top of a target, by name. Its methods interpret the names, and read no file.
type Listing map[string]int64

// List returns the listing of a target.
func List(ctx context.Context, t target.Target) (Listing, error) { return t.List(ctx) }

// Has reports whether the listing has a file.
func (sizes Listing) Has(name string) bool {
	_, ok := sizes[name]
	return ok
}
