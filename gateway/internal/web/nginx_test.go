package web

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/testkit/nginx"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/ring/client"
)

// behindNginx runs a test with both configurations of the manual. proxy starts nginx, and returns its URL.
func behindNginx(t *testing.T, test func(t *testing.T, proxy func(gateways ...string) string)) {
	nginx.Need(t)
	for name, path := range map[string]string{"at the root": "", "below a path": nginx.Path} {
		t.Run(name, func(t *testing.T) {
			test(t, func(gateways ...string) string {
				return nginx.Start(t, "../../../docs/tools.md", path, gateways...)
			})
		})
	}
}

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
	behindNginx(t, func(t *testing.T, proxy func(...string) string) {
		const largest = client.MaxValueBytes
		base := proxy(start(t, func(s *settings) { s.MaxValueBytes = largest }).address)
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

func TestLinksLeadThroughNginx(t *testing.T) {
	behindNginx(t, func(t *testing.T, proxy func(...string) string) {
		h := start(t)
		base := proxy(h.address)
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

// TestStreamsOfAStoppingGatewayPassNginx stops a gateway while its cluster answers nothing.
func TestStreamsOfAStoppingGatewayPassNginx(t *testing.T) {
	slowtest.Mark(t)
	behindNginx(t, func(t *testing.T, proxy func(...string) string) {
		began := make(chan struct{}, 1000)
		hang := func(ctx context.Context) error { began <- struct{}{}; <-ctx.Done(); return ctx.Err() }
		h := start(t, func(s *settings) {
			s.Client.(*twin).before = func(ctx context.Context, _ string, _ []byte) error { return hang(ctx) }
			s.Client = failingTwin{s.Client.(*twin), client.Item{Key: []byte("k")}, hang}
		})
		base, either := proxy(h.address), proxy(h.address, start(t).address)
		body := openWatch(t, base+"/v1/watch", "", http.Header{"Accept": {ndjson}})
		defer body.Close()
		watch := bufio.NewScanner(body)
		require.True(t, watch.Scan(), "nginx does not hold back a line")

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
		for range 4 {
			fetch(t, http.StatusOK, http.MethodPost, either+"/v1/batch", exampleLine, nil)
		}
	})
}
