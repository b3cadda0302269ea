package web

import (
	"errors"
	"net/http"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/view"
	"github.com/kringdb/kring/gateway/internal/web/dashboard"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/internal/role"
	"github.com/kringdb/kring/internal/role/restoring"
)

// healthView is the answer of /livez, /readyz and /writablez.
type healthView struct {
	Status       string       `json:"status"`
	TableVersion uint64       `json:"table_version,omitempty"`
	Detours      []api.Detour `json:"detours,omitempty"`
	Restoring    bool         `json:"restoring,omitempty"` // a restore has closed keys to clients
}

func (srv *Server) getLive(x *exchange.Exchange, _ *http.Request) error {
	return x.SendJSON(healthView{Status: "live"})
}

// getReady reports whether the gateway can serve keys. It cannot while a restore has closed all of them. But the
// restore itself needs a gateway, so a balancer that is its only way to one asks with ?exclude=restore.
func (srv *Server) getReady(x *exchange.Exchange, r *http.Request) error {
	err := srv.core.Ready()
	if errors.Is(err, restoring.ErrClosed) && r.URL.Query().Get("exclude") == "restore" {
		err = nil
	}
	if err != nil {
		return err
	}
	c := srv.core.Client
	return x.SendJSON(healthView{
		Status: "ready", TableVersion: c.Table().Version, Detours: view.Detours(c.Detours()),
		Restoring: restoring.ClosesAny(c.Fence()),
	})
}

// getWritable is getReady for a balancer in front of a source and its standby. It refuses unless the cluster takes writes.
func (srv *Server) getWritable(x *exchange.Exchange, r *http.Request) error {
	if err := role.CheckWritable(srv.core.Client.Table(), srv.core.Client.Fence()); err != nil {
		return err
	}
	return srv.getReady(x, r)
}

// indexView is the answer of / in JSON.
type indexView struct {
	Name    string   `json:"name"`
	Version string   `json:"version"`
	Gateway string   `json:"gateway"`
	Calls   []string `json:"calls"`
}

// getIndex answers browsers with the dashboard, and other clients with the list of calls.
func (srv *Server) getIndex(x *exchange.Exchange, r *http.Request) error {
	x.Header().Add("Vary", "Accept")
	if exchange.Accepts(r.Header, "text/html") {
		return dashboard.SendPage(x, r)
	}
	return x.SendJSON(indexView{
		Name: "kring", Version: srv.core.Version, Gateway: srv.core.ID,
		Calls: []string{
			"GET, HEAD, PUT, POST, PATCH, DELETE /v1/kv/{key}",
			"GET, HEAD, PUT, POST, PATCH, DELETE /v1/kv-base64/{base64url of the key}",
			"GET, HEAD, DELETE /v1/kv?prefix={first part of the keys}",
			"POST /v1/batch",
			"GET, HEAD, POST /v1/watch?prefix={first part of the keys}",
			"GET, HEAD /v1/elements?key={key of a Redis collection}",
			"GET, HEAD /v1/usage?prefix={first part of the keys}",
			"GET, HEAD /v1/cluster",
			"GET, HEAD /v1/cluster/members",
			"GET, HEAD /v1/cluster/ring",
			"GET, HEAD /v1/cluster/locate?key={key}",
			"GET, HEAD /v1/cluster/busy",
			"GET, HEAD /v1/cluster/copies",
			"GET, HEAD, POST /v1/cluster/check",
			"GET, HEAD, POST /v1/cluster/recover",
			"GET, HEAD, PUT /v1/cluster/rebalance",
			"PUT /v1/cluster/level",
			"GET, HEAD, PUT, DELETE /v1/cluster/default-ttls",
			"GET, HEAD, PUT /v1/cluster/primaries",
			"GET, HEAD, PUT /v1/cluster/sidelined",
			"PUT, DELETE /v1/cluster/sidelined/{node}",
			"GET, HEAD /v1/cluster/events",
			"GET, HEAD /v1/cluster/watch",
			"GET, HEAD, POST /v1/operations",
			"GET, HEAD /v1/operations/{id}",
			"POST /v1/operations/{id}/pause",
			"POST /v1/operations/{id}/resume",
			"POST /v1/operations/{id}/cancel",
			"POST /v1/backup/positions",
			"POST /v1/backup/page",
			"POST /v1/backup/logs",
			"POST /v1/backup/notes",
			"POST /v1/backup/tokens",
			"POST /v1/restore/keys",
			"POST /v1/restore/range",
			"POST /v1/restore/versions",
			"POST /v1/restore/token",
			"POST /v1/restore/fence",
			"POST /v1/restore/barrier",
			"POST /v1/restore/progress",
			"POST /v1/restore/changes",
			"GET, HEAD /v1/tokens",
			"PUT, DELETE /v1/tokens/{name}",
			"GET, HEAD /livez",
			"GET, HEAD /readyz",
			"GET, HEAD /writablez",
			"GET, HEAD /metrics",
			"GET, HEAD /openapi.json",
		},
	})
}
