// Package admin has the routes of REST for operators: the state of the cluster, operations, events, tokens, backups and
// recovery. Package web has checked a request's token before a handler runs.
package admin

import (
	"net/http"
	"sync"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/collections"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/view"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/internal/admission"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// Config has the settings of these routes. gateway.Config explains them.
type Config struct {
	Control       Control
	Secure        bool
	ClusterName   string
	JoinAddresses func() []string
	Program       string
	Identity      func() *api.Identity
	Debug, Dev    http.Handler

	MaxEventStreams int
	KeepAlive       time.Duration // time between two comments in an event stream
}

// DefaultConfig returns a Config with every limit set.
func DefaultConfig() Config { return Config{MaxEventStreams: 256, KeepAlive: 15 * time.Second} }

// Admin has the state that the routes share.
type Admin struct {
	History view.History // begins each watch of the cluster; its owner runs Record

	core   *core.Core
	store  collections.Store // the client, as users see its keys
	config Config

	backupSlots, usageSlots, eventStreamSlots *core.Budget

	feed          view.ClusterFeed
	ringCache     ringCache
	countCopiesMu sync.Mutex // held by an audit of copies: only one may run
}

// New adds the routes. It starts nothing.
func New(c *core.Core, config Config, routes exchange.Routes) *Admin {
	const put, post, remove = http.MethodPut, http.MethodPost, http.MethodDelete
	a := &Admin{core: c, store: collections.New(c), config: config}
	a.backupSlots = core.NewBudget(admission.NewBudget(maxConcurrentBackupCalls), "calls for backups and restores")
	a.usageSlots = core.NewBudget(admission.NewBudget(min(max(c.Limits.MaxAnswerBytes/usageCallBytes, 2), maxConcurrentUsageCalls)),
		"calls that measure keys")
	a.eventStreamSlots = core.NewBudget(admission.NewSlotBudget(int64(config.MaxEventStreams)),
		"event streams: close some, or use another gateway")
	a.feed = view.ClusterFeed{Client: c.Client, Coordinators: config.Control, Log: c.Log, AddGatewayInfo: a.addGatewayInfo}
	audit := min(copiesTimeout, c.Limits.MaxTimeout)

	routes.Get("/v1/cluster", a.withTimeout(view.CoordinatorTimeout, a.getCluster))
	routes.Get("/v1/cluster/members", a.withTimeout(view.CoordinatorTimeout, a.getMembers))
	routes.Get("/v1/cluster/ring", a.getRing)
	routes.Get("/v1/cluster/locate", a.getLocate)
	routes.Get("/v1/cluster/events", a.getEvents)
	routes.Get("/v1/cluster/watch", a.watchCluster)
	routes.Get(api.UsagePath, a.getUsage)
	routes.Get(api.BusyPath, a.withTimeout(busyTimeout, a.getBusy))
	routes.Add(api.CheckPath, a.withTimeout(checkTimeout, a.serveCheck), http.MethodGet, http.MethodHead, post)
	routes.Get("/v1/cluster/copies", a.withTimeout(audit, a.getCopies, "timeout", "from", "limit"))
	routes.Get("/v1/cluster/recover", a.withTimeout(audit, a.getRecover))
	routes.Add("/v1/cluster/recover", a.withTimeout(audit, a.postRecover), post)

	routes.Get("/v1/operations", a.controlHandler(a.listOperations))
	routes.Add("/v1/operations", a.controlHandler(a.postOperation, "dry_run", "force"), post)
	routes.Get("/v1/operations/{id}", a.operationHandler(a.getOperation))
	routes.Add("/v1/operations/{id}/pause", a.changeOperation(kringv1.OperationState_OPERATION_STATE_PAUSED), post)
	routes.Add("/v1/operations/{id}/resume", a.changeOperation(kringv1.OperationState_OPERATION_STATE_RUNNING), post)
	routes.Add("/v1/operations/{id}/cancel", a.changeOperation(kringv1.OperationState_OPERATION_STATE_CANCELED), post)
	routes.Get("/v1/cluster/rebalance", a.controlHandler(a.getRebalance))
	routes.Add("/v1/cluster/rebalance", a.controlHandler(a.putRebalance), put)
	routes.Add("/v1/cluster/level", a.controlHandler(a.putLevel), put)
	routes.Get(api.DefaultTTLsPath, a.listDefaultTTLs)
	routes.Add(api.DefaultTTLsPath, a.controlHandler(a.changeDefaultTTL, "prefix", "prefix_base64", "ttl"), put)
	routes.Add(api.DefaultTTLsPath, a.controlHandler(a.changeDefaultTTL, "prefix", "prefix_base64"), remove)
	routes.Get(api.PrimariesPath, a.getPrimaries)
	routes.Add(api.PrimariesPath, a.controlHandler(a.putPrimaries), put)
	routes.Get(api.SidelinedPath, a.withTimeout(view.CoordinatorTimeout, a.listSidelined))
	routes.Add(api.SidelinedPath, a.controlHandler(a.switchSidelining, "automatic"), put)
	routes.Add(api.SidelinedPath+"/{node}", a.controlHandler(a.changeSideline), put, remove)
	routes.Get(api.TokensPath, a.controlHandler(a.listTokens))
	routes.Add(api.TokensPath+"/{name}", a.controlHandler(a.putToken, "replace"), put)
	routes.Add(api.TokensPath+"/{name}", a.controlHandler(a.deleteToken), remove)

	a.backupRoutes(routes)
	a.restoreRangeRoutes(routes)
	a.devRoutes(routes)
	if config.Debug != nil {
		routes.Add(DebugPath+"*", a.getDebug, http.MethodGet)
	}
	return a
}
