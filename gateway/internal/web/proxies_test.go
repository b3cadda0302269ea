package web

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/internal/system"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/proxy"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/ring/client"
)

// behind runs a test with each of the proxies. front starts the proxy, and returns its URL.
func behind(t *testing.T, proxies []proxy.Proxy, test func(t *testing.T, front func(gateways ...string) string)) {
	for _, p := range proxies {
		t.Run(p.Name, func(t *testing.T) {
			p.Need(t)
			test(t, func(gateways ...string) string { return p.Start(t, gateways...) })
		})
	}
}

var (
	documentedProxies = []proxy.Proxy{proxy.Nginx, proxy.NginxBelowPath}
	allProxies        = slices.Concat(documentedProxies, proxy.WithDefaults)
)

// fetch sends a request that must have this status.
func fetch(t *testing.T, status int, method, target, body string, header http.Header) *answer {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, target, strings.NewReader(body))
	require.NoError(t, err)
	r.Header = header
	response, err := http.DefaultClient.Do(r)
	require.NoError(t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	require.Equal(t, status, response.StatusCode, "%s %.100s: %.300s", method, target, text)
	return &answer{response, text}
}

func TestLargestRequestsPassNginx(t *testing.T) {
	behind(t, documentedProxies, func(t *testing.T, front func(...string) string) {
		const largest = client.MaxValueBytes
		base := front(start(t, func(s *settings) { s.MaxValueBytes = largest }).address)
		many := http.Header{"Kring-Meta-A_b.c": {"1"}}
		for i := range 990 { // nginx takes 1,000 headers
			many.Set(fmt.Sprintf("Kring-Meta-%04x", i), "four")
		}
		one := http.Header{"Kring-Meta-A": {strings.Repeat("v", MaxAttributeBytes-1)}}
		longest := escape(strings.Repeat("\xff", core.MaxKeyBytes))
		for key, meta := range map[string]http.Header{longest: one, "a//b%2F../%3f%25+": many} {
			fetch(t, http.StatusCreated, http.MethodPut, base+"/v1/kv/"+key, strings.Repeat("v", largest), meta)
			got := fetch(t, http.StatusOK, http.MethodGet, base+"/v1/kv/"+key, "", nil)
			require.Len(t, got.body, largest)
			for name := range meta {
				require.Equal(t, meta.Get(name), got.Header.Get(name), name)
			}
		}
		fetch(t, http.StatusOK, http.MethodHead, base+"/v1/kv/"+escape("a//b/../?%+"), "", nil)

		// A link repeats the query, with three bytes for each slash.
		slashes := strings.Repeat("/", core.MaxKeyBytes-1)
		batch := fmt.Sprintf(`{"key":"%s1","value":""}`+"\n"+`{"key":"%[1]s2","value":""}`, slashes)
		fetch(t, http.StatusOK, http.MethodPost, base+"/v1/batch", batch, nil)
		query := fmt.Sprintf("limit=1&prefix=%s&start=%[1]s&end=%[1]s3", slashes)
		require.NotEmpty(t, fetch(t, http.StatusOK, http.MethodGet, base+"/v1/kv?"+query, "", nil).Header.Get("Link"))

		tooLong := http.Header{"X-A": {strings.Repeat("v", 25<<10), strings.Repeat("v", 25<<10)}}
		refusal := fetch(t, http.StatusRequestHeaderFieldsTooLarge, http.MethodGet, base+"/v1/kv/a", "", tooLong)
		require.Equal(t, "header_too_large", refusal.problem(t).Code, "the gateway's limits apply, with its errors")
	})
}

func TestLinksLeadThroughProxies(t *testing.T) {
	slowtest.Mark(t)
	behind(t, allProxies, func(t *testing.T, front func(...string) string) {
		h := start(t)
		base := front(h.address)
		h.batch("", `{"key":"a","value":""}`+"\n"+`{"key":"b","value":""}`)
		page := fetch(t, http.StatusOK, http.MethodGet, base+"/v1/kv?limit=1", "", nil)
		link, _, _ := strings.Cut(page.Header.Get("Link")[1:], ">")
		resolved, err := page.Request.URL.Parse(link)
		require.NoError(t, err)
		for _, next := range []string{resolved.String(), base + link} { // clients do either
			require.Contains(t, string(fetch(t, http.StatusOK, http.MethodGet, next, "", nil).body), `"key": "b"`)
		}
		root, err := url.Parse(base)
		require.NoError(t, err)
		description := fetch(t, http.StatusOK, http.MethodGet, base+openAPIPath, "", nil)
		require.Regexp(t, `"servers": \[\{"url": "`+root.Path+`/?"`, string(description.body[:2000]))
	})
}

func TestALinkHasOnlyAValidPathPrefix(t *testing.T) {
	h := start(t)
	h.batch("", `{"key":"a","value":""}`+"\n"+`{"key":"b","value":""}`)
	for prefix, want := range map[string]string{
		"": "", "/": "", "/a/b%20c/": "/a/b%20c", "a": "",
		"//other.example": "", `/\other.example`: "", "/a>": "", `/"`: "",
	} {
		link := h.do(http.MethodGet, "/v1/kv?limit=1", nil, "Kring-Path-Prefix: "+prefix).Header.Get("Link")
		require.True(t, strings.HasPrefix(link, "<"+want+"/v1/kv?"), "%s: %s", prefix, link)
	}
}

// TestStreamsOfAStoppingGatewayPassProxies stops a gateway while its cluster answers nothing.
func TestStreamsOfAStoppingGatewayPassProxies(t *testing.T) {
	slowtest.Mark(t)
	behind(t, allProxies, func(t *testing.T, front func(...string) string) {
		began := make(chan struct{}, 1000)
		hang := func(ctx context.Context) error { began <- struct{}{}; <-ctx.Done(); return ctx.Err() }
		h := start(t, func(s *settings) {
			s.Client.(*twin).before = func(ctx context.Context, _ string, _ []byte) error { return hang(ctx) }
			s.Client = failingTwin{s.Client.(*twin), client.Item{Key: []byte("k")}, hang}
		})
		base := front(h.address)
		body := openWatch(t, base+"/v1/watch", "", http.Header{"Accept": {ndjson}})
		defer body.Close()
		watch := bufio.NewScanner(body)
		require.True(t, watch.Scan(), "the proxy does not hold back a line")

		lines := strings.Repeat(exampleLine+"\n", 2*maxBatchLinesInFlight)
		listing, batch := make(chan string, 1), make(chan string, 1)
		go func() { defer close(listing); listing <- streamText(t, http.MethodGet, base+"/v1/kv", "") }()
		<-began
		go func() {
			defer close(batch)
			batch <- streamText(t, http.MethodPost, base+"/v1/batch?timeout=60s", lines)
		}()
		<-began
		h.stop()

		require.NotEmpty(t, lastLineOf(t, <-listing)["next"])
		answers := answersIn(t, []byte(<-batch))
		for i, a := range answers {
			assert.True(t, a.Retryable && a.Line == uint64(i+1), "%+v", a)
		}
		require.Contains(t, answers[len(answers)-1].Error, "had no effect")
		require.True(t, watch.Scan())
		require.Contains(t, watch.Text(), `"position":"last"`)
	})
}

func TestNginxPassesOverAStoppedGateway(t *testing.T) {
	h := start(t)
	either := proxy.Nginx.Start(t, h.address, start(t).address)
	h.stop()
	await.Until(t, "the gateway has stopped", func() bool {
		c, err := system.Dial(t.Context(), h.address)
		return err != nil || c.Close() != nil
	})
	for range 4 {
		fetch(t, http.StatusOK, http.MethodPost, either+"/v1/batch", exampleLine, nil)
	}
}

// TestLargeValuesPassProxies leaves out ingress-nginx without the chart's annotations, which refuses them.
func TestLargeValuesPassProxies(t *testing.T) {
	slowtest.Mark(t)
	proxies := []proxy.Proxy{proxy.Caddy, proxy.Traefik, proxy.HAProxy, proxy.ChartIngress}
	behind(t, proxies, func(t *testing.T, front func(...string) string) {
		const largest = client.MaxValueBytes
		target := front(start(t, func(s *settings) { s.MaxValueBytes = largest }).address) +
			"/v1/kv-base64/" + exchange.EncodeBase64([]byte(strings.Repeat("/../", core.MaxKeyBytes/4)))
		meta := http.Header{"Kring-Meta-A": {strings.Repeat("v", 5000)}, "Kring-Meta-B": {strings.Repeat("v", 3000)}}
		fetch(t, http.StatusCreated, http.MethodPut, target, strings.Repeat("v", largest), meta)
		got := fetch(t, http.StatusOK, http.MethodGet, target, "", nil)
		require.Len(t, got.body, largest)
		for name := range meta {
			require.Equal(t, meta.Get(name), got.Header.Get(name), name)
		}
	})
}
