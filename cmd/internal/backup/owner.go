package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kringdb/kring/cmd/internal/backup/target"
)

// admit returns an error unless a cluster may add a backup to the target. It refuses the target of another cluster:
// otherwise the backups of a new, empty cluster would push out those of the lost one.
func (c *catalog) admit(ctx context.Context, cluster string, o *TakeOptions) error {
	if len(c.backups) == 0 && o.OnEmpty != nil {
		return o.OnEmpty(cluster)
	}
	owner, err := c.owner()
	if owner == nil {
		return err
	}
	if owner.Cluster != cluster && !o.TakeOver {
		if err := c.admitSuccessor(ctx, o.Common, owner.Cluster, cluster); err != nil {
			return err
		}
	}
	if owner.Encrypted && len(o.PublicKeys.Names()) == 0 && !o.Plain {
		return fmt.Errorf("the backups in %s are encrypted: give --encrypt-to %.200s, or --no-encryption", c.target, owner.m.PublicKeys[0])
	}
	return nil
}

// owner returns the last backup that says whose target this is; nil: there is none.
func (c *catalog) owner() (*Info, error) {
	for _, info := range slices.Backward(c.backups) {
		switch {
		case info.m != nil:
			return info, nil
		case !errors.Is(info.err, ErrDamaged) && !errors.Is(info.err, target.ErrArchived):
			return nil, info.err
		}
	}
	return nil, nil
}

// admitSuccessor returns an error unless a cluster was restored from the target, and the owner has saved nothing since.
func (c *catalog) admitSuccessor(ctx context.Context, o Common, owner, cluster string) error {
	whole, err := readCatalog(ctx, c.target, o, c.last().Moment)
	if err != nil {
		return err
	}
	marker, err := whole.successorMarker(ctx, cluster)
	if err != nil || listed(whole.sizes, marker) {
		return err
	}
	return fmt.Errorf("%s has backups of cluster %s, and this is cluster %s: give each cluster its own target. If this cluster "+
		"replaces that one, give --take-over. A restore of all keys also passes the target on, unless that cluster saves more afterwards",
		c.target, owner, cluster)
}

// successorMarker returns the marker that allows a cluster to continue the target. It names the last backup and the end of
// the continuous backup, so it no longer counts once the old cluster has saved anything. So a rehearsal in a second cluster does not
// give away the target of a live one.
func (c *catalog) successorMarker(ctx context.Context, cluster string) (string, error) {
	if c.last() == nil {
		return "", fmt.Errorf("%s has %w", c.target, ErrNoBackup)
	}
	end, err := c.end(ctx)
	return fmt.Sprintf("%s%d-%s%s", successorPrefix, c.last().Moment.UnixMilli(), shortHash(cluster), end.suffix()), err
}

// suffix returns how the marker of a successor ends if the continuous backup ends at s.
func (s stretch) suffix() string {
	if s == (stretch{}) {
		return ""
	}
	return fmt.Sprintf("-%s-%d", s.folder, s.count)
}

// stopForeignContinuous stops the continuous backup of the cluster from which a backup takes the target over.
func (c *catalog) stopForeignContinuous(ctx context.Context, cluster string) error {
	owner, err := c.owner()
	if owner != nil && owner.Cluster != cluster && continuousClaims.newest(c.sizes).exists {
		_, err = newClaim(ctx, c.target, continuousClaims, c.sizes)
	}
	return err
}
