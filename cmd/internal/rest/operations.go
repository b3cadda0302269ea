package rest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/ring"
)

// Start starts an operation. Several calls with the same key start it only once.
func (c *Client) Start(ctx context.Context, r api.OperationRequest, key string) (*api.Operation, error) {
	v := &api.Operation{}
	if err := ring.CheckZone(r.Zone); err != nil {
		return v, exit.With(exit.Usage, err)
	}
	return v, c.control(ctx, http.MethodPost, api.OperationsPath, nil, http.Header{idempotencyKey: {key}}, bodyOf(r), v)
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

// Try returns the plan of an operation, decoded and as JSON, without starting the operation. If the operation cannot
// finish, the plan's verdict says so, and there is no error.
func (c *Client) Try(ctx context.Context, r api.OperationRequest) (*api.Plan, json.RawMessage, error) {
	if err := ring.CheckZone(r.Zone); err != nil {
		return nil, nil, exit.With(exit.Usage, err)
	}
	var raw json.RawMessage
	// A dry run changes nothing, so it may be sent twice. Do repeats a POST only if it has an idempotency key; any key
	// works.
	err := c.control(ctx, http.MethodPost, api.OperationsPath, url.Values{"dry_run": {"true"}}, http.Header{idempotencyKey: {"dry run"}}, bodyOf(r), &raw)
	if p := (*Problem)(nil); errors.As(err, &p) && len(p.Plan) > 0 {
		raw = p.Plan
	} else if err != nil {
		return nil, nil, err
	}
	v := &api.Plan{}
	return v, raw, json.Unmarshal(raw, v)
}

// Change pauses, resumes or cancels an operation, depending on verb. It is safe to repeat.
func (c *Client) Change(ctx context.Context, id uint64, verb string) (*api.Operation, error) {
	v := &api.Operation{}
	return v, c.control(ctx, http.MethodPost, api.OperationPath(id)+"/"+verb, nil, http.Header{idempotencyKey: {verb}}, nil, v)
}

// Operation returns the state of an operation.
func (c *Client) Operation(ctx context.Context, id uint64) (*api.Operation, error) {
	v := &api.Operation{}
	return v, c.JSON(ctx, api.OperationPath(id), nil, v)
}

// Operations returns all running operations and those that ended recently.
func (c *Client) Operations(ctx context.Context) (*api.Operations, error) {
	v := &api.Operations{}
	return v, c.JSON(ctx, api.OperationsPath, nil, v)
}

// Rebalance returns the state of the current moves.
func (c *Client) Rebalance(ctx context.Context) (*api.Rebalance, error) {
	v := &api.Rebalance{}
	return v, c.JSON(ctx, api.RebalancePath, nil, v)
}

// SetLimits replaces the limits for moves. It is safe to repeat.
func (c *Client) SetLimits(ctx context.Context, l api.Limits) (*api.Limits, error) {
	v := &api.Limits{}
	return v, c.control(ctx, http.MethodPut, api.RebalancePath, nil, http.Header{idempotencyKey: {"limits"}}, l, v)
}

// RaiseLevel raises the cluster level to level, or to the newest one if level is 0. It is safe to repeat.
func (c *Client) RaiseLevel(ctx context.Context, level uint32) (*api.Level, error) {
	v := &api.Level{}
	in := struct {
		Level uint32 `json:"level"`
	}{level}
	return v, c.control(ctx, http.MethodPut, api.LevelPath, nil, http.Header{idempotencyKey: {"level"}}, in, v)
}

// control sends one request and decodes the JSON answer into out. The body is in as JSON, or empty if in is nil.
func (c *Client) control(ctx context.Context, method, path string, query url.Values, header http.Header, in, out any) error {
	body := []byte{}
	if in != nil {
		var err error
		if body, err = json.Marshal(in); err != nil {
			return err
		}
		header.Set("Content-Type", "application/json")
	}
	response, err := c.Do(ctx, Request{Method: method, Path: path, Query: query, Header: header, Body: body})
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if err := json.NewDecoder(io.LimitReader(response.Body, maxAnswerBytes)).Decode(out); err != nil {
		return fmt.Errorf("answer of %s: %w", response.Request.URL, err)
	}
	return nil
}
