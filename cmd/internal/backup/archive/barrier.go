package archive

import (
	"context"
	"fmt"
	"time"
)

// Up to 0.13.0, a backup after a wrong clock added a barrier to its target: a file with the latest name of a manifest,
// which made older releases refuse the target. It is no backup.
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

// RemoveBarriers removes the barriers once the newest backup, which was just added, has the latest name.
func (c *Catalog) RemoveBarriers(ctx context.Context, added time.Time, o RunOptions) {
	if all := c.Listing.BackupMoments(); len(all) > 0 && !added.After(all[len(all)-1]) {
		return
	}
	for _, name := range c.Barriers {
		if err := c.Target.Delete(ctx, name); err != nil {
			o.Notify(fmt.Sprintf("the obsolete file %s stays in the target: %v", name, err))
		}
	}
}
