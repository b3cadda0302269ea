package admin

import (
	"context"
	"net/http"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/view"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

func (a *Admin) getPrimaries(x *exchange.Exchange, r *http.Request) error {
	if _, err := exchange.ParseQuery(r.URL.RawQuery, "timeout"); err != nil {
		return err
	}
	t := a.core.Client.Table()
	if t == nil {
		return a.core.Client.NoTableError()
	}
	return x.SendJSON(view.Primaries(t))
}

// putPrimaries replaces the preferred zones. It may be repeated.
func (a *Admin) putPrimaries(ctx context.Context, x *exchange.Exchange, _ exchange.Query) error {
	var body api.PrimariesRequest
	if err := readJSONBody(x, &body, `{"zones": ["eu-west", "eu-north"]}`); err != nil {
		return err
	}
	zones, err := ring.NewPrimaryZones(body.Zones)
	if err != nil {
		return kverr.New(kverr.BadRequest, err.Error())
	}
	t := a.core.Client.Table()
	if t == nil {
		return a.core.Client.NoTableError()
	}
	control := a.config.Control
	if _, err := control.SetPrimaryZones(ctx, &kringv1.SetPrimaryZonesRequest{Zones: body.Zones}); err != nil {
		return translateNotFound(err)
	}
	decided := *t // this gateway may not have the new partition map yet
	decided.Settings.PrimaryZones = zones
	return x.SendJSON(view.Primaries(&decided))
}
