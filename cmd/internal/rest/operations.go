package rest

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/ring"
)

// StartOperation starts an operation. Several calls with the same key start it only once.
func (c *Client) StartOperation(ctx context.Context, r api.OperationRequest, key string) (*api.Operation, error) {
	return c.startOperation(ctx, r, key, nil)
}

// ForceOperation is StartOperation for a drain or a removal that may overload the remaining nodes. It sends the option
// only after a refusal, because gateways of 0.13.0 reject it.
func (c *Client) ForceOperation(ctx context.Context, r api.OperationRequest, key string) (*api.Operation, error) {
	op, err := c.StartOperation(ctx, r, key)
	if p, ok := errors.AsType[*Problem](err); !ok || p.Code != "conflict" {
		return op, err
	}
	return c.startOperation(ctx, r, key, url.Values{"force": {"true"}})
}

func (c *Client) startOperation(
	ctx context.Context, r api.OperationRequest, key string, query url.Values,
) (*api.Operation, error) {
	if err := ring.CheckZone(r.Zone); err != nil {
		return nil, exit.With(exit.Usage, err)
	}
	header := http.Header{idempotencyKeyHeader: {key}}
	return sendJSON[api.Operation](ctx, c, http.MethodPost, api.OperationsPath, query, header, bodyOf(r))
}

// bodyOf returns the JSON of r. It names a weight of 0, because gateways refuse set_weight without one.
func bodyOf(r api.OperationRequest) any {
	if r.Kind != "set_weight" {
		return r
	}
	return struct {
		api.OperationRequest
		Weight uint32 `json:"weight"`
	}{r, r.Weight}
}

// PreviewOperation returns the plan of an operation, decoded and as JSON, without starting the operation. If the operation cannot
// finish, the plan's verdict says so, and there is no error.
func (c *Client) PreviewOperation(ctx context.Context, r api.OperationRequest) (*api.Preview, json.RawMessage, error) {
	if err := ring.CheckZone(r.Zone); err != nil {
		return nil, nil, exit.With(exit.Usage, err)
	}
	query := url.Values{"dry_run": {"true"}}
	raw, err := sendJSON[json.RawMessage](ctx, c, http.MethodPost, api.OperationsPath, query, http.Header{}, bodyOf(r))
	if p := (*Problem)(nil); errors.As(err, &p) && len(p.Plan) > 0 {
		raw = &p.Plan
	} else if err != nil {
		return nil, nil, err
	}
	v := &api.Preview{}
	return v, *raw, json.Unmarshal(*raw, v)
}

// ChangeOperation pauses, resumes or cancels an operation, depending on verb. It is safe to repeat.
func (c *Client) ChangeOperation(ctx context.Context, id uint64, verb string) (*api.Operation, error) {
	return sendJSON[api.Operation](ctx, c, http.MethodPost, api.OperationPath(id)+"/"+verb, nil, http.Header{idempotencyKeyHeader: {verb}}, nil)
}

// Operation returns the state of an operation.
func (c *Client) Operation(ctx context.Context, id uint64) (*api.Operation, error) {
	return Get[api.Operation](ctx, c, api.OperationPath(id), nil)
}

// Operations returns all running operations and those that ended recently.
func (c *Client) Operations(ctx context.Context) (*api.Operations, error) {
	return Get[api.Operations](ctx, c, api.OperationsPath, nil)
}

// Rebalance returns the state of the current moves.
func (c *Client) Rebalance(ctx context.Context) (*api.Rebalance, error) {
	return Get[api.Rebalance](ctx, c, api.RebalancePath, nil)
}

// SetLimits replaces the limits for moves. It is safe to repeat.
func (c *Client) SetLimits(ctx context.Context, l api.Limits) (*api.Limits, error) {
	return sendJSON[api.Limits](ctx, c, http.MethodPut, api.RebalancePath, nil, http.Header{idempotencyKeyHeader: {"limits"}}, l)
}

// RaiseLevel raises the cluster level to level, or to the newest one if level is 0. It is safe to repeat.
func (c *Client) RaiseLevel(ctx context.Context, level uint32) (*api.Level, error) {
	in := struct {
		Level uint32 `json:"level"`
	}{level}
	return sendJSON[api.Level](ctx, c, http.MethodPut, api.LevelPath, nil, http.Header{idempotencyKeyHeader: {"level"}}, in)
}

// sendJSON sends one request and decodes the JSON answer into out. The body is in as JSON, or empty if in is nil.
func sendJSON[T any](ctx context.Context, c *Client, method, path string, query url.Values, header http.Header, in any) (*T, error) {
	out := new(T)
	body := []byte{}
	if in != nil {
		var err error
		if body, err = json.Marshal(in); err != nil {
			return out, err
		}
		header.Set("Content-Type", "application/json")
	}
	response, err := c.Do(ctx, Request{Method: method, Path: path, Query: query, Header: header, Body: body})
	if err != nil {
		return out, err
	}
	defer response.Body.Close()
	return out, decode(response, out)
}
