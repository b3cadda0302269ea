package operate

import (
	"context"
	"fmt"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/wording"
)

func fetchRestoreAdvice(ctx context.Context, c *rest.Client, offline *api.Offline) (string, error) {
	cluster, err := c.Cluster(ctx)
	if err != nil {
		return "", err
	}
	members, err := c.Members(ctx)
	if err != nil {
		return "", err
	}
	return restoreAdvice(cluster, members.Nodes, offline, time.Now()), nil
}

// restoreAdvice returns how an operator gets the keys back that a recovery of offline partitions drops. No backup completes while a partition
// is offline. So each time in that outage selects the last moment before the loss. The clock of this machine may be wrong, so it
// takes the latest time that the cluster has named.
func restoreAdvice(c *api.Cluster, nodes []api.Node, offline *api.Offline, now time.Time) string {
	if c.Standby != nil {
		return "the applier of this standby loads the missing keys again"
	}
	var at time.Time
	for i := range offline.Partitions {
		at = archive.Latest(at, offline.Partitions[i].Since)
	}
	for i := range nodes { // a partition on a replaced disk names only its last change
		if r := nodes[i].Report; r != nil {
			for _, t := range []time.Time{r.StateSince, r.Started} {
				if t.Before(now.Add(time.Minute)) { // a later time comes from a wall clock that was wrong
					at = archive.Latest(at, t)
				}
			}
		}
	}
	location, intro := "TARGET", "if you have a backup in TARGET, this brings the missing keys back"
	if c.Backups != nil {
		at = archive.Latest(at, c.Backups.Newest)
		var saved time.Time
		for _, s := range c.Backups.Streams {
			if s.Target != "" && s.Saved.After(saved) {
				location, intro, saved = wording.ShellWord(s.Target), "when all partitions serve, this brings the missing keys back", s.Saved
			}
		}
		at = archive.Latest(at, saved)
	}
	return fmt.Sprintf("%s (an encrypted backup also needs --decrypt-with):\nkring restore %s --merge --at %s\n"+
		"that also revives keys that were deleted since, and replaces no older value; see 'kring restore --help'\n"+
		"pruning keeps that moment, and standbys stop there, until 'kring backup release' with the same target and time",
		intro, location, archive.FormatMoment(at))
}
