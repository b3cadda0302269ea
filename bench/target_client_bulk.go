package bench

import (
	"context"

	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// listPage implements bulkTarget.
func (t *Client) listPage(ctx context.Context, start, end []byte, values bool) (keys []storedKey, more bool, err error) {
	bytes := 0
	for item, err := range t.client.Scan(ctx, client.Range{Start: start, End: end, Limit: maxPageKeys, Values: values}) {
		if err != nil {
			return nil, false, kverr.As(err)
		}
		k := storedKey{key: append([]byte{}, item.Key...), version: item.Version, size: item.Size}
		if values {
			k.value = append([]byte{}, item.Value...)
		}
		keys, bytes = append(keys, k), bytes+len(k.value)
		if bytes >= maxPageBytes {
			return keys, true, nil
		}
	}
	return keys, len(keys) == maxPageKeys, nil
}

// applyBatch implements bulkTarget.
func (t *Client) applyBatch(ctx context.Context, changes []keyMutation) ([]error, error) {
	ops := make([]client.Op, len(changes))
	for i, c := range changes {
		ops[i] = client.Op{Kind: client.OpPut, Key: c.key, Value: c.value, Options: []client.Option{client.IfVersion(c.expectedVersion)}}
		if c.isDelete {
			ops[i].Kind = client.OpDelete
		}
	}
	failures := make([]error, len(changes))
	for i, r := range t.client.Batch(ctx, ops) {
		failures[i] = r.Err
	}
	return failures, nil
}

// deleteIfVersion implements versionDeleter.
func (t *Client) deleteIfVersion(ctx context.Context, key []byte, expected uint64) error {
	_, err := versionOrError(t.client.Delete(ctx, key, client.IfVersion(expected)))
	return err
}
