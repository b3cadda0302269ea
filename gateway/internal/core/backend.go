package core

import (
	"context"
	"iter"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// KV has the client calls that the gateway needs to serve keys. *client.Client implements it. Errors are *kverr.Error.
// An implementation does not keep keys and values after the call.
type KV interface {
	Get(ctx context.Context, key []byte, options ...client.Option) (client.Value, error)
	Head(ctx context.Context, key []byte, options ...client.Option) (client.Value, error)
	Put(ctx context.Context, key, value []byte, options ...client.Option) (client.Result, error)
	Delete(ctx context.Context, key []byte, options ...client.Option) (client.Result, error)
	Incr(ctx context.Context, key []byte, delta int64, options ...client.Option) (int64, client.Result, error)
}

// Cluster has the client calls that describe and recover the cluster. *client.Client implements it.
type Cluster interface {
	// Table returns the newest partition map, or nil before the first one.
	Table() *ring.Table
	// CoordinatorsTable returns the newest partition map from the coordinators, or nil before the first one. One
	// version is the same in every client. Table may be newer in single partitions.
	CoordinatorsTable() *ring.Table
	Locate(key []byte) client.Location
	// Cluster asks a coordinator for the state of the cluster.
	Cluster(ctx context.Context) (*kringv1.GetClusterResponse, error)
	// CountCopies asks all nodes to count their copies on disk. It returns one entry for each member in the partition
	// map. The entry of a node that does not answer has an error.
	CountCopies(ctx context.Context, partitions ...ring.PartitionID) []client.NodeCopies
	// RecoverPartitions asks a coordinator to recover partitions that have lost every in-sync copy. Each then continues
	// with one old copy.
	RecoverPartitions(ctx context.Context, req *kringv1.RecoverPartitionsRequest) (*kringv1.RecoverPartitionsResponse, error)
	Stats() client.Stats
}

// Backend has all client calls that the gateway needs. *client.Client implements it.
type Backend interface {
	KV
	Cluster
}

// Lister is implemented by a Backend that can also list keys, such as *client.Client.
type Lister interface {
	Scan(ctx context.Context, r client.Range) iter.Seq2[client.Item, error]
	CountKeys(ctx context.Context, r client.Range) (uint64, error)
}

// Transactor is implemented by a Backend that can also change several keys at once, such as *client.Client.
type Transactor interface {
	Atomic(ctx context.Context, ops []client.Op, opts ...client.Option) ([]client.OpResult, error)
}

// Toucher is implemented by a Backend that can also change the TTL of a key, such as *client.Client.
type Toucher interface {
	Touch(ctx context.Context, key []byte, ttl time.Duration, opts ...client.Option) (client.Result, error)
}

// PrefixDeleter is implemented by a Backend that can also delete the keys of a prefix, such as *client.Client.
type PrefixDeleter interface {
	DeletePrefix(ctx context.Context, prefix []byte, progress func(deleted uint64) error) (uint64, error)
}

// KeyWatcher is implemented by a Backend that can also watch keys, such as *client.Client.
type KeyWatcher interface {
	WatchBatches(ctx context.Context, r client.Range, o client.WatchOptions) iter.Seq2[[]*client.Change, error]
	WatchStats() client.WatchStats
}

// BackupCalls is implemented by a Backend that can also serve backups and restores, such as *client.Client.
type BackupCalls interface {
	Backups() (client.Backups, error)
}

// Measurer is implemented by a Backend that can also ask the nodes which keys take the space, such as *client.Client.
type Measurer interface {
	Usage(ctx context.Context, prefix []byte, within [][]byte, add func(*kringv1.GetUsageResponse)) ([]client.UsageGap, error)
}

// BusyNodes is implemented by a Backend that can also ask the nodes for their busiest partitions and keys, such as
// *client.Client.
type BusyNodes interface {
	Busy(ctx context.Context, limit int) []client.NodeBusy
}

// CheckedNodes is implemented by a Backend that can also start and follow the nodes' background check, such as
// *client.Client.
type CheckedNodes interface {
	Check(ctx context.Context, start bool) []client.NodeCheck
}

// Detours is implemented by a Backend that finds other paths to nodes that it cannot reach directly, such as
// *client.Client.
type Detours interface {
	Detours() []client.Detour
}
