package exporter

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/tree"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	// followInterval is the time between two readings of the logs during a listing. Each makes the nodes keep their
	// logs for two more minutes, if they have the space.
	followInterval = 5 * time.Second
	maxRelistings  = 8
	// maxCuts bounds the attempts to get all changed collections as they were at one cut; see treeCopies.
	maxCuts = 100
)

// cluster has the calls of rest.ExportClient.
type cluster interface {
	Positions(ctx context.Context, exact bool) (*kringv1.BackupPositions, error)
	ReadLogs(ctx context.Context, req *kringv1.ReadLogsRequest) (*kringv1.LogPages, error)
	ReadPage(ctx context.Context, req *kringv1.ReadPageRequest) (*kringv1.ReadPageResponse, error)
}

// logFollower reads the changes of the exported keys from the logs of all partitions. One goroutine at a time uses it.
type logFollower struct {
	cluster cluster
	prefix  []byte
	changes *changeSet

	clusterID string
	cursors   []logCursor               // by partition
	lost      map[ring.PartitionID]bool // partitions whose keys must be listed again
	trees     *treeCopies
}

// logCursor says how far a log is read.
type logCursor struct {
	archive.Position
	fingerprint uint64 // of the entry at Seq; 0: not known
}

func cursorAt(at *kringv1.BackupPosition) logCursor {
	restores := ring.Epoch(at.GetEpoch()).Restores()
	return logCursor{Position: archive.Position{Seq: at.GetSeq(), Floor: at.GetSeqFloor(), Restores: restores}}
}

// begin records the positions. A listing that begins afterwards has all changes up to them.
func (f *logFollower) begin(ctx context.Context) error {
	at, err := f.cluster.Positions(ctx, false)
	if err != nil {
		return err
	}
	f.clusterID, f.lost = at.GetClusterId(), map[ring.PartitionID]bool{}
	for _, p := range at.GetPartitions() {
		f.cursors = append(f.cursors, cursorAt(p))
	}
	if len(f.cursors) == 0 {
		return errors.New("the answer has no positions: check any proxy before the gateway")
	}
	f.changes.generations = make([]uint32, len(f.cursors))
	return nil
}

// followDuring runs list, and reads the logs meanwhile. The reader of an export may pause for longer than the nodes
// keep them.
func (f *logFollower) followDuring(ctx context.Context, list func(context.Context) error) error {
	group, ctx := errgroup.WithContext(ctx)
	following, stop := context.WithCancel(ctx)
	defer stop()
	group.Go(func() error {
		defer stop()
		return list(ctx)
	})
	group.Go(func() error {
		return backoff.Every(following, followInterval, func(ctx context.Context) error {
			if err := f.catchUp(ctx); !errors.Is(err, context.Canceled) || ctx.Err() == nil {
				return err
			}
			return nil // the next reading continues at the cursors
		})
	})
	return group.Wait()
}

// reachMoment reads the logs up to a cut. Afterwards, the listing with the changes is the state at that cut.
func (f *logFollower) reachMoment(
	ctx context.Context, timeout time.Duration, list func(context.Context, func(line []byte) error) error,
) error {
	for cuts, relistings := 0, 0; cuts < maxCuts; cuts++ {
		for ; len(f.lost) > 0; relistings++ {
			if relistings == maxRelistings {
				return errors.New("nodes drop their logs before the export has read them: check that their disks " +
					"have space, and that they do not keep restarting")
			}
			if err := f.relist(ctx, list); err != nil {
				return err
			}
		}
		cut, err := f.takeCut(ctx, timeout)
		if err != nil {
			return err
		}
		if err := f.readUpTo(ctx, cut); err != nil {
			return err
		}
		if len(f.lost) > 0 {
			continue
		}
		f.changes.momentMillis = cut.GetUnixMillis()
		if err := f.trees.complete(ctx, f, cut); err != nil || len(f.trees.pending) == 0 {
			return err
		}
	}
	return f.trees.incompleteError()
}

// relist lists the keys of the partitions whose logs were lost.
func (f *logFollower) relist(ctx context.Context, list func(context.Context, func(line []byte) error) error) error {
	// The cursors may be those of a cut. Only after the other kind of positions, a listing has all changes up to them.
	if err := f.catchUp(ctx); err != nil {
		return err
	}
	onLine := f.changes.relister(f.lost)
	f.lost = map[ring.PartitionID]bool{}
	return f.followDuring(ctx, func(ctx context.Context) error { return list(ctx, onLine) })
}

// takeCut returns the positions of one moment. On a standby, that must also be a moment of its source.
func (f *logFollower) takeCut(ctx context.Context, timeout time.Duration) (*kringv1.BackupPositions, error) {
	for retries := rest.NewRetrier(timeout); ; {
		cut, err := f.cluster.Positions(ctx, true)
		if standby := cut.GetStandby(); err != nil || standby == nil || standby.GetSourceUnixMillis() != 0 {
			return cut, err
		}
		if !retries.WaitForRetry(ctx) {
			return nil, cmp.Or(context.Cause(ctx), errors.New("the keys of this standby are not those of one moment, "+
				"because its applier is loading, behind or stopped: see kring status, or export from the source"))
		}
	}
}

func (f *logFollower) catchUp(ctx context.Context) error {
	at, err := f.cluster.Positions(ctx, false)
	if err != nil {
		return err
	}
	return f.readUpTo(ctx, at)
}

// readUpTo moves all cursors to these positions.
func (f *logFollower) readUpTo(ctx context.Context, all *kringv1.BackupPositions) error {
	at := all.GetPartitions()
	if all.GetClusterId() != f.clusterID || len(at) != len(f.cursors) {
		return fmt.Errorf("the gateways belong to different clusters, %s and %s: check --addr",
			f.clusterID, all.GetClusterId())
	}
	for i, p := range at {
		if !f.cursors[i].MayPrecede(p) {
			f.restartAt(p)
		}
	}
	for {
		req := &kringv1.ReadLogsRequest{ClusterId: f.clusterID}
		for i, p := range at {
			if since := f.cursors[i].Seq; since < p.GetSeq() {
				r := &kringv1.LogRange{Partition: uint32(i), Since: since, Until: p.GetSeq(), MarkSeq: since}
				req.Ranges = append(req.Ranges, r)
			}
		}
		if len(req.Ranges) == 0 {
			return nil
		}
		resp, err := f.cluster.ReadLogs(ctx, req)
		if err != nil {
			return err
		}
		if len(resp.GetPages()) == 0 {
			return errors.New("the answer has no log entries: check any proxy before the gateway")
		}
		for _, page := range resp.GetPages() {
			if err := f.applyPage(page, at[page.GetPartition()]); err != nil {
				return err
			}
		}
	}
}

// restartAt gives up what is known of a partition, because its log does not continue at the cursor.
func (f *logFollower) restartAt(at *kringv1.BackupPosition) {
	id := ring.PartitionID(at.GetPartition())
	f.cursors[id] = cursorAt(at)
	f.lost[id] = true
	f.changes.discard(id)
	f.trees.discard(func(key []byte) bool { return f.changes.partitionOf(key) == id })
}

func (f *logFollower) applyPage(page *kringv1.LogPage, at *kringv1.BackupPosition) error {
	cursor := &f.cursors[page.GetPartition()]
	known := cursor.fingerprint != 0 && page.GetMarkFingerprint() != 0
	if page.GetTrimmed() || known && cursor.fingerprint != page.GetMarkFingerprint() {
		f.restartAt(at)
		return nil
	}
	var changed kringv1.BackupRecords
	if err := changed.UnmarshalVTUnsafe(page.GetRecords()); err != nil {
		return err
	}
	for _, r := range changed.GetRecords() {
		if err := f.applyRecord(r); err != nil {
			return err
		}
	}
	cursor.Seq, cursor.fingerprint = page.GetSeq(), page.GetFingerprint()
	return nil
}

func (f *logFollower) applyRecord(r *kringv1.BackupRecord) error {
	key := r.GetKey()
	if tree.HiddenPrefixOf(key) != "" {
		return f.trees.applyPageChange(r)
	}
	if !bytes.HasPrefix(key, f.prefix) {
		return nil
	}
	delete(f.trees.pending, string(key))
	if tree.IsHead(r.GetAttributes().GetContentType()) {
		return f.trees.applyHead(r, f.changes)
	}
	return f.changes.addFromLog(key, int64(r.GetAttributes().GetExpiresUnixMillis()), func(w io.Writer) error {
		if r.GetKind() == kringv1.BackupRecord_KIND_DELETED {
			return nil
		}
		return writeLine(w, key, r.GetValue(), r.GetAttributes())
	})
}
