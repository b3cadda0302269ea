package core

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// Opening is the Backend of a gateway that listens before its cluster has formed. Until Run has opened the real
// Backend, Opening refuses every call with the reason. So operators see at /readyz what is missing. Calls within the
// first openGrace wait, because a restarted gateway usually finds its cluster within milliseconds. The zero value is
// ready to use.
type Opening struct {
	backend        atomic.Pointer[Backend]
	notReadyReason atomic.Pointer[string]

	initOnce      sync.Once
	opened        chan struct{} // closed when there is a Backend
	graceDeadline time.Time     // later calls do not wait
}

func (o *Opening) ensureInit() {
	o.initOnce.Do(func() { o.opened, o.graceDeadline = make(chan struct{}), time.Now().Add(openGrace) })
}

// Opening.Run gives each attempt at most openAttemptTimeout, and waits for openRetryDelay after a failure. The error of the last
// attempt is the reason that operators see.
const (
	openAttemptTimeout = 2 * time.Second
	openRetryDelay     = 200 * time.Millisecond
	openGrace          = 2 * time.Second
)

// Run calls open until it returns a Backend, and then uses that one. If ctx ends first, Run returns its error. The
// caller of Run closes what open has opened.
func (o *Opening) Run(ctx context.Context, open func(ctx context.Context) (Backend, error)) error {
	o.ensureInit()
	for {
		attempt, cancel := context.WithTimeout(ctx, openAttemptTimeout)
		backend, err := open(attempt)
		cancel()
		if err == nil {
			if o.backend.Swap(&backend) == nil {
				close(o.opened)
			}
			return nil
		}
		reason := err.Error()
		o.notReadyReason.Store(&reason)
		if !backoff.Sleep(ctx, openRetryDelay) {
			return fmt.Errorf("gateway: ended before the cluster was found: %w", ctx.Err())
		}
	}
}

// NotReady returns the reason why there is no Backend yet, or "" if there is one.
func (o *Opening) NotReady() string {
	if o.backend.Load() != nil {
		return ""
	}
	if reason := o.notReadyReason.Load(); reason != nil {
		return *reason
	}
	return noCoordinatorMessage
}

// currentBackendAs returns the real Backend as the interface T, without waiting. ok is false if there is none yet, or if it lacks T.
func currentBackendAs[T any](o *Opening) (calls T, ok bool) {
	if b := o.backend.Load(); b != nil {
		calls, ok = (*b).(T)
	}
	return calls, ok
}

func (o *Opening) awaitBackend(ctx context.Context) (Backend, error) {
	if b, ok := currentBackendAs[Backend](o); ok {
		return b, nil
	}
	o.ensureInit()
	timer := time.NewTimer(time.Until(o.graceDeadline))
	defer timer.Stop()
	select {
	case <-o.opened:
		return *o.backend.Load(), nil
	case <-timer.C:
	case <-ctx.Done():
	}
	return nil, clusterNotFoundError(o.NotReady())
}

// Get implements KV.
func (o *Opening) Get(ctx context.Context, key []byte, options ...client.Option) (client.Value, error) {
	b, err := o.awaitBackend(ctx)
	if err != nil {
		return client.Value{}, err
	}
	return b.Get(ctx, key, options...)
}

// Head implements KV.
func (o *Opening) Head(ctx context.Context, key []byte, options ...client.Option) (client.Value, error) {
	b, err := o.awaitBackend(ctx)
	if err != nil {
		return client.Value{}, err
	}
	return b.Head(ctx, key, options...)
}

// Put implements KV.
func (o *Opening) Put(ctx context.Context, key, value []byte, options ...client.Option) (client.Result, error) {
	b, err := o.awaitBackend(ctx)
	if err != nil {
		return client.Result{}, err
	}
	return b.Put(ctx, key, value, options...)
}

// Delete implements KV.
func (o *Opening) Delete(ctx context.Context, key []byte, options ...client.Option) (client.Result, error) {
	b, err := o.awaitBackend(ctx)
	if err != nil {
		return client.Result{}, err
	}
	return b.Delete(ctx, key, options...)
}

// Incr implements KV.
func (o *Opening) Incr(ctx context.Context, key []byte, delta int64, options ...client.Option) (int64, client.Result, error) {
	b, err := o.awaitBackend(ctx)
	if err != nil {
		return 0, client.Result{}, err
	}
	return b.Incr(ctx, key, delta, options...)
}

// Table returns nil until there is a Backend.
func (o *Opening) Table() *ring.Table {
	if b, ok := currentBackendAs[Cluster](o); ok {
		return b.Table()
	}
	return nil
}

// CoordinatorsTable returns nil until there is a Backend.
func (o *Opening) CoordinatorsTable() *ring.Table {
	if b, ok := currentBackendAs[Cluster](o); ok {
		return b.CoordinatorsTable()
	}
	return nil
}

// Locate returns the zero Location until there is a Backend. Table shows whether there is one.
func (o *Opening) Locate(key []byte) client.Location {
	if b, ok := currentBackendAs[Cluster](o); ok {
		return b.Locate(key)
	}
	return client.Location{}
}

// Cluster asks a coordinator for the state of the cluster.
func (o *Opening) Cluster(ctx context.Context) (*kringv1.GetClusterResponse, error) {
	b, err := o.awaitBackend(ctx)
	if err != nil {
		return nil, err
	}
	return b.Cluster(ctx)
}

// CountCopies returns nil until there is a Backend.
func (o *Opening) CountCopies(ctx context.Context, partitions ...ring.PartitionID) []client.NodeCopies {
	if b, ok := currentBackendAs[Cluster](o); ok {
		return b.CountCopies(ctx, partitions...)
	}
	return nil
}

// RecoverPartitions asks a coordinator to recover partitions.
func (o *Opening) RecoverPartitions(
	ctx context.Context, req *kringv1.RecoverPartitionsRequest,
) (*kringv1.RecoverPartitionsResponse, error) {
	b, err := o.awaitBackend(ctx)
	if err != nil {
		return nil, err
	}
	return b.RecoverPartitions(ctx, req)
}

// Stats returns zeros until there is a Backend.
func (o *Opening) Stats() client.Stats {
	if b, ok := currentBackendAs[Cluster](o); ok {
		return b.Stats()
	}
	return client.Stats{}
}

// backendReady returns a channel that is closed when there is a Backend.
func (o *Opening) backendReady() <-chan struct{} {
	o.ensureInit()
	return o.opened
}
