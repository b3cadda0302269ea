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
const barrier = `{"format":2,"barrier":"the backups in this target were not taken in the order of their names"}`

// setAsideBarriers moves the barriers out of the listing. One that cannot be read stays there, as an unreadable backup.
func (c *Catalog) setAsideBarriers(ctx context.Context) {
	for _, moment := range c.Sizes.Moments() {
		name := ManifestName(moment)
		if c.Sizes[name] != int64(len(barrier)) {
			continue
		}
		if b, err := c.Target.Get(ctx, name, 0, int64(len(barrier))); err == nil && string(b) == barrier {
			c.Barriers = append(c.Barriers, name)
			delete(c.Sizes, name)
		}
	}
}

// AdjustBarriers adds or removes the barrier after a backup was added to c.
func (c *Catalog) AdjustBarriers(ctx context.Context, added time.Time, o RunOptions) {
	all := c.Sizes.Moments()
	if len(all) == 0 || added.After(all[len(all)-1]) {
		for _, name := range c.Barriers {
			if err := c.Target.Delete(ctx, name); err != nil && name > ManifestName(added) {
				o.Say(fmt.Sprintf("older releases still refuse this target: %v", err))
			}
		}
		return
	}
	if name := ManifestName(all[len(all)-1].Add(time.Millisecond)); !slices.Contains(c.Barriers, name) {
		if err := c.Target.Put(ctx, name, []byte(barrier)); err != nil {
			o.Say(fmt.Sprintf("do not use an older release with this target, because it would misjudge which backup is the newest: %v", err))
		}
	}
}
