package archive

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// Releases that know only format 1 take the manifest with the latest name for the newest backup. After a wrong clock, they
// would restore an older one, and prune the newest. So the target then has a barrier: a file with a still later name, which
// they refuse because of its format.
const barrierContent = `{"format":2,"barrier":"the backups in this target were not taken in the order of their names"}`

// extractBarriers moves the barriers out of the listing. One that cannot be read stays there, as an unreadable backup.
func (c *Catalog) extractBarriers(ctx context.Context) {
	for _, moment := range c.Listing.BackupMoments() {
		name := ManifestName(moment)
		if c.Listing[name] != int64(len(barrierContent)) {
			continue
		}
		if b, err := c.Target.Get(ctx, name, 0, int64(len(barrierContent))); err == nil && string(b) == barrierContent {
			c.Barriers = append(c.Barriers, name)
			delete(c.Listing, name)
		}
	}
}

// AdjustBarriers adds or removes the barrier after a backup was added to c.
func (c *Catalog) AdjustBarriers(ctx context.Context, added time.Time, o RunOptions) {
	all := c.Listing.BackupMoments()
	if len(all) == 0 || added.After(all[len(all)-1]) {
		for _, name := range c.Barriers {
			if err := c.Target.Delete(ctx, name); err != nil && name > ManifestName(added) {
				o.Notify(fmt.Sprintf("older releases still refuse this target: %v", err))
			}
		}
		return
	}
	if name := ManifestName(all[len(all)-1].Add(time.Millisecond)); !slices.Contains(c.Barriers, name) {
		if err := c.Target.Put(ctx, name, []byte(barrierContent)); err != nil {
			o.Notify(fmt.Sprintf("do not use an older release with this target, because it would misjudge which backup is the newest: %v", err))
		}
	}
}
