//go:build sim

package sim

import (
	"context"
	"errors"
	"time"

	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/ring/client"
)

// goStore lets the checked loads use the Go client.
type goStore struct{ client *client.Client }

func answerOf(r client.Result) faults.Answer {
	return faults.Answer{Version: r.Version, Served: faults.Served{Epoch: r.Epoch.String(), Node: string(r.Node)}}
}

func (s goStore) Get(ctx context.Context, key string) (faults.Answer, error) {
	v, err := s.client.Get(ctx, []byte(key))
	return faults.Answer{Value: v.Value, Version: v.Version}, err
}

func (s goStore) Put(ctx context.Context, key string, value []byte, o faults.PutOptions) (faults.Answer, error) {
	options := append(optionsOf(o.Expires, o.IdempotencyKey), client.TTL(o.TTL))
	if o.IfVersion != nil {
		options = append(options, client.IfVersion(*o.IfVersion))
	}
	r, err := s.client.Put(ctx, []byte(key), value, options...)
	return answerOf(r), err
}

func (s goStore) Delete(ctx context.Context, key string) (faults.Answer, error) {
	r, err := s.client.Delete(ctx, []byte(key))
	return answerOf(r), err
}

// optionsOf returns the options for those arguments that are set.
func optionsOf(expires time.Time, idempotencyKey string) (options []client.Option) {
	if !expires.IsZero() {
		options = append(options, client.ExpiresAt(expires))
	}
	if idempotencyKey != "" {
		options = append(options, client.Once(idempotencyKey))
	}
	return options
}

func (s goStore) GetAndDelete(ctx context.Context, key, once string) (faults.Answer, error) {
	v, err := s.client.GetAndDelete(ctx, []byte(key), optionsOf(time.Time{}, once)...)
	return faults.Answer{Value: v.Value, Version: v.Version}, err
}

func (s goStore) GetAndTouch(ctx context.Context, key string, expires time.Time, once string) (faults.Answer, error) {
	v, err := s.client.GetAndTouch(ctx, []byte(key), 0, optionsOf(expires, once)...)
	return faults.Answer{Value: v.Value, Version: v.Version}, err
}

func (s goStore) IncrementBoth(ctx context.Context, key, other, once string) (faults.Answer, error) {
	results, err := s.client.Atomic(ctx, []client.Op{
		{Kind: client.OpIncr, Key: []byte(key), Delta: 1}, {Kind: client.OpIncr, Key: []byte(other), Delta: 1},
	}, optionsOf(time.Time{}, once)...)
	if err != nil {
		return faults.Answer{}, err
	}
	return faults.Answer{Number: results[0].Number, OtherNumber: results[1].Number}, nil
}

func (s goStore) Increment(ctx context.Context, key string, delta int64) (faults.Answer, error) {
	sum, r, err := s.client.Incr(ctx, []byte(key), delta)
	a := answerOf(r)
	a.Number = sum
	return a, err
}

func (s goStore) List(ctx context.Context, prefix, cursor string) (keys []string, next string, err error) {
	const page = 20
	for item, err := range s.client.Scan(ctx, client.Range{Prefix: []byte(prefix), Start: []byte(cursor), Limit: page + 1}) {
		if err != nil {
			return nil, "", err
		}
		keys = append(keys, string(item.Key))
	}
	if len(keys) > page {
		return keys[:page], keys[page], nil
	}
	return keys, "", nil
}

func (s goStore) GetAll(ctx context.Context, keys []string) ([]faults.Answer, error) {
	var ops []client.Op
	for _, key := range keys {
		ops = append(ops, client.Op{Kind: client.OpGet, Key: []byte(key)})
	}
	results, err := s.client.Atomic(ctx, ops)
	answers := make([]faults.Answer, len(results))
	for i := range results {
		answers[i] = faults.Answer{Value: results[i].Value.Value, Version: results[i].Version}
	}
	return answers, err
}

func (s goStore) PutAll(ctx context.Context, writes []faults.Write) error {
	return s.PutAllOnce(ctx, writes, "")
}

func (s goStore) PutAllOnce(ctx context.Context, writes []faults.Write, idempotencyKey string) error {
	var ops []client.Op
	for _, w := range writes {
		op := client.Op{Kind: client.OpPut, Key: []byte(w.Key), Value: []byte(w.Value), Options: []client.Option{client.IfVersion(w.IfVersion)}}
		if w.CheckOnly {
			op.Kind, op.Value = client.OpCheck, nil
		}
		ops = append(ops, op)
	}
	_, err := s.client.Atomic(ctx, ops, optionsOf(time.Time{}, idempotencyKey)...)
	return err
}

func (s goStore) Watch(ctx context.Context, prefix, since string, take func(faults.Change)) error {
	options := client.WatchOptions{Initial: true, Since: client.Position(since)}
	for change, err := range s.client.Watch(ctx, client.Range{Prefix: []byte(prefix), Values: true}, options) {
		if err != nil {
			return err
		}
		take(faults.Change{
			Event: change.Kind.String(), Key: string(change.Key), Value: string(change.Value), Version: change.Version, Position: string(change.Position),
		})
	}
	return errors.New("the watch has ended")
}
