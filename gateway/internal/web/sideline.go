package web

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// sideliner is implemented by a Control that can also sideline nodes, such as *client.Coordinators.
type sideliner interface {
	SetSideline(ctx context.Context, req *kringv1.SetSidelineRequest) (*kringv1.SetSidelineResponse, error)
}

func (srv *Server) sidelineRoutes(routes exchange.Routes) {
	routes.Get(api.SidelinedPath, srv.listSidelined)
	routes.Add(api.SidelinedPath, srv.switchSidelining, http.MethodPut)
	routes.Add(api.SidelinedPath+"/{node}", srv.changeSideline, http.MethodPut, http.MethodDelete)
}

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

func (srv *Server) listSidelined(x *exchange.Exchange, r *http.Request) error {
	cluster, unreachable, err := srv.askCluster(x, r)
	switch {
	case err != nil:
		return err
	case unreachable != nil:
		return unreachable
	}
	v := viewSidelined(cluster.GetSidelining())
	v.Automatic = v.Automatic && cluster.GetSettings().GetLevel() >= ring.SidelineLevel
	return x.SendJSON(v)
}

func (srv *Server) switchSidelining(x *exchange.Exchange, r *http.Request) error {
	ctx, cancel, q, err := srv.ask(x, r, "automatic")
	if err != nil {
		return err
	}
	defer cancel()
	automatic := q.Get("automatic")
	if automatic != "true" && automatic != "false" {
		return kverr.New(kverr.BadRequest, "give automatic=true or automatic=false")
	}
	return srv.setSideline(ctx, x, &kringv1.SetSidelineRequest{Change: &kringv1.SetSidelineRequest_Off{Off: automatic == "false"}})
}

// changeSideline serves PUT and DELETE of a node. Both may be repeated.
func (srv *Server) changeSideline(x *exchange.Exchange, r *http.Request) error {
	ctx, cancel, _, err := srv.ask(x, r)
	if err != nil {
		return err
	}
	defer cancel()
	node := strings.ToValidUTF8(strings.TrimPrefix(r.URL.Path, api.SidelinedPath+"/"), "?")
	req := &kringv1.SetSidelineRequest{Change: &kringv1.SetSidelineRequest_Begin{Begin: node}}
	if r.Method == http.MethodDelete {
		req.Change = &kringv1.SetSidelineRequest_End{End: node}
	}
	return srv.setSideline(ctx, x, req)
}

func (srv *Server) setSideline(ctx context.Context, x *exchange.Exchange, req *kringv1.SetSidelineRequest) error {
	control, ok := srv.config.Control.(sideliner)
	if !ok {
		return kverr.New(kverr.Unavailable, "this gateway cannot sideline nodes")
	}
	resp, err := control.SetSideline(ctx, req)
	if t := srv.core.Client.Table(); err != nil && t != nil && t.Settings.Level < ring.SidelineLevel { // older coordinators lack the call
		return kverr.Newf(kverr.UpgradeFirst, "sidelining needs cluster level %d, and the level is %d: once all members run this release, "+
			"run 'kring level raise'", ring.SidelineLevel, t.Settings.Level)
	}
	if err != nil {
		return refusedControl(err)
	}
	return x.SendJSON(viewSidelined(resp.GetSidelining()))
}
