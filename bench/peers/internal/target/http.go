package target

import (
	"context"
	"encoding/json/v2"

	"github.com/kringdb/kring/bench"
)

// HTTPClient describes HTTP for experiment.Info.
const HTTPClient = "HTTP/1.1, 64 connections to the leader (fasthttp)"

// HTTP sends requests with the driver that also measures Kring's gateway, and with as many connections.
type HTTP struct {
	GetPutOnly
	name string
	rest *bench.REST
}

// NewHTTP returns the HTTP for a system's server at a base URL.
func NewHTTP(system, url string) (*HTTP, error) {
	rest, err := bench.NewREST(bench.RESTConfig{Addresses: []string{url}, Timeout: Timeout})
	return &HTTP{name: system, rest: rest}, err
}

// Describe implements bench.Target.
func (h *HTTP) Describe() bench.Description {
	return bench.Description{Name: h.name, Endpoints: h.rest.Describe().Endpoints}
}

// Close implements bench.Target.
func (h *HTTP) Close() error { return h.rest.Close() }

// Send is bench.REST.Send.
func (h *HTTP) Send(ctx context.Context, r bench.Request) (bench.Answer, error) {
	return h.rest.Send(ctx, r)
}

// Call sends r, and decodes the answer into out. Unless in is nil, it is the body, as JSON.
func (h *HTTP) Call(ctx context.Context, r bench.Request, in, out any) (status int, err error) {
	if in != nil {
		if r.Body, err = json.Marshal(in); err != nil {
			return 0, err
		}
	}
	a, err := h.Send(ctx, r)
	if err != nil {
		return a.Status, err
	}
	return a.Status, json.Unmarshal(a.Body, out)
}
