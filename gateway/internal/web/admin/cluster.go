package admin

import (
	"context"
	"net/http"
	"sync/atomic"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/view"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// getCluster answers from the partition map if no coordinator answers, because the cluster also serves without coordinators.
func (a *Admin) getCluster(ctx context.Context, x *exchange.Exchange, _ exchange.Query) error {
	response, unreachable := a.core.Client.Cluster(ctx)
	if unreachable == nil {
		return x.SendJSON(a.addGatewayInfo(view.Cluster(response)))
	}
	table := a.core.Client.Table()
	if table == nil {
		return a.core.Client.NoTableError()
	}
	return x.SendJSON(a.addGatewayInfo(view.ClusterOfTable(table, unreachable)))
}

// addGatewayInfo adds the fields that come from this gateway's configuration.
func (a *Admin) addGatewayInfo(v api.Cluster) api.Cluster {
	v.ClusterName, v.Dev = a.config.ClusterName, a.config.Dev != nil
	v.MaxValueBytes = a.core.Limits.MaxValueBytes
	v.Detours = view.Detours(a.core.Client.Detours())
	view.LocateHeavyPartitions(v.Balance, a.core.Client.Table())
	if t := a.core.Client.Table(); t != nil && t.Settings.PrimaryZones != "" {
		primaries := view.Primaries(t)
		v.Primaries = &primaries
	}
	if a.config.JoinAddresses != nil {
		v.Join = a.config.JoinAddresses()
	}
	if a.config.Identity != nil {
		v.Identity = a.config.Identity()
	}
	v.Program = a.config.Program
	return v
}

func (a *Admin) getMembers(ctx context.Context, x *exchange.Exchange, _ exchange.Query) error {
	response, unreachable := a.core.Client.Cluster(ctx)
	if unreachable == nil {
		return x.SendJSON(view.LabeledMembers(response, new(a.addGatewayInfo(view.Cluster(response)))))
	}
	table := a.core.Client.Table()
	if table == nil {
		return a.core.Client.NoTableError()
	}
	return x.SendJSON(view.MembersOfTable(table, unreachable))
}

// ringCache keeps the JSON of the newest partition map. It is large, is requested often and changes seldom.
type ringCache struct{ newest atomic.Pointer[renderedRing] }

type renderedRing struct {
	table *ring.Table
	body  []byte
}

func (c *ringCache) render(table *ring.Table) ([]byte, error) {
	if have := c.newest.Load(); have != nil && have.table == table {
		return have.body, nil
	}
	body, err := view.TableJSON(table)
	if err != nil {
		return nil, err
	}
	c.newest.Store(&renderedRing{table, body})
	return body, nil
}

func (a *Admin) getRing(x *exchange.Exchange, r *http.Request) error {
	if _, err := exchange.ParseQuery(r.URL.RawQuery, "timeout"); err != nil {
		return err
	}
	conditions, err := exchange.ParseConditions(r.Header)
	if err != nil {
		return err
	}
	// Client.Table may include newer configurations that nodes reported. One version would then have several bodies.
	table := a.core.Client.CoordinatorsTable()
	if table == nil {
		return a.core.Client.NoTableError()
	}
	x.NoCache()
	switch conditions.ForRead(table.Version) {
	case http.StatusPreconditionFailed:
		return &kverr.Error{Code: kverr.PreconditionFailed, Version: table.Version}
	case http.StatusNotModified:
		x.SetETag(table.Version)
		x.WriteHeader(http.StatusNotModified)
		return nil
	}
	body, err := a.ringCache.render(table)
	if err != nil {
		return err
	}
	x.SetETag(table.Version)
	x.AnswerWithType(http.StatusOK, "application/json", body)
	return nil
}

// keyFromQuery returns the key from key= or key_base64=. In key=, a + is a space, as in HTML forms.
func keyFromQuery(r *http.Request) ([]byte, error) {
	q, err := exchange.ParseQuery(r.URL.RawQuery, "key", "key_base64", "timeout")
	if err != nil {
		return nil, err
	}
	plain, isPlain := q.Lookup("key")
	encoded, isEncoded := q.Lookup("key_base64")
	switch {
	case isPlain == isEncoded:
		return nil, kverr.New(kverr.BadRequest, "give either key= or key_base64=")
	case isPlain:
		return core.CheckKey([]byte(plain))
	}
	key, err := exchange.DecodeBase64(encoded)
	if err != nil {
		return nil, err
	}
	return core.CheckKey(key)
}

func (a *Admin) getLocate(x *exchange.Exchange, r *http.Request) error {
	key, err := keyFromQuery(r)
	if err != nil {
		return err
	}
	table := a.core.Client.Table()
	if table == nil || !table.Formed() {
		return a.core.Client.NoTableError()
	}
	location := a.core.Client.Locate(key)
	v := api.Location{
		Partition: view.Partition(&location.Partition), PreferredNode: string(location.Preferred), TableVersion: location.TableVersion,
		Members: []api.Member{},
	}
	v.Key, v.KeyBase64 = exchange.TextOrBase64(key)
	for i := range location.Members {
		v.Members = append(v.Members, view.Member(&location.Members[i]))
	}
	x.SetEpoch(location.Partition.Epoch)
	return x.SendJSON(v)
}
