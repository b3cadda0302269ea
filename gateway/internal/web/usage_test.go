package web

import (
	"context"
	"encoding/json"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/browser"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// Usage reports the same figures from two nodes, and that n3 is down.
func (t *twin) Usage(_ context.Context, prefix []byte, _ [][]byte, add func(*kringv1.GetUsageResponse)) ([]client.UsageGap, error) {
	for range 2 {
		add(&kringv1.GetUsageResponse{
			Keys: 1007, Bytes: 90_700, KeysRead: 500, Estimate: true,
			Parts: []*kringv1.UsageRow{
				{Name: []byte("<b>\u202e/"), Keys: 1000, Bytes: 90_000, Estimate: true}, {Name: []byte("\xff:"), Keys: 4, Bytes: 400},
				{Keys: 2, Bytes: 200}, {Name: []byte("small/"), Keys: 1, Bytes: 100},
			},
			Largest: []*kringv1.UsageRow{{Name: append(prefix, "\xff:1"...), Bytes: 300}},
		})
	}
	return []client.UsageGap{{Node: "n3", Partitions: 2, Err: kverr.New(kverr.Unavailable, "node n3 is down")}}, nil
}

func TestUsageMergesNodes(t *testing.T) {
	h := start(t)
	a := h.do(http.MethodGet, api.UsagePath+"?prefix=a/&limit=3", nil)
	require.Equal(t, 200, a.StatusCode, "%s", a.body)
	var v api.Usage
	require.NoError(t, json.Unmarshal(a.body, &v))
	require.Equal(t, api.Usage{
		Total: api.Amount{Keys: 2014, Bytes: 181_400, Estimate: true}, KeysRead: 1000, Other: api.Amount{Keys: 2, Bytes: 200},
		Parts: []api.UsagePart{
			{Prefix: "a/<b>\u202e/", Amount: api.Amount{Keys: 2000, Bytes: 180_000, Estimate: true}},
			{PrefixBase64: "YS__Og", Amount: api.Amount{Keys: 8, Bytes: 800}},
			{Prefix: "a/", Direct: true, Amount: api.Amount{Keys: 4, Bytes: 400}},
		},
		Largest: []api.LargeKey{{KeyBase64: "YS__OjE", Bytes: 300}},
		Missing: []api.UsageGap{{Node: "n3", Partitions: 2, Error: "node n3 is down"}},
	}, v)
	require.Equal(t, 400, h.do(http.MethodGet, api.UsagePath+"?limit=0", nil).StatusCode)
}

func TestPageShowsSpace(t *testing.T) {
	slowtest.Mark(t)
	h, p := start(t), browser.Open(t)
	p.Resize(360, 740)
	p.Navigate("http://" + h.address + "/#/space")
	p.UntilText("#panel", "~176 KiB")
	for _, text := range []string{`"<b>\u{202e}/"`, "no further part", "have read 50% of the keys", "lack 2 partitions: node n3 is down"} {
		require.Contains(t, p.Text("#panel"), text)
	}
	p.Click("base64 _zo")
	p.UntilText("#measured", "base64 _zo")
	p.UntilText("#panel", "base64 _zr_Og")
	p.Click("all keys")
	p.UntilText("#measured", "All keys")
	p.Focus("#measured-prefix")
	p.Keys("a-prefix-that-is-much-longer-than-a-phone-is-wide/&#?")
	p.Click("Measure")
	p.UntilText("#panel", "is-wide/&#?small/")
	var overflows bool
	p.Eval("document.documentElement.scrollWidth > document.documentElement.clientWidth", &overflows)
	require.False(t, overflows)
	require.Empty(t, p.Audit())
	require.Empty(t, p.Faults())
}
