package breakage

import (
	"context"
	"time"

	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/cmd/internal/backup"
	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/cmd/internal/rest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// Backups implements faults.Backups with the code of `kring backup` and `kring restore`.
type Backups struct {
	cluster backup.ContinuousCluster
	target  target.Target
}

var _ faults.Backups = (*Backups)(nil)

const (
	// backupTimeout limits each call of a backup. It is long enough for a backup to continue through most faults.
	backupTimeout  = 20 * time.Second
	backupParallel = 4
)

// NewBackups returns a Backups that keeps the newest backup of c in dir.
func NewBackups(c *rest.Client, dir string) (*Backups, error) {
	t, err := target.Open(dir, target.Options{Timeout: backupTimeout})
	if err != nil {
		return nil, err
	}
	return &Backups{cluster: c.BackupClient(backupTimeout, backupParallel), target: t}, nil
}

// BackUpAndRestore implements faults.Backups. It restores into memory, so that no fault can interrupt the restore.
func (b *Backups) BackUpAndRestore(ctx context.Context, prefix string) (map[string]string, error) {
	if _, err := backup.Take(ctx, b.cluster, b.target, backup.TakeOptions{RunOptions: quietRunOptions(backupParallel), Keep: backup.Retention{Last: 1}}); err != nil {
		return nil, err
	}
	return b.restoreValues(ctx, prefix)
}

func (b *Backups) restoreValues(ctx context.Context, prefix string) (map[string]string, error) {
	records, err := b.Restore(ctx, prefix)
	values := make(map[string]string, len(records))
	for key := range records {
		values[key] = string(records[key][0].GetValue())
	}
	return values, err
}

// Restore returns what a restore of the last backup sends for each key with a prefix.
func (b *Backups) Restore(ctx context.Context, prefix string) (map[string][]*kringv1.BackupRecord, error) {
	into := &memoryCluster{records: make(map[string][]*kringv1.BackupRecord)}
	_, err := readback.Restore(ctx, into, b.target, readback.RestoreOptions{
		RunOptions: quietRunOptions(1), Prefix: []byte(prefix), ToPrefix: []byte(prefix), Versions: readback.VersionsKeep, // a memoryCluster takes one batch at a time
	})
	return into.records, err
}

func quietRunOptions(parallel int) archive.RunOptions {
	return archive.RunOptions{Parallel: parallel, Notify: func(string) {}, Progress: func(string, int64, int64) {}}
}

// memoryCluster is an empty cluster that receives a restore.
type memoryCluster struct {
	archive.Cluster // nil: a restore that keeps the versions calls only the methods below
	records         map[string][]*kringv1.BackupRecord
}

func (*memoryCluster) HasKeys(context.Context, []byte) (bool, error)  { return false, nil }
func (*memoryCluster) NodeStartIDs(context.Context) ([]string, error) { return nil, nil }

func (*memoryCluster) UpdateNotes(context.Context, *kringv1.NoteBackupRequest) (*kringv1.BackupNotes, error) {
	return &kringv1.BackupNotes{ClusterId: "memory"}, nil
}

func (m *memoryCluster) HasKeysAfterFence(ctx context.Context, prefix []byte, _ uint64) (bool, error) {
	return m.HasKeys(ctx, prefix)
}

func (m *memoryCluster) RestoreKeys(_ context.Context, req *kringv1.RestoreKeysRequest) (*kringv1.RestoreKeysResponse, error) {
	for _, r := range req.GetRecords() {
		m.records[string(r.GetKey())] = append(m.records[string(r.GetKey())], r)
	}
	return &kringv1.RestoreKeysResponse{}, nil
}
