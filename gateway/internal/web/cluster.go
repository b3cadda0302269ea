package web

import (
	"context"
	"net/http"
	"sync/atomic"
	"unicode/utf8"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/view"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// askCluster asks a coordinator for the state of the cluster. The first error means that no coordinator answered. The
// caller then answers from the partition map, because the cluster also serves without coordinators. The second error
// ends the request.
func (srv *Server) askCluster(x *exchange.Exchange, r *http.Request) (*kringv1.GetClusterResponse, error, error) {
	_, timeout, err := x.TimedQuery("timeout")
	if err != nil {
		return nil, nil, err
	}
	if timeout == 0 {
		timeout = view.CoordinatorTimeout
	}
	ctx, cancel := context.WithTimeout(srv.forwarding(r), timeout)
	defer cancel()
	response, unreachable := srv.core.Client.Cluster(ctx)
	return response, unreachable, nil
}

func (srv *Server) getCluster(x *exchange.Exchange, r *http.Request) error {
	response, unreachable, err := srv.askCluster(x, r)
	if err != nil {
		return err
	}
	if unreachable == nil {
		return x.SendJSON(srv.describe(view.Cluster(response)))
	}
	table := srv.core.Client.Table()
	if table == nil {
		return srv.core.Client.NoTable()
	}
	return x.SendJSON(srv.describe(view.ClusterOfTable(table, unreachable)))
}

// describe adds the fields that come from this gateway's configuration.
func (srv *Server) describe(v api.Cluster) api.Cluster {
	v.ClusterName, v.Dev = srv.config.ClusterName, srv.config.Dev != nil
	v.MaxValueBytes = srv.core.Limits.MaxValueBytes
	v.Detours = view.Detours(srv.core.Client.Detours())
	view.LocateHeavy(v.Balance, srv.core.Client.Table())
	if t := srv.core.Client.Table(); t != nil && t.Settings.PrimaryZones != "" {
		primaries := view.Primaries(t)
		v.Primaries = &primaries
	}
	if srv.config.JoinAddresses != nil {
		v.Join = srv.config.JoinAddresses()
	}
	if srv.config.Identity != nil {
		v.Identity = srv.config.Identity()
	}
	if srv.hosts.loopback {
		v.Program = srv.config.Program
	}
	return v
}

func (srv *Server) getMembers(x *exchange.Exchange, r *http.Request) error {
	response, unreachable, err := srv.askCluster(x, r)
	if err != nil {
		return err
	}
	if unreachable == nil {
		return x.SendJSON(view.Members(response))
	}
	table := srv.core.Client.Table()
	if table == nil {
		return srv.core.Client.NoTable()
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

func (srv *Server) getRing(x *exchange.Exchange, r *http.Request) error {
	if _, err := exchange.ParseQuery(r.URL.RawQuery, "timeout"); err != nil {
		return err
	}
	conditions, err := exchange.ParseConditions(r.Header)
	if err != nil {
		return err
	}
	// Client.Table may include newer configurations that nodes reported. One version would then have several bodies.
	table := srv.core.Client.CoordinatorsTable()
	if table == nil {
		return srv.core.Client.NoTable()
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
	body, err := srv.ring.render(table)
	if err != nil {
		return err
	}
	x.SetETag(table.Version)
	x.AnswerAs(http.StatusOK, "application/json", body)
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

func (srv *Server) getLocate(x *exchange.Exchange, r *http.Request) error {
	key, err := keyFromQuery(r)
	if err != nil {
		return err
	}
	table := srv.core.Client.Table()
	if table == nil || !table.Formed() {
		return srv.core.Client.NoTable()
	}
	location := srv.core.Client.Locate(key)
	v := api.Location{
		Partition: view.Partition(&location.Partition), PreferredNode: string(location.Preferred), TableVersion: location.TableVersion,
		Members: []api.Member{},
	}
	if utf8.Valid(key) {
		v.Key = string(key)
	} else {
		v.KeyBase64 = exchange.EncodeBase64(key)
	}
	for i := range location.Members {
		v.Members = append(v.Members, view.Member(&location.Members[i]))
	}
	x.SetEpoch(location.Partition.Epoch)
	return x.SendJSON(v)
}
