package etcd

import (
	"context"
	"net/http"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/bench/peers/internal/target"
	"github.com/kringdb/kring/proto/kverr"
)

// httpStore uses the JSON gateway that each member has. Keys and values are base64, and numbers are strings.
type httpStore struct{ *target.HTTP }

type keyValue struct {
	Key         []byte `json:"key"`
	Value       []byte `json:"value"`
	ModRevision uint64 `json:"mod_revision,string,omitzero"`
}

type rangeRequest struct {
	Key      []byte `json:"key"`
	RangeEnd []byte `json:"range_end,omitempty"`
	Limit    int    `json:"limit,omitzero"`
	KeysOnly bool   `json:"keys_only,omitzero"`
}

type operation struct {
	Range *rangeRequest `json:"request_range,omitzero"`
	Put   *keyValue     `json:"request_put,omitzero"`
}

type comparison struct {
	Key         []byte `json:"key"`
	Target      string `json:"target"`
	ModRevision uint64 `json:"mod_revision,string"`
}

type transaction struct {
	Compare []comparison `json:"compare,omitempty"`
	Success []operation  `json:"success"`
	Failure []operation  `json:"failure,omitempty"`
}

// response has the fields of all answers.
type response struct {
	Header struct {
		Revision uint64 `json:"revision,string"`
	} `json:"header"`
	Kvs       []keyValue `json:"kvs"`
	Succeeded bool       `json:"succeeded"`
	Responses []struct {
		Range response `json:"response_range"`
	} `json:"responses"`
}

func (s httpStore) post(ctx context.Context, call string, request any) (r response, err error) {
	_, err = s.Call(ctx, bench.Request{Method: http.MethodPost, Path: "/v3/kv/" + call}, request, &r)
	return r, err
}

// Get implements bench.Target. It is linearizable, which is the default of etcd.
func (s httpStore) Get(ctx context.Context, key, _ []byte) (bench.Read, error) {
	r, err := s.post(ctx, "range", rangeRequest{Key: key})
	if err != nil {
		return bench.Read{}, target.ReadError(err)
	}
	if len(r.Kvs) == 0 {
		return bench.Read{}, kverr.New(kverr.NotFound, "")
	}
	return bench.Read{Value: r.Kvs[0].Value, Version: r.Kvs[0].ModRevision}, nil
}

// Put implements bench.Target.
func (s httpStore) Put(ctx context.Context, key, value []byte) (uint64, error) {
	r, err := s.post(ctx, "put", keyValue{Key: key, Value: value})
	return r.Header.Revision, target.WriteError(err)
}

func putOperations(keys, values [][]byte) []operation {
	ops := make([]operation, len(keys))
	for i, key := range keys {
		ops[i].Put = &keyValue{Key: key, Value: values[i]}
	}
	return ops
}

// PutAll implements bench.Transactor.
func (s httpStore) PutAll(ctx context.Context, keys, values [][]byte) error {
	_, err := s.post(ctx, "txn", transaction{Success: putOperations(keys, values)})
	return target.WriteError(err)
}

// Transfer implements bench.Transactor, with the same requests as store.Transfer.
func (s httpStore) Transfer(ctx context.Context, keys, values [][]byte, check func(key, value []byte) error) error {
	ctx, cancel := context.WithTimeout(ctx, target.Timeout)
	defer cancel()
	gets := make([]operation, len(keys))
	for i, key := range keys {
		gets[i].Range = &rangeRequest{Key: key}
	}
	r, err := s.post(ctx, "txn", transaction{Success: gets})
	if err != nil {
		return target.ReadError(err)
	}
	for {
		write := transaction{Success: putOperations(keys, values), Failure: gets}
		for i, key := range keys {
			if i >= len(r.Responses) || len(r.Responses[i].Range.Kvs) == 0 {
				return kverr.New(kverr.NotFound, "")
			}
			found := r.Responses[i].Range.Kvs[0]
			if err := check(key, found.Value); err != nil {
				return err
			}
			write.Compare = append(write.Compare, comparison{key, "MOD", found.ModRevision})
		}
		if r, err = s.post(ctx, "txn", write); err != nil || r.Succeeded {
			return target.WriteError(err)
		}
	}
}

// List implements bench.Lister, with one range request.
func (s httpStore) List(ctx context.Context, l bench.Listing, visit func(key, value []byte) error) error {
	request := rangeRequest{Key: l.Start, RangeEnd: l.End, Limit: l.Limit, KeysOnly: !l.Values}
	if l.Prefix != nil {
		request.Key, request.RangeEnd = l.Prefix, []byte(clientv3.GetPrefixRangeEnd(string(l.Prefix)))
	}
	r, err := s.post(ctx, "range", request)
	if err != nil {
		return target.ReadError(err)
	}
	for _, found := range r.Kvs {
		if err := visit(found.Key, found.Value); err != nil {
			return err
		}
	}
	return nil
}
