package core

import (
	"context"
	"iter"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// Backend has the calls that the gateway makes to its cluster. It is a *client.Client, except in tests.
type Backend interface {
	Get(ctx context.Context, key []byte, options ...client.Option) (client.Value, error)
	Head(ctx context.Context, key []byte, options ...client.Option) (client.Value, error)
	Put(ctx context.Context, key, value []byte, options ...client.Option) (client.Result, error)
	Delete(ctx context.Context, key []byte, options ...client.Option) (client.Result, error)
	Incr(ctx context.Context, key []byte, delta int64, options ...client.Option) (int64, client.Result, error)
	Touch(ctx context.Context, key []byte, ttl time.Duration, options ...client.Option) (client.Result, error)
	GetAndDelete(ctx context.Context, key []byte, options ...client.Option) (client.Value, error)
	GetAndTouch(ctx context.Context, key []byte, ttl time.Duration, options ...client.Option) (client.Value, error)
	Atomic(ctx context.Context, ops []client.Op, options ...client.Option) ([]client.OpResult, error)
	Scan(ctx context.Context, r client.Range) iter.Seq2[client.Item, error]
	CountKeys(ctx context.Context, r client.Range) (uint64, error)
	DeletePrefix(ctx context.Context, prefix []byte, progress func(deleted uint64) error) (uint64, error)
	WatchBatches(ctx context.Context, r client.Range, o client.WatchOptions) iter.Seq2[[]*client.Change, error]
	Backups() (client.Backups, error)

	Table() *ring.Table
	CoordinatorsTable() *ring.Table
	Locate(key []byte) client.Location
	Cluster(ctx context.Context) (*kringv1.GetClusterResponse, error)
	CountCopies(ctx context.Context, partitions ...ring.PartitionID) []client.NodeCopies
	RecoverPartitions(context.Context, *kringv1.RecoverPartitionsRequest) (*kringv1.RecoverPartitionsResponse, error)
	Usage(ctx context.Context, prefix []byte, within [][]byte,
		add func(*kringv1.GetUsageResponse)) ([]client.UsageGap, error)
	Busy(ctx context.Context, limit int) []client.NodeBusy
	Check(ctx context.Context, start bool) []client.NodeCheck
	Detours() []client.Detour
	Stats() client.Stats
	WatchStats() client.WatchStats
}
