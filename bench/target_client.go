package bench

import (
	"context"
	"fmt"
	"time"

	"github.com/kringdb/kring/internal/redact"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// Client is the Target that uses the Go client: there is no gateway between the generator and the nodes.
type Client struct {
	client *client.Client
	seeds  []string
}

// OpenClient opens a Go client, and returns once the client holds the partition map. Close also closes the client.
func OpenClient(ctx context.Context, c client.Config) (*Client, error) {
	opened, err := client.Open(ctx, c)
	if err != nil {
		return nil, fmt.Errorf("open the client: %w", err)
	}
	return &Client{client: opened, seeds: c.Seeds()}, nil
}

// Stats returns the statistics of the client. They show the share of requests that needed a coordinator.
func (t *Client) Stats() client.Stats { return t.client.Stats() }

// Describe implements Target.
func (t *Client) Describe() Description {
	return Description{Name: "client", Endpoints: redact.Addresses(t.seeds)}
}

// Get implements Target. The value is in the client's own memory.
func (t *Client) Get(ctx context.Context, key, _ []byte) (Read, error) {
	v, err := t.client.Get(ctx, key)
	if err != nil {
		return Read{}, kverr.As(err)
	}
	return Read{Value: v.Value, Version: v.Version}, nil
}

// Put implements Target.
func (t *Client) Put(ctx context.Context, key, value []byte) (uint64, error) {
	return versionOrError(t.client.Put(ctx, key, value))
}

// Delete implements Target.
func (t *Client) Delete(ctx context.Context, key []byte) (uint64, error) {
	return versionOrError(t.client.Delete(ctx, key))
}

// CompareAndSwap implements Target.
func (t *Client) CompareAndSwap(ctx context.Context, key, value []byte, expected uint64) (uint64, error) {
	return versionOrError(t.client.Put(ctx, key, value, client.IfVersion(expected)))
}

// Increment implements Incrementer.
func (t *Client) Increment(ctx context.Context, key []byte, delta int64) (int64, uint64, error) {
	number, r, err := t.client.Incr(ctx, key, delta)
	v, err := versionOrError(r, err)
	return number, v, err
}

// List implements Lister.
func (t *Client) List(ctx context.Context, l Listing, visit func(key, value []byte) error) error {
	r := client.Range{Prefix: l.Prefix, Start: l.Start, End: l.End, Limit: l.Limit, Values: l.Values}
	for item, err := range t.client.Scan(ctx, r) {
		if err != nil {
			return kverr.As(err)
		}
		if err := visit(item.Key, item.Value); err != nil {
			return err
		}
	}
	return nil
}

func (t *Client) putWithTTL(ctx context.Context, key, value []byte, ttl time.Duration) (uint64, error) {
	return versionOrError(t.client.Put(ctx, key, value, client.TTL(ttl)))
}

// batch implements batcher.
func (t *Client) batch(ctx context.Context, keys, values [][]byte, visit func(int, Read, error) error) error {
	ops := make([]client.Op, len(keys))
	for i, key := range keys {
		ops[i] = client.Op{Kind: client.OpGet, Key: key}
		if values != nil {
			ops[i].Kind, ops[i].Value = client.OpPut, values[i]
		}
	}
	results := t.client.Batch(ctx, ops)
	for i := range results {
		version, err := versionOrError(results[i].Result, results[i].Err)
		if err := visit(i, Read{Value: results[i].Value.Value, Version: version}, err); err != nil {
			return err
		}
	}
	return nil
}

// PutAll implements Transactor.
func (t *Client) PutAll(ctx context.Context, keys, values [][]byte) error {
	if _, err := t.client.Atomic(ctx, putOps(keys, values)); err != nil {
		return kverr.As(err)
	}
	return nil
}

// Transfer implements Transactor.
func (t *Client) Transfer(ctx context.Context, keys, values [][]byte, check func(key, value []byte) error) error {
	err := t.client.Update(ctx, keys, func(read []client.OpResult) ([]client.Op, error) {
		for i := range read {
			if read[i].Err != nil {
				return nil, read[i].Err
			}
			if err := check(keys[i], read[i].Value.Value); err != nil {
				return nil, err
			}
		}
		return putOps(keys, values), nil
	})
	if err != nil {
		return kverr.As(err)
	}
	return nil
}

func putOps(keys, values [][]byte) []client.Op {
	ops := make([]client.Op, len(keys))
	for i, key := range keys {
		ops[i] = client.Op{Kind: client.OpPut, Key: key, Value: values[i]}
	}
	return ops
}

func versionOrError(r client.Result, err error) (uint64, error) {
	if err != nil {
		return 0, kverr.As(err)
	}
	return r.Version, nil
}

// Close implements Target.
func (t *Client) Close() error {
	if err := t.client.Close(); err != nil {
		return fmt.Errorf("close the client: %w", err)
	}
	return nil
}
