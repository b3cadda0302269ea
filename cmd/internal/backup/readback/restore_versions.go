package readback

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/role"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// What a restore does if the cluster could use a version again that clients know from the backup's cluster.
const (
	VersionsAuto  = "auto" // raise the versions of an empty cluster, and refuse any other
	VersionsRaise = "raise"
	VersionsKeep  = "keep"
)

const (
	minRaisePollInterval, maxRaisePollInterval = 5 * time.Millisecond, 100 * time.Millisecond

	raiseBatches = 16 // a cluster with keys raises one in so many partitions at a time
)

// versionOffset returns how much further than necessary a cluster raises its versions. Otherwise two clusters that begin with one backup
// would give the same versions to different values. A partition with 10^9 writes overlaps that of another cluster with a chance of 1
// in 9,000. Versions stay below the 2^53 of JSON readers for about 900 successors in a row.
func versionOffset(cluster string) uint64 {
	sum := sha256.Sum256([]byte(cluster))
	return binary.BigEndian.Uint64(sum[:]) >> (64 - 44)
}

// partitionsToRaise returns the partitions whose next version the backup's cluster may have used, before or after the backup.
func partitionsToRaise(at *kringv1.BackupPositions, highest uint64) (low []*kringv1.BackupPosition) {
	for _, p := range at.GetPartitions() {
		if p.GetSeq() < highest+ring.OverrideGap/2 { // half, so that one raise is enough for later backups too
			low = append(low, p)
		}
	}
	return low
}

// mustRaiseVersions reports whether the versions must be raised first. In the backup's own cluster, they only rise.
func (r *restoreRun) mustRaiseVersions(ctx context.Context, m *archive.Manifest) (bool, error) {
	if m.Cluster == r.clusterID || r.Versions == VersionsKeep {
		return false, nil
	}
	at, err := r.cluster.Positions(ctx, false)
	if err != nil {
		return false, fmt.Errorf("cannot compare the versions with those of the backup (--versions keep restores without that): %w", err)
	}
	if low := len(partitionsToRaise(at, m.HighestVersion())) > 0; !low || r.Versions == VersionsRaise {
		return low, nil
	}
	occupied, err := r.cluster.HasKeys(ctx, nil)
	if err == nil && occupied {
		err = errors.New("the backup is of another cluster, so an old ETag could match a restored key. If no client has such ETags, " +
			"give --versions keep. Otherwise give --versions raise: each partition then takes no writes for a moment")
	}
	return true, err
}

// RaiseVersions raises the versions of all partitions above highest, and waits until their copies are in sync again. It fails if
// they make no progress within timeout.
func RaiseVersions(ctx context.Context, c archive.Cluster, o archive.RunOptions, highest uint64, timeout time.Duration) error {
	occupied, err := c.HasKeys(ctx, nil)
	if err != nil {
		return err
	}
	wait := backoff.Backoff{Base: minRaisePollInterval, Max: maxRaisePollInterval}
	for best, moved := -1, time.Now(); ; {
		at, err := c.Positions(ctx, false)
		if err != nil {
			return err
		}
		low, total, joining := partitionsToRaise(at, highest), len(at.GetPartitions()), 0
		for _, p := range at.GetPartitions() {
			if p.GetJoiners() {
				joining++
			}
		}
		done := max(total-len(low)-joining, 0)
		o.Progress("raising versions", int64(done), int64(total))
		switch {
		case done == total:
			return nil
		case done > best:
			best, moved = done, time.Now()
		case time.Since(moved) > timeout:
			return fmt.Errorf("copies of %d partitions have not caught up for %s (--timeout allows more): see kring status", joining, timeout)
		}
		if joining == 0 {
			if occupied {
				low = low[:min(len(low), (total+raiseBatches-1)/raiseBatches)]
			}
			if err := raisePartitions(ctx, c, at.GetClusterId(), low, highest+versionOffset(at.GetClusterId())); err != nil {
				return err
			}
		}
		if !backoff.Sleep(ctx, wait.Next()) {
			return context.Cause(ctx)
		}
	}
}

// raisePartitions asks the coordinators to raise partitions above a version, by steps that no backup takes for a loss. Partitions that no recovery
// has touched share one request.
func raisePartitions(ctx context.Context, c archive.Cluster, cluster string, partitions []*kringv1.BackupPosition, above uint64) error {
	for _, p := range partitions {
		above = max(above, p.GetSeq(), p.GetSeqFloor())
	}
	requests := make(map[uint64][]*kringv1.BackupPosition)
	for _, p := range partitions {
		own := role.NextLosslessSeq(p.GetSeqFloor(), above)
		requests[own] = append(requests[own], p)
	}
	for _, own := range slices.Sorted(maps.Keys(requests)) {
		if err := c.RaiseVersions(ctx, &kringv1.RaiseVersionsRequest{ClusterId: cluster, Above: own, Partitions: requests[own]}); err != nil {
			return err
		}
	}
	return nil
}
