package gateway

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/kringdb/kring/gateway/api"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// coordinatorTimeout is how long the gateway waits for a coordinator if the request sets no timeout. It is short, so
// that operators soon get an answer from the partition map when all coordinators are unreachable.
const coordinatorTimeout = 2 * time.Second

// noTable returns the error of a gateway that has no partition map. It says why the map is missing.
func (g *Gateway) noTable() error {
	reason := "no coordinator has answered yet"
	if opening, ok := g.config.Client.(interface{ NotReady() string }); ok {
		reason = opening.NotReady()
	}
	return kverr.Retry(kverr.Unavailable, time.Second, "this gateway holds no partition map: "+reason)
}

// askCluster asks a coordinator for the state of the cluster. The first error means that no coordinator answered. The
// caller then answers from the partition map, because the cluster also serves without coordinators. The second error
// ends the request.
func (g *Gateway) askCluster(r *http.Request) (*kringv1.GetClusterResponse, error, error) {
	q, err := parseQuery(r.URL.RawQuery, "timeout")
	if err != nil {
		return nil, nil, err
	}
	timeout, err := g.timeoutOf(r, &q)
	if err != nil {
		return nil, nil, err
	}
	if timeout == 0 {
		timeout = coordinatorTimeout
	}
	ctx, cancel := context.WithTimeout(g.forwarding(r), timeout)
	defer cancel()
	response, unreachable := g.config.Client.Cluster(ctx)
	return response, unreachable, nil
}

func (g *Gateway) getCluster(x *exchange, r *http.Request) error {
	response, unreachable, err := g.askCluster(r)
	if err != nil {
		return err
	}
	if unreachable == nil {
		return x.sendJSON(g.describe(viewCluster(response)))
	}
	table := g.config.Client.Table()
	if table == nil {
		return g.noTable()
	}
	return x.sendJSON(g.describe(viewClusterOfTable(table, unreachable)))
}

// describe adds the fields that come from this gateway's configuration.
func (g *Gateway) describe(v api.Cluster) api.Cluster {
	v.ClusterName, v.Dev = g.config.ClusterName, g.config.Dev != nil
	v.Detours = viewDetours(detoursOf(g.config.Client))
	if g.config.JoinAddresses != nil {
		v.Join = g.config.JoinAddresses()
	}
	if g.config.Identity != nil {
		v.Identity = g.config.Identity()
	}
	if g.hosts.loopback {
		v.Program = g.config.Program
	}
	return v
}

func (g *Gateway) getMembers(x *exchange, r *http.Request) error {
	response, unreachable, err := g.askCluster(r)
	if err != nil {
		return err
	}
	if unreachable == nil {
		return x.sendJSON(viewMembers(response))
	}
	table := g.config.Client.Table()
	if table == nil {
		return g.noTable()
	}
	return x.sendJSON(viewMembersOfTable(table, unreachable))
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
	body, err := renderTable(table)
	if err != nil {
		return nil, err
	}
	c.newest.Store(&renderedRing{table, body})
	return body, nil
}

func (g *Gateway) getRing(x *exchange, r *http.Request) error {
	if _, err := parseQuery(r.URL.RawQuery, "timeout"); err != nil {
		return err
	}
	conditions, err := parseConditions(r.Header)
	if err != nil {
		return err
	}
	// Client.Table may include newer configurations that nodes reported. One version would then have several bodies.
	table := g.config.Client.CoordinatorsTable()
	if table == nil {
		return g.noTable()
	}
	header := x.Header()
	header["Cache-Control"] = valuesNoCache
	switch conditions.forRead(table.Version) {
	case http.StatusPreconditionFailed:
		return &kverr.Error{Code: kverr.PreconditionFailed, Version: table.Version}
	case http.StatusNotModified:
		x.appendETag(table.Version)
		x.WriteHeader(http.StatusNotModified)
		return nil
	}
	body, err := g.ring.render(table)
	if err != nil {
		return err
	}
	x.appendETag(table.Version)
	header["Content-Type"] = valuesJSON
	x.appendLength(uint64(len(body)))
	x.WriteHeader(http.StatusOK)
	x.send(body)
	return nil
}

// keyFromQuery returns the key from key= or key_base64=. In key=, a + is a space, as in HTML forms.
func keyFromQuery(r *http.Request) ([]byte, error) {
	q, err := parseQuery(r.URL.RawQuery, "key", "key_base64", "timeout")
	if err != nil {
		return nil, err
	}
	plain, isPlain := q.get("key")
	encoded, isEncoded := q.get("key_base64")
	switch {
	case isPlain == isEncoded:
		return nil, kverr.New(kverr.BadRequest, "give either key= or key_base64=")
	case isPlain:
		return checkKey([]byte(plain))
	}
	key, err := decodeBase64(encoded)
	if err != nil {
		return nil, err
	}
	return checkKey(key)
}

func (g *Gateway) getLocate(x *exchange, r *http.Request) error {
	key, err := keyFromQuery(r)
	if err != nil {
		return err
	}
	table := g.config.Client.Table()
	if table == nil || !table.Formed() {
		return g.noTable()
	}
	location := g.config.Client.Locate(key)
	view := api.Location{
		Partition: viewPartition(&location.Partition), PreferredNode: string(location.Preferred), TableVersion: location.TableVersion,
		Members: []api.Member{},
	}
	if utf8.Valid(key) {
		view.Key = string(key)
	} else {
		view.KeyBase64 = encodeBase64(key)
	}
	for i := range location.Members {
		view.Members = append(view.Members, viewMember(&location.Members[i]))
	}
	x.text = appendEpoch(x.text, location.Partition.Epoch)
	x.field("Kring-Epoch")
	return x.sendJSON(view)
}

// hex64 formats 64-bit IDs and digests as 16 hex digits, because JSON readers lose some bits of such large numbers.
func hex64(v uint64) string { return fmt.Sprintf("%016x", v) }
