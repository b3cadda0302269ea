package member

import (
	"path/filepath"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/concern"
)

// refillReserveBytes is the free space below which the files of a replaced store are in the way. It is twice the space below
// which a node gets no more copies.
const refillReserveBytes = 512 << 20

// quarantineConcerns names the directories of replaced stores if the disk is too full for a refill. The node never deletes
// them for that: they may have the last intact copy of a key.
func quarantineConcerns(dir string, free uint64) []*kringv1.Concern {
	if free >= refillReserveBytes {
		return nil
	}
	names, err := vfs.Default.List(dir)
	if err != nil {
		return nil // the store reports a directory that fails
	}
	var kept []string
	for _, name := range names {
		if strings.HasPrefix(name, "quarantine-") {
			kept = append(kept, filepath.Join(dir, name))
		}
	}
	if len(kept) == 0 {
		return nil
	}
	return []*kringv1.Concern{concern.New(concern.Quarantine, "unless a partition is offline, delete "+strings.Join(kept, " and ")+", or move it to another disk",
		"is short of disk space, and keeps the files of a damaged data directory")}
}
