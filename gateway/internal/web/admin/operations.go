package admin

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/go-chi/chi/v5"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/view"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/gateway/internal/web/problem"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// Example bodies for the error messages of each call.
const (
	exampleOperation = `{"kind":"drain","node":"n3"}`
	exampleRebalance = `{"paused":true}`
	exampleLevel     = `{"level":0}`
	exampleRecover   = `{"partitions":[{"partition":7,"epoch":"2","node":"n1","store":"00000000000000a1"}]}`
)

// Control has the calls to the coordinators that the gateway needs for operators. *client.Coordinators
// implements it. Errors are *kverr.Error or errors of a context.
type Control interface {
	StartOperation(ctx context.Context, req *kringv1.StartOperationRequest) (*kringv1.StartOperationResponse, error)
	ChangeOperation(ctx context.Context, req *kringv1.ChangeOperationRequest) (*kringv1.ChangeOperationResponse, error)
	ListOperations(ctx context.Context, req *kringv1.ListOperationsRequest) (*kringv1.ListOperationsResponse, error)
	SetRebalance(ctx context.Context, req *kringv1.SetRebalanceRequest) (*kringv1.SetRebalanceResponse, error)
	GetRebalance(ctx context.Context) (*kringv1.GetRebalanceResponse, error)
	RaiseLevel(context.Context, *kringv1.RaiseLevelRequest) (*kringv1.RaiseLevelResponse, error)
	SetDefaultTTL(context.Context, *kringv1.SetDefaultTTLRequest) (*kringv1.SetDefaultTTLResponse, error)
	SetPrimaryZones(context.Context, *kringv1.SetPrimaryZonesRequest) (*kringv1.SetPrimaryZonesResponse, error)
	SetSideline(context.Context, *kringv1.SetSidelineRequest) (*kringv1.SetSidelineResponse, error)
	PutToken(context.Context, *kringv1.PutTokenRequest) (*kringv1.PutTokenResponse, error)
	RevokeToken(context.Context, *kringv1.RevokeTokenRequest) (*kringv1.RevokeTokenResponse, error)
	ListTokens(context.Context, *kringv1.ListTokensRequest) (*kringv1.ListTokensResponse, error)
	// WatchEvents calls take with each answer, until take fails or ctx ends.
	WatchEvents(ctx context.Context, req *kringv1.WatchEventsRequest, take func(*kringv1.WatchEventsResponse) error) error
}

func (a *Admin) postOperation(ctx context.Context, x *exchange.Exchange, q exchange.Query) error {
	dryRun, err := q.Bool("dry_run")
	if err != nil {
		return err
	}
	force, err := q.Bool("force")
	if err != nil {
		return err
	}
	if err := exchange.CheckIdempotencyKey(x.Request.Header["Idempotency-Key"]); err != nil {
		return err
	}
	var body operationBody
	if err := readJSONBody(x, &body, exampleOperation); err != nil {
		return err
	}
	op, err := operationOf(&body.OperationRequest)
	if err == nil {
		err = body.checkRequiredFields()
	}
	if err != nil {
		return err
	}
	op.Force = force
	resp, err := a.config.Control.StartOperation(ctx, &kringv1.StartOperationRequest{Operation: op, DryRun: dryRun, Token: idempotencyToken(x)})
	if err != nil {
		return translateNotFound(err)
	}
	if dryRun {
		return sendPlan(x, view.Preview(resp.GetOperation(), resp.GetPlan()))
	}
	x.Header()["Location"] = []string{x.LinkTo("/v1/operations/" + strconv.FormatUint(resp.GetOperation().GetId(), 10))}
	return x.SendJSONWithStatus(http.StatusAccepted, view.Operation(resp.GetOperation()))
}

// sendPlan answers a dry run. If the operation cannot finish, the answer is an error that contains the plan.
func sendPlan(x *exchange.Exchange, plan api.Preview) error {
	if v := plan.Verdict; v != nil && !v.Finishes {
		return &problem.Refusal{Status: http.StatusConflict, Code: "conflict", Title: "The change cannot finish", Detail: v.Obstacle, Plan: &plan}
	}
	return x.SendJSON(plan)
}

// operationBody is a request of which the fields are known that were left out: a missing number must not count as 0.
type operationBody struct {
	api.OperationRequest
	rawFields map[string]json.RawMessage
}

// UnmarshalJSON implements json.Unmarshaler.
func (b *operationBody) UnmarshalJSON(text []byte) error {
	return cmp.Or(exchange.UnmarshalBody(text, &b.OperationRequest), json.Unmarshal(text, &b.rawFields))
}

// requiredFields are the fields without which a kind of operation would do something else than was meant.
var requiredFields = map[string]string{"set_weight": "weight", "set_replication": "replicas"}

func (b *operationBody) checkRequiredFields() error {
	name := requiredFields[b.Kind]
	if value, there := b.rawFields[name]; name != "" && (!there || string(value) == "null") {
		return kverr.Newf(kverr.BadRequest, "%s needs the field %s", b.Kind, name)
	}
	return nil
}

// idempotencyToken returns the ID by which the coordinators recognize repeats of a request, so that they start one operation. With
// an Idempotency-Key, this covers repeats by the client. Without one, it covers only the retries of this gateway.
func idempotencyToken(x *exchange.Exchange) string {
	key := "id " + x.GeneratedID()
	if lines := x.Request.Header["Idempotency-Key"]; len(lines) > 0 {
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

func (a *Admin) listOperations(ctx context.Context, x *exchange.Exchange, _ exchange.Query) error {
	resp, err := a.config.Control.ListOperations(ctx, &kringv1.ListOperationsRequest{})
	if err != nil {
		return err
	}
	return x.SendJSON(view.Operations(resp))
}

// operationHandler is controlHandler for a call about the operation in the path.
func (a *Admin) operationHandler(do func(context.Context, *exchange.Exchange, uint64) error) exchange.Handler {
	return func(x *exchange.Exchange, r *http.Request) error {
		id, err := strconv.ParseUint(chi.URLParam(r, "id"), 10, 64)
		if err != nil || id == 0 {
			return &problem.Refusal{
				Status: http.StatusNotFound, Code: "not_found", Title: "Not found",
				Detail: "operations have numbers; /v1/operations lists them",
			}
		}
		return a.controlHandler(func(ctx context.Context, x *exchange.Exchange, _ exchange.Query) error { return do(ctx, x, id) })(x, r)
	}
}

func (a *Admin) getOperation(ctx context.Context, x *exchange.Exchange, id uint64) error {
	resp, err := a.config.Control.ListOperations(ctx, &kringv1.ListOperationsRequest{Id: id})
	if err != nil {
		return translateNotFound(err)
	}
	if len(resp.GetOperations()) != 1 {
		return kverr.Newf(kverr.Internal, "asked for operation %d, got %d", id, len(resp.GetOperations()))
	}
	op := view.Progress(resp.GetOperations()[0])
	if op.Kind == "join" { // other nodes may join with it
		if resp, err = a.config.Control.ListOperations(ctx, &kringv1.ListOperationsRequest{}); err != nil {
			return err
		}
		if part, found := view.FindOperationWithGroup(view.Operations(resp), id); found {
			op = part
		}
	}
	return x.SendJSON(op)
}

func (a *Admin) changeOperation(to kringv1.OperationState) exchange.Handler {
	return a.operationHandler(func(ctx context.Context, x *exchange.Exchange, id uint64) error {
		resp, err := a.config.Control.ChangeOperation(ctx, &kringv1.ChangeOperationRequest{Id: id, State: to})
		if err != nil {
			return translateNotFound(err)
		}
		return x.SendJSON(view.Operation(resp.GetOperation()))
	})
}

func (a *Admin) getRebalance(ctx context.Context, x *exchange.Exchange, _ exchange.Query) error {
	resp, err := a.config.Control.GetRebalance(ctx)
	if err != nil {
		return err
	}
	return x.SendJSON(view.Rebalance(resp))
}

func (a *Admin) putRebalance(ctx context.Context, x *exchange.Exchange, _ exchange.Query) error {
	var settings api.Limits
	if err := readJSONBody(x, &settings, exampleRebalance); err != nil {
		return err
	}
	resp, err := a.config.Control.SetRebalance(ctx, &kringv1.SetRebalanceRequest{Rebalance: view.RebalanceOf(&settings)})
	if err != nil {
		return err
	}
	return x.SendJSON(view.Limits(resp.GetRebalance()))
}
