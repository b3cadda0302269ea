package web

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// nodesKnow answers for the nodes of a cluster whose coordinators have no leader. A nil answer is that of a node which
// knows no list; an address without an answer does not respond.
type nodesKnow struct {
	asked   atomic.Int32
	answers atomic.Pointer[map[string]*kringv1.KnownAccess]
}

func (n *nodesKnow) ask(_ context.Context, address string, req *kringv1.GetAccessRequest) (*kringv1.GetAccessResponse, error) {
	defer n.asked.Add(1)
	if req.GetClusterId() != "k-test" {
		return nil, errors.New("a node of another cluster")
	}
	if known, ok := (*n.answers.Load())[address]; ok {
		return &kringv1.GetAccessResponse{Access: known}, nil
	}
	return nil, errors.New("no answer")
}

func (n *nodesKnow) set(answers map[string]*kringv1.KnownAccess) { n.answers.Store(&answers) }

// leaderless starts a gateway while no coordinator leads.
func leaderless(t *testing.T, secure bool, answers map[string]*kringv1.KnownAccess) (*harness, *nodesKnow) {
	t.Helper()
	nodes := &nodesKnow{}
	nodes.set(answers)
	h := start(t, func(c *settings) {
		c.HeartbeatInterval, c.shared.Secure, c.FetchAccess = time.Millisecond, secure, nodes.ask
		c.Heartbeat = func(context.Context, *kringv1.HeartbeatRequest) (*kringv1.HeartbeatResponse, error) {
			return nil, errors.New("no leader")
		}
	})
	return h, nodes
}

const node1, node2, node3 = "127.0.0.1:7101", "127.0.0.1:7102", "127.0.0.1:7103" // addresses of the twin

// TestGatewayWithoutLeader: a gateway that starts while no coordinator leads refuses requests until it knows the tokens
// from the nodes.
func TestGatewayWithoutLeader(t *testing.T) {
	slowtest.Mark(t)
	for _, secure := range []bool{false, true} {
		tokens := newHolders(t)
		known := &kringv1.KnownAccess{List: tokens.list}
		h, nodes := leaderless(t, secure, map[string]*kringv1.KnownAccess{node1: known, node2: nil})
		asked := nodes.asked.Load()
		await.Until(t, "the nodes are asked again", func() bool { return nodes.asked.Load() > asked+6 })
		admin := "Authorization: Bearer " + tokens.secrets["admin"]
		for _, target := range []string{"/v1/kv/k", "/v1/cluster", "/v1/tokens", "/readyz"} {
			a := h.do(http.MethodGet, target, nil, admin)
			require.Equal(t, 503, a.StatusCode, target)
			require.Contains(t, a.problem(t).Detail, "does not know the tokens yet")
		}
		require.Equal(t, 503, h.do(http.MethodPut, "/v1/kv/k", []byte("x")).StatusCode)
		require.Equal(t, 200, h.do(http.MethodGet, "/livez", nil).StatusCode)

		// n2 was cut off while the tokens changed.
		nodes.set(map[string]*kringv1.KnownAccess{node1: known, node2: {List: &kringv1.AccessList{
			Version: 6, Tokens: []*kringv1.Token{{Name: "anonymous", Admin: true}},
		}}})
		await.Until(t, "the gateway is ready", func() bool { return h.do(http.MethodGet, "/readyz", nil).StatusCode == http.StatusOK })
		require.Equal(t, 401, h.do(http.MethodGet, "/v1/kv/k", nil).StatusCode)
		require.Equal(t, 404, h.do(http.MethodGet, "/v1/kv/k", nil, admin).StatusCode)
	}
}

// TestGatewayOfAnOpenCluster: a cluster without tokens also serves through gateways that start while no coordinator leads.
func TestGatewayOfAnOpenCluster(t *testing.T) {
	h, _ := leaderless(t, false, map[string]*kringv1.KnownAccess{node1: {}, node3: {}})
	await.Until(t, "the gateway is ready", func() bool { return h.do(http.MethodGet, "/readyz", nil).StatusCode == http.StatusOK })
	require.Equal(t, 404, h.do(http.MethodGet, "/v1/kv/k", nil).StatusCode)
}

// TestGatewayBeforeTheCluster: before there is a partition map, requests can only read what the cluster waits for.
func TestGatewayBeforeTheCluster(t *testing.T) {
	slowtest.Mark(t)
	for _, secure := range []bool{false, true} {
		h, _ := leaderless(t, secure, nil)
		h.twin.SetTable(nil)
		want := 200
		if secure {
			want = 503
		}
		require.Equal(t, want, h.do(http.MethodGet, "/v1/cluster", nil).StatusCode)
		require.Equal(t, 503, h.do(http.MethodPut, "/v1/tokens/root", []byte(`{"admin":true}`), "Content-Type: application/json").StatusCode)
		require.Equal(t, 503, h.do(http.MethodGet, "/v1/tokens", nil).StatusCode)
		require.Equal(t, 503, h.do(http.MethodGet, "/v1/kv/k", nil).StatusCode)
	}
}

// TestTokensOfAnotherCluster: before a gateway has the partition map, a coordinator of another cluster may answer it.
func TestTokensOfAnotherCluster(t *testing.T) {
	h, _ := leaderless(t, false, nil)
	table := h.twin.Table()
	h.twin.SetTable(nil)
	h.server.core.UpdateAccessList(&kringv1.HeartbeatResponse{ClusterId: "another"})
	require.Equal(t, 503, h.do(http.MethodPut, "/v1/kv/k", []byte("x")).StatusCode, "the request would reach this cluster")
	require.Equal(t, 503, h.do(http.MethodGet, "/v1/tokens", nil).StatusCode)
	h.twin.SetTable(table)
	require.Equal(t, 503, h.do(http.MethodGet, "/v1/kv/k", nil).StatusCode)
	h.server.core.UpdateAccessList(&kringv1.HeartbeatResponse{ClusterId: "k-test"})
	require.Equal(t, 404, h.do(http.MethodGet, "/v1/kv/k", nil).StatusCode)
}

// TestFirstHeartbeatReachesAnotherCluster: before a gateway knows its cluster, a coordinator of another one may send the
// list of tokens. A request that waits for the cluster must not be checked against that list.
func TestFirstHeartbeatReachesAnotherCluster(t *testing.T) {
	for _, secure := range []bool{false, true} {
		tokens := newHolders(t)
		beaten := make(chan struct{}, 1)
		var twin core.Backend
		h := start(t, func(c *settings) {
			twin = c.Client
			c.Client, c.shared.Secure, c.HeartbeatInterval = nil, secure, time.Hour
			c.Heartbeat = func(_ context.Context, req *kringv1.HeartbeatRequest) (*kringv1.HeartbeatResponse, error) {
				if req.GetClusterId() == "" { // the other cluster has no tokens
					beaten <- struct{}{}
					return &kringv1.HeartbeatResponse{ClusterId: "another"}, nil
				}
				return &kringv1.HeartbeatResponse{ClusterId: req.GetClusterId(), Access: tokens.list}, nil
			}
		})
		go func() {
			<-beaten
			open := func(context.Context) (core.Backend, error) { return twin, nil }
			if err := h.server.core.Client.Open(context.Background(), open); err != nil {
				t.Error(err)
			}
		}()
		require.Equal(t, 401, h.do(http.MethodPut, "/v1/kv/k", []byte("x")).StatusCode)
		admin := "Authorization: Bearer " + tokens.secrets["admin"]
		require.Equal(t, 201, h.do(http.MethodPut, "/v1/kv/k", []byte("x"), admin).StatusCode)
	}
}
