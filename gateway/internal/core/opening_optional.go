package core

import (
	"context"
	"iter"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// These methods are released. A new call needs none, because BackendAs reaches the real Backend.

// errorSeq returns a sequence that has only an error.
func errorSeq[T any](err error) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var none T
		yield(none, err)
	}
}

// Scan implements Lister.
func (o *Opening) Scan(ctx context.Context, r client.Range) iter.Seq2[client.Item, error] {
	b, err := awaitBackendAs[Lister](ctx, o, kverr.BadRequest, "list keys")
	if err != nil {
		return errorSeq[client.Item](err)
	}
	return b.Scan(ctx, r)
}

// CountKeys implements Lister.
func (o *Opening) CountKeys(ctx context.Context, r client.Range) (uint64, error) {
	b, err := awaitBackendAs[Lister](ctx, o, kverr.BadRequest, "list keys")
	if err != nil {
		return 0, err
	}
	return b.CountKeys(ctx, r)
}

// Usage implements Measurer.
func (o *Opening) Usage(ctx context.Context, prefix []byte, within [][]byte, add func(*kringv1.GetUsageResponse)) ([]client.UsageGap, error) {
	b, err := awaitBackendAs[Measurer](ctx, o, kverr.BadRequest, "measure keys")
	if err != nil {
		return nil, err
	}
	return b.Usage(ctx, prefix, within, add)
}

// Atomic implements Transactor.
func (o *Opening) Atomic(ctx context.Context, ops []client.Op, opts ...client.Option) ([]client.OpResult, error) {
	b, err := awaitBackendAs[Transactor](ctx, o, kverr.BadRequest, "run transactions")
	if err != nil {
		return nil, err
	}
	return b.Atomic(ctx, ops, opts...)
}

// Touch implements Toucher.
func (o *Opening) Touch(ctx context.Context, key []byte, ttl time.Duration, opts ...client.Option) (client.Result, error) {
	b, err := awaitBackendAs[Toucher](ctx, o, kverr.BadRequest, "change the TTL of a key")
	if err != nil {
		return client.Result{}, err
	}
	return b.Touch(ctx, key, ttl, opts...)
}

// DeletePrefix implements PrefixDeleter.
func (o *Opening) DeletePrefix(ctx context.Context, prefix []byte, progress func(deleted uint64) error) (uint64, error) {
	b, err := awaitBackendAs[PrefixDeleter](ctx, o, kverr.BadRequest, "delete a prefix")
	if err != nil {
		return 0, err
	}
	return b.DeletePrefix(ctx, prefix, progress)
}

// WatchBatches implements KeyWatcher.
func (o *Opening) WatchBatches(ctx context.Context, r client.Range, options client.WatchOptions) iter.Seq2[[]*client.Change, error] {
	b, err := awaitBackendAs[KeyWatcher](ctx, o, kverr.BadRequest, "watch keys")
	if err != nil {
		return errorSeq[[]*client.Change](err)
	}
	return b.WatchBatches(ctx, r, options)
}

// WatchStats returns zeros until there is a Backend.
func (o *Opening) WatchStats() client.WatchStats {
	if b, ok := currentBackendAs[KeyWatcher](o); ok {
		return b.WatchStats()
	}
	return client.WatchStats{}
}

// Backups returns an error until there is a Backend, and if it does not implement BackupCalls.
func (o *Opening) Backups() (client.Backups, error) {
	if b, ok := currentBackendAs[BackupCalls](o); ok {
		return b.Backups()
	}
	return client.Backups{}, ErrNoBackups
}

// Busy returns nil until there is a Backend, and if it does not implement BusyNodes.
func (o *Opening) Busy(ctx context.Context, limit int) []client.NodeBusy {
	if b, ok := currentBackendAs[BusyNodes](o); ok {
		return b.Busy(ctx, limit)
	}
	return nil
}

// Check returns nil until there is a Backend, and if it does not implement CheckedNodes.
func (o *Opening) Check(ctx context.Context, start bool) []client.NodeCheck {
	if b, ok := currentBackendAs[CheckedNodes](o); ok {
		return b.Check(ctx, start)
	}
	return nil
}

// Detours returns nil until there is a Backend.
func (o *Opening) Detours() []client.Detour {
	if b, ok := currentBackendAs[Detours](o); ok {
		return b.Detours()
	}
	return nil
}
