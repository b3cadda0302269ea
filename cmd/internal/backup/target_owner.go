package backup

import (
	"context"
	"fmt"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
)

// checkTargetOwner returns an error unless a cluster may add a backup to the target. It refuses the target of another cluster:
// otherwise the backups of a new, empty cluster would push out those of the lost one.
func checkTargetOwner(ctx context.Context, c *archive.Catalog, cluster string, o *TakeOptions) error {
	if len(c.Backups) == 0 && o.OnEmptyTarget != nil {
		return o.OnEmptyTarget(cluster)
	}
	owner, err := c.OwnerBackup()
	if owner == nil {
		return err
	}
	if owner.Cluster != cluster && !o.TakeOver {
		if err := checkSuccessor(ctx, c, o.RunOptions, owner.Cluster, cluster); err != nil {
			return err
		}
	}
	if owner.Encrypted && len(o.PublicKeys.Names()) == 0 && !o.AllowUnencrypted {
		return fmt.Errorf("the backups in %s are encrypted: give --encrypt-to %.200s, or --no-encryption", c.Target, owner.Manifest.PublicKeys[0])
	}
	return nil
}

// checkSuccessor returns an error unless a cluster was restored from the target, and the owner has saved nothing since.
func checkSuccessor(ctx context.Context, c *archive.Catalog, o archive.RunOptions, owner, cluster string) error {
	whole, err := archive.ReadCatalog(ctx, c.Target, o, c.LastBackup().Moment)
	if err != nil {
		return err
	}
	marker, err := whole.SuccessorMarker(ctx, cluster)
	if err != nil || whole.Listing.Has(marker) {
		return err
	}
	return fmt.Errorf("%s has backups of cluster %s, and this is cluster %s: give each cluster its own target. If this cluster "+
		"replaces that one, give --take-over. A restore of all keys also passes the target on, unless that cluster saves more afterwards",
		c.Target, owner, cluster)
}

// stopForeignContinuous stops the continuous backup of the cluster from which a backup takes the target over.
func stopForeignContinuous(ctx context.Context, c *archive.Catalog, cluster string) error {
	owner, err := c.OwnerBackup()
	if owner != nil && owner.Cluster != cluster && archive.ContinuousClaimFiles.Newest(c.Listing).Exists {
		_, err = newClaim(ctx, c.Target, archive.ContinuousClaimFiles, c.Listing)
	}
	return err
}
