package web

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/browser"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// TestBusyMergesNodes checks the order over all nodes, keys that are not text, and that a node of an older release does
// not spoil the answer.
func TestBusyMergesNodes(t *testing.T) {
	h := start(t)
	a := h.do(http.MethodGet, api.BusyPath, nil)
	require.Equal(t, 200, a.StatusCode, "%s", a.body)
	var v api.Busy
	require.NoError(t, json.Unmarshal(a.body, &v))
	require.Equal(t, []api.BusyPartition{{Partition: 3, Node: "n1", ReadsPerSecond: 4210, WritesPerSecond: 120}}, v.Partitions)
	require.Equal(t, []string{"users/42", "jobs", ""}, []string{v.Keys[0].Key, v.Keys[1].Key, v.Keys[2].Key})
	require.Equal(t, "AP8", v.Keys[2].KeyBase64)
	require.Len(t, v.Keys, 3, "a page is no key")
	require.InDelta(t, 300+400+100, v.Keys[1].WritesPerSecond, 0)
	rates := api.Rates{WritesPerSecond: 500, BytesPerSecond: 50_000}
	require.Equal(t, []api.BusyClient{{Client: "token shop", Rates: rates}}, v.Clients)
	require.Equal(t, []api.BusyPrefix{{Prefix: "carts:", Rates: rates}}, v.Prefixes)
	require.Len(t, v.Silent, 1)
	require.Equal(t, "n3", v.Silent[0].Node)
}

func TestPageShowsBusyKeys(t *testing.T) {
	slowtest.Mark(t)
	h, p := start(t), browser.Open(t)
	p.Navigate("http://" + h.address + "/#/activity")
	p.UntilText("#panel", "4,100 reads/s")
	require.Contains(t, p.Text("#panel"), "base64 AP8")
	require.Regexp(t, `(?s)token shop\s+500 writes/s, .*carts:`, p.Text("#panel"))
	p.Click("users/42")
	p.UntilText("#answer", "primary")
	require.Empty(t, p.Audit())
}
