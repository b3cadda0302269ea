package admin

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

func viewSidelined(all *kringv1.Sidelining) api.Sidelined {
	v := api.Sidelined{Automatic: !all.GetOff(), Nodes: []api.Sideline{}}
	for _, s := range all.GetNodes() {
		v.Nodes = append(v.Nodes, api.Sideline{
			Node: s.GetNodeId(), Cause: s.GetCause(), Reason: s.GetReason(), Since: time.UnixMilli(s.GetSinceUnixMillis()).UTC(),
			HoldMillis: s.GetHoldMillis(),
		})
	}
	return v
}

func (a *Admin) listSidelined(ctx context.Context, x *exchange.Exchange, _ exchange.Query) error {
	cluster, err := a.core.Client.Cluster(ctx)
	if err != nil {
		return err
	}
	return x.SendJSON(viewSidelined(cluster.GetSidelining()))
}

func (a *Admin) switchSidelining(ctx context.Context, x *exchange.Exchange, q exchange.Query) error {
	automatic := q.Get("automatic")
	if automatic != "true" && automatic != "false" {
		return kverr.New(kverr.BadRequest, "give automatic=true or automatic=false")
	}
	return a.setSideline(ctx, x, &kringv1.SetSidelineRequest{Change: &kringv1.SetSidelineRequest_Off{Off: automatic == "false"}})
}

// changeSideline serves PUT and DELETE of a node. Both may be repeated.
func (a *Admin) changeSideline(ctx context.Context, x *exchange.Exchange, _ exchange.Query) error {
	node := strings.ToValidUTF8(strings.TrimPrefix(x.Request.URL.Path, api.SidelinedPath+"/"), "?")
	req := &kringv1.SetSidelineRequest{Change: &kringv1.SetSidelineRequest_Begin{Begin: node}}
	if x.Request.Method == http.MethodDelete {
		req.Change = &kringv1.SetSidelineRequest_End{End: node}
	}
	return a.setSideline(ctx, x, req)
}

func (a *Admin) setSideline(ctx context.Context, x *exchange.Exchange, req *kringv1.SetSidelineRequest) error {
	resp, err := a.config.Control.SetSideline(ctx, req)
	if err != nil {
		return translateNotFound(err)
	}
	return x.SendJSON(viewSidelined(resp.GetSidelining()))
}
