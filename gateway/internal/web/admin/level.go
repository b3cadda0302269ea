package admin

import (
	"context"

	"github.com/kringdb/kring/gateway/internal/view"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// putLevel raises the cluster level. Level 0 stands for the newest level that the coordinators support.
func (a *Admin) putLevel(ctx context.Context, x *exchange.Exchange, _ exchange.Query) error {
	var body struct {
		Level uint32 `json:"level"`
	}
	if err := readJSONBody(x, &body, exampleLevel); err != nil {
		return err
	}
	if body.Level > ring.NewestLevel {
		return kverr.Newf(kverr.BadRequest, "level %d is not known to this release, the newest is %d", body.Level, ring.NewestLevel)
	}
	resp, err := a.config.Control.RaiseLevel(ctx, &kringv1.RaiseLevelRequest{Level: body.Level})
	if err != nil {
		return err
	}
	return x.SendJSON(view.Level(resp.GetLevel()))
}
