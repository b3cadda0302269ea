package web

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/go-chi/chi/v5"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/view"
	"github.com/kringdb/kring/gateway/internal/web/problem"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// maxControlBytes bounds the body of a request about operations, transfer limits or the cluster level.
const maxControlBytes = 64 << 10

// controlTimeout is how long the gateway waits for a decision of the coordinators if the request sets no timeout.
const controlTimeout = 5 * time.Second

// Control has the calls to the coordinators that the gateway needs for operations and events. *client.Coordinators
// implements it. Errors are *kverr.Error or errors of a context.
type Control interface {
	StartOperation(ctx context.Context, req *kringv1.StartOperationRequest) (*kringv1.StartOperationResponse, error)
	ChangeOperation(ctx context.Context, req *kringv1.ChangeOperationRequest) (*kringv1.ChangeOperationResponse, error)
	ListOperations(ctx context.Context, req *kringv1.ListOperationsRequest) (*kringv1.ListOperationsResponse, error)
	SetRebalance(ctx context.Context, req *kringv1.SetRebalanceRequest) (*kringv1.SetRebalanceResponse, error)
	GetRebalance(ctx context.Context) (*kringv1.GetRebalanceResponse, error)
	// WatchEvents calls take with each answer, until take fails or ctx ends.
	WatchEvents(ctx context.Context, req *kringv1.WatchEventsRequest, take func(*kringv1.WatchEventsResponse) error) error
}

// operationRoutes adds the routes for operations, busy keys, transfers, the cluster level and events.
func (srv *Server) operationRoutes(mux *chi.Mux, get func(string, http.HandlerFunc)) {
	get("/v1/operations", srv.handle(srv.listOperations))
	mux.Post("/v1/operations", srv.handle(srv.postOperation))
	get("/v1/operations/{id}", srv.handle(srv.getOperation))
	for verb, state := range map[string]kringv1.OperationState{
		"pause":  kringv1.OperationState_OPERATION_STATE_PAUSED,
		"resume": kringv1.OperationState_OPERATION_STATE_RUNNING,
		"cancel": kringv1.OperationState_OPERATION_STATE_CANCELED,
	} {
		mux.Post("/v1/operations/{id}/"+verb, srv.handle(func(x *exchange, r *http.Request) error {
			return srv.changeOperation(x, r, state)
		}))
	}
	get(api.BusyPath, srv.handle(srv.getBusy))
	get(api.CheckPath, srv.handle(srv.serveCheck))
	mux.Post(api.CheckPath, srv.handle(srv.serveCheck))
	get("/v1/cluster/rebalance", srv.handle(srv.getRebalance))
	mux.Put("/v1/cluster/rebalance", srv.handle(srv.putRebalance))
	mux.Put("/v1/cluster/level", srv.handle(srv.putLevel))
	get(api.DefaultTTLsPath, srv.handle(srv.listDefaultTTLs))
	mux.Put(api.DefaultTTLsPath, srv.handle(srv.changeDefaultTTL))
	mux.Delete(api.DefaultTTLsPath, srv.handle(srv.changeDefaultTTL))
	get(api.PrimariesPath, srv.handle(srv.getPrimaries))
	mux.Put(api.PrimariesPath, srv.handle(srv.putPrimaries))
	srv.sidelineRoutes(mux, get)
	get("/v1/cluster/events", srv.handle(srv.getEvents))
	get("/v1/cluster/watch", srv.handle(srv.watchCluster))
}

// ask parses the query, and returns it with a context for one call to the coordinators.
func (srv *Server) ask(r *http.Request, parameters ...string) (context.Context, context.CancelFunc, *query, error) {
	q, err := parseQuery(r.URL.RawQuery, append(parameters, "timeout")...)
	if err != nil {
		return nil, nil, nil, err
	}
	timeout, err := srv.timeoutOf(r, &q)
	switch {
	case err != nil:
		return nil, nil, nil, err
	case srv.config.Control == nil:
		return nil, nil, nil, kverr.New(kverr.Unavailable, "this gateway has no way to the coordinators")
	case timeout == 0:
		timeout = controlTimeout
	}
	ctx, cancel := context.WithTimeout(srv.forwarding(r), timeout)
	return ctx, cancel, &q, nil
}

// refusedControl changes the title of NotFound, because the usual title is about keys.
func refusedControl(err error) error {
	if kverr.CodeOf(err) == kverr.NotFound {
		return &problem.Refusal{Status: http.StatusNotFound, Code: "not_found", Title: "Not found", Detail: kverr.As(err).Message}
	}
	return err
}

func (srv *Server) postOperation(x *exchange, r *http.Request) error {
	ctx, cancel, q, err := srv.ask(r, "dry_run")
	if err != nil {
		return err
	}
	defer cancel()
	dryRun, err := boolOf(q, "dry_run")
	if err != nil {
		return err
	}
	if err := checkIdempotencyKey(r.Header["Idempotency-Key"]); err != nil {
		return err
	}
	var body operationBody
	if err := srv.readControl(x, r, &body, exampleOperation); err != nil {
		return err
	}
	op, err := operationOf(&body.OperationRequest)
	if err == nil {
		err = body.checkGiven()
	}
	if err != nil {
		return err
	}
	resp, err := srv.config.Control.StartOperation(ctx, &kringv1.StartOperationRequest{Operation: op, DryRun: dryRun, Token: x.token(r)})
	if err != nil {
		return refusedControl(err)
	}
	if dryRun {
		return x.sendPlan(view.Plan(resp.GetOperation(), resp.GetPlan()))
	}
	x.Header()["Location"] = []string{"/v1/operations/" + strconv.FormatUint(resp.GetOperation().GetId(), 10)}
	return x.sendJSONAs(http.StatusAccepted, view.Operation(resp.GetOperation()))
}

// sendPlan answers a dry run. If the operation cannot finish, the answer is an error that contains the plan.
func (x *exchange) sendPlan(plan api.Plan) error {
	if v := plan.Verdict; v != nil && !v.Finishes {
		return &problem.Refusal{Status: http.StatusConflict, Code: "conflict", Title: "The change cannot finish", Detail: v.Obstacle, Plan: &plan}
	}
	return x.sendJSON(plan)
}

// operationBody is a request of which the fields are known that were left out: a missing number must not count as 0.
type operationBody struct {
	api.OperationRequest
	given map[string]json.RawMessage
}

// UnmarshalJSON implements json.Unmarshaler.
func (b *operationBody) UnmarshalJSON(text []byte) error {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	return errors.Join(decoder.Decode(&b.OperationRequest), json.Unmarshal(text, &b.given))
}

// neededFields are the fields without which a kind of operation would do something else than was meant.
var neededFields = map[string]string{"set_weight": "weight", "set_replication": "replicas"}

func (b *operationBody) checkGiven() error {
	name := neededFields[b.Kind]
	if value, there := b.given[name]; name != "" && (!there || string(value) == "null") {
		return kverr.Newf(kverr.BadRequest, "%s needs the field %s", b.Kind, name)
	}
	return nil
}

// token returns the ID by which the coordinators recognize repeats of a request, so that they start one operation. With
// an Idempotency-Key, this covers repeats by the client. Without one, it covers only the retries of this gateway.
func (x *exchange) token(r *http.Request) string {
	key := "id " + string(x.server.appendRequestID(nil, x.number))
	if lines := r.Header["Idempotency-Key"]; len(lines) > 0 {
		key = "key " + lines[0]
	}
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:])
}

func operationOf(o *api.OperationRequest) (*kringv1.Operation, error) {
	op := &kringv1.Operation{
		OtherNodeId: o.By, Weight: o.Weight, Zone: o.Zone, NoZone: o.None, Replicas: o.Replicas, MinInSync: o.MinInSync,
		Add: o.Add, GroupSize: o.GroupSize,
	}
	if nodes := o.Subjects(); len(nodes) == 1 {
		op.NodeId = nodes[0]
	} else {
		op.NodeIds = nodes
	}
	names := make([]string, 0, len(view.OperationKinds))
	for kind, name := range view.OperationKinds {
		if name == o.Kind {
			op.Kind = kind
			return op, checkFields(o)
		}
		if kind != kringv1.OperationKind_OPERATION_KIND_JOIN {
			names = append(names, name)
		}
	}
	sort.Strings(names)
	return nil, kverr.Newf(kverr.BadRequest, "kind %q is none: there are %s", o.Kind, strings.Join(names, ", "))
}

// operationFields are the fields that each kind takes besides kind.
var operationFields = map[string][]string{
	"drain": {"node", "nodes"}, "undrain": {"node"}, "remove": {"node", "nodes"}, "replace": {"node", "by"}, "set_weight": {"node", "weight"},
	"set_zone": {"node", "zone", "none"}, "set_replication": {"replicas", "min_in_sync"}, "rebalance": {"add", "zone", "weight"},
	"set_groups": {"group_size", "none"},
}

// checkFields refuses fields that the kind does not use, because the client expects an effect. Zero values are allowed,
// because a client may send all fields.
func checkFields(o *api.OperationRequest) error {
	if err := ring.CheckZone(o.Zone); err != nil {
		return kverr.New(kverr.BadRequest, err.Error())
	}
	several := o.Nodes != nil && len(*o.Nodes) > 0
	if several && o.Node != "" {
		return kverr.New(kverr.BadRequest, "node and nodes at once: give one of them")
	}
	if o.Kind == "set_groups" && o.None == (o.GroupSize != 0) {
		return kverr.New(kverr.BadRequest, "set_groups needs either group_size or none")
	}
	takes := operationFields[o.Kind]
	for _, field := range []struct {
		name string
		set  bool
	}{
		{"node", o.Node != ""}, {"by", o.By != ""}, {"weight", o.Weight != 0}, {"zone", o.Zone != ""}, {"none", o.None},
		{"replicas", o.Replicas != 0}, {"min_in_sync", o.MinInSync != 0}, {"nodes", several}, {"add", o.Add != 0},
		{"group_size", o.GroupSize != 0},
	} {
		if field.set && !slices.Contains(takes, field.name) {
			return kverr.Newf(kverr.BadRequest, "%s does not take %s: it takes %s", o.Kind, field.name, strings.Join(takes, ", "))
		}
	}
	return nil
}

func (srv *Server) listOperations(x *exchange, r *http.Request) error {
	ctx, cancel, _, err := srv.ask(r)
	if err != nil {
		return err
	}
	defer cancel()
	resp, err := srv.config.Control.ListOperations(ctx, &kringv1.ListOperationsRequest{})
	if err != nil {
		return err
	}
	return x.sendJSON(view.Operations(resp))
}

func operationID(r *http.Request) (uint64, error) {
	text := chi.URLParam(r, "id")
	id, err := strconv.ParseUint(text, 10, 64)
	if err != nil || id == 0 {
		return 0, &problem.Refusal{
			Status: http.StatusNotFound, Code: "not_found", Title: "Not found",
			Detail: "operations have numbers; /v1/operations lists them",
		}
	}
	return id, nil
}

func (srv *Server) getOperation(x *exchange, r *http.Request) error {
	id, err := operationID(r)
	if err != nil {
		return err
	}
	ctx, cancel, _, err := srv.ask(r)
	if err != nil {
		return err
	}
	defer cancel()
	resp, err := srv.config.Control.ListOperations(ctx, &kringv1.ListOperationsRequest{Id: id})
	if err != nil {
		return refusedControl(err)
	}
	if len(resp.GetOperations()) != 1 {
		return kverr.Newf(kverr.Internal, "asked for operation %d, got %d", id, len(resp.GetOperations()))
	}
	return x.sendJSON(view.Progress(resp.GetOperations()[0]))
}

func (srv *Server) changeOperation(x *exchange, r *http.Request, to kringv1.OperationState) error {
	id, err := operationID(r)
	if err != nil {
		return err
	}
	ctx, cancel, _, err := srv.ask(r)
	if err != nil {
		return err
	}
	defer cancel()
	resp, err := srv.config.Control.ChangeOperation(ctx, &kringv1.ChangeOperationRequest{Id: id, State: to})
	if err != nil {
		return refusedControl(err)
	}
	return x.sendJSON(view.Operation(resp.GetOperation()))
}

func (srv *Server) getRebalance(x *exchange, r *http.Request) error {
	ctx, cancel, _, err := srv.ask(r)
	if err != nil {
		return err
	}
	defer cancel()
	resp, err := srv.config.Control.GetRebalance(ctx)
	if err != nil {
		return err
	}
	return x.sendJSON(view.Rebalance(resp))
}

func (srv *Server) putRebalance(x *exchange, r *http.Request) error {
	ctx, cancel, _, err := srv.ask(r)
	if err != nil {
		return err
	}
	defer cancel()
	var settings api.Limits
	if err := srv.readControl(x, r, &settings, exampleRebalance); err != nil {
		return err
	}
	resp, err := srv.config.Control.SetRebalance(ctx, &kringv1.SetRebalanceRequest{Rebalance: view.RebalanceOf(&settings)})
	if err != nil {
		return err
	}
	return x.sendJSON(view.Limits(resp.GetRebalance()))
}
