package web

import (
	"context"
	"io"
	"iter"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// scripted is a twin whose watches send what the test gives them.
type scripted struct {
	*twin
	batches chan []*client.Change
}

func (s scripted) WatchBatches(ctx context.Context, _ client.Range, o client.WatchOptions) iter.Seq2[[]*client.Change, error] {
	return func(yield func([]*client.Change, error) bool) {
		for batch := []*client.Change{{Kind: client.ChangeSynced, Position: "P" + o.Since}}; yield(batch, nil); {
			select {
			case batch = <-s.batches:
			case <-ctx.Done():
				if yield([]*client.Change{{Kind: client.ChangePosition, Position: "last"}}, nil) {
					yield(nil, kverr.As(ctx.Err()))
				}
				return
			}
		}
	}
}

func (t *twin) WatchBatches(ctx context.Context, r client.Range, o client.WatchOptions) iter.Seq2[[]*client.Change, error] {
	return scripted{}.WatchBatches(ctx, r, o)
}

func (t *twin) WatchStats() client.WatchStats { return client.WatchStats{} }

func startScripted(t *testing.T) (*harness, chan<- []*client.Change) {
	batches := make(chan []*client.Change)
	return start(t, func(c *settings) {
		c.Client, c.MaxWatchers, c.StopTimeout = scripted{c.Client.(*twin), batches}, 1, testTimeout
	}), batches
}

// openWatch sends a POST if there is a form.
func openWatch(t *testing.T, url, form string, header http.Header) io.ReadCloser {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), map[bool]string{true: "GET", false: "POST"}[form == ""], url, strings.NewReader(form))
	require.NoError(t, err)
	r.Header = header
	a, err := http.DefaultClient.Do(r)
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, a.StatusCode)
	return a.Body
}

func restOf(t *testing.T, body io.ReadCloser) string {
	t.Helper()
	defer body.Close()
	text, err := io.ReadAll(body)
	require.NoError(t, err)
	return string(text)
}

var (
	someChanges = []*client.Change{
		{Kind: client.ChangePut, Item: client.Item{Key: []byte("a\n"), Version: 7, Value: []byte{}}},
		{Kind: client.ChangeDelete, Item: client.Item{Key: []byte{0xff}, Version: 8}, Expired: true},
		{Kind: client.ChangeReset, Position: client.NoPosition},
	}
	putLine    = `{"event":"put","key":"a\n","version":7,"bytes":0,"value":""}` + "\n"
	deleteLine = `{"event":"delete","expired":true,"key_base64":"_w","version":8,"bytes":0}` + "\n"
)

func TestWatchAsEvents(t *testing.T) {
	h, batches := startScripted(t)
	body := openWatch(t, "http://"+h.address+"/v1/watch?since=1&lastEventId=3", "", http.Header{"Last-Event-Id": {"2"}})
	batches <- someChanges
	batches <- []*client.Change{{Kind: client.ChangePosition, Position: client.Position(strings.Repeat("A", 8000))}}
	h.stop()
	const position = "event: position\ndata: {\"event\":\"position\"}\nid: " // libraries ignore an ID without data
	retry, events, _ := strings.Cut(restOf(t, body), "\n\n")
	require.Regexp(t, `^retry: \d+$`, retry)
	require.Equal(t, "event: synced\ndata: {\"event\":\"synced\"}\nid: P2\n\nevent: put\ndata: "+putLine+"\nevent: delete\ndata: "+deleteLine+
		"\nevent: reset\ndata: {\"event\":\"reset\"}\nid: none\n\n"+position+"none\n\n"+position+"last\n\n", events)
}

func TestWatchAsLinesInAnotherServer(t *testing.T) {
	h, batches := startScripted(t)
	server := httptest.NewServer(h.server)
	defer server.Close()
	body := openWatch(t, server.URL+"/v1/watch?prefix=a", "since=1\n", http.Header{"Accept": {ndjson}})
	batches <- someChanges[:2]
	batches <- nil
	batches <- someChanges[:1]
	h.stop()
	require.Equal(t, `{"event":"synced","position":"P1"}`+"\n"+putLine+deleteLine+"\n"+putLine+`{"event":"position","position":"last"}`+"\n",
		restOf(t, body))
}

func TestWatchRefusals(t *testing.T) {
	h, _ := startScripted(t)
	for _, query := range []string{"key=", "key=a&prefix=a", "key=b&key_base64=YQ", "initial=perhaps", "limit=1"} {
		require.Equal(t, "bad_request", h.do("GET", "/v1/watch?"+query, nil).problem(t).Code, query)
	}
	body := openWatch(t, "http://"+h.address+"/v1/watch", "", http.Header{})
	require.Equal(t, "busy", h.do("GET", "/v1/watch", nil).problem(t).Code)
	browser := h.do("GET", "/v1/watch", nil, "Accept: text/event-stream")
	require.Equal(t, http.StatusOK, browser.StatusCode)
	require.Regexp(t, "limit of watchers.*\nretry: ", string(browser.body))
	require.NoError(t, body.Close())
	await.Until(t, "a closed connection frees its place", func() bool { return h.server.watchers.count() == 0 })
}

func TestWatchEndsWithItsToken(t *testing.T) {
	h, batches := startScripted(t)
	tokens := newHolders(t)
	tokens.use(h.server)
	body := openWatch(t, "http://"+h.address+"/v1/watch?prefix=shop/", "", http.Header{"Authorization": {"Bearer " + tokens.secrets["narrow"]}})
	batches <- someChanges[:1]
	_, err := io.ReadFull(body, make([]byte, 100)) // a part of the put
	require.NoError(t, err)
	tokens.list = &kringv1.AccessList{Version: 8, Tokens: tokens.list.Tokens[len(tokens.list.Tokens)-1:]}
	tokens.use(h.server)
	batches <- someChanges[1:]
	text := restOf(t, body)
	require.Contains(t, text, `"code":"unauthenticated"`)
	require.NotContains(t, text, "delete")
}

func TestWaitForAChange(t *testing.T) {
	h, batches := startScripted(t)
	require.Equal(t, http.StatusNotFound, h.do("GET", "/v1/kv/k?wait=1ms", nil).StatusCode)
	// during runs a request once the waiting one has looked at the key twice.
	during := func(method string, header ...string) *answer {
		answered := make(chan *answer, 1)
		go func() { answered <- h.do("GET", "/v1/kv/k?wait=1m", nil, header...) }()
		for range 2 {
			select {
			case batches <- nil:
			case a := <-answered:
				t.Fatalf("%s without a change", a.Status)
			}
		}
		h.do(method, "/v1/kv/k", []byte{})
		for {
			select {
			case batches <- nil:
			case a := <-answered:
				return a
			}
		}
	}
	first := "If-None-Match: " + during("PUT").Header.Get("ETag")
	require.Equal(t, http.StatusNotModified, h.do("GET", "/v1/kv/k?wait=1ms", nil, first).StatusCode)
	require.Equal(t, http.StatusOK, during("PUT", first).StatusCode)
	require.Equal(t, http.StatusNotFound, during("DELETE", "If-None-Match: *").StatusCode)
}

func TestWaitForADeletedKey(t *testing.T) {
	h, batches := startScripted(t)
	began := time.Now()
	gone := h.do("GET", "/v1/kv/k?wait=1m", nil, `If-None-Match: "17"`)
	require.Equal(t, http.StatusNotFound, gone.StatusCode)
	require.GreaterOrEqual(t, time.Since(began), deletedKeyWait, "a loop that keeps its tag must not spin")

	answered := make(chan *answer, 1)
	go func() { answered <- h.do("GET", "/v1/kv/k?wait=1m", nil, "If-None-Match: "+gone.Header.Get("ETag")) }()
	select {
	case batches <- []*client.Change{{Kind: client.ChangeStalled, Stall: &client.Stall{Reason: "cut off"}}}:
	case a := <-answered:
		t.Fatalf("%s without a change", a.Status)
	}
	require.Equal(t, "cut off", (<-answered).problem(t).Detail)
}

func TestWatchSuitsCommonLibraries(t *testing.T) {
	h, batches := startScripted(t)
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+h.address+"/v1/watch?since=1&lastEventId=2", nil)
	require.NoError(t, err)
	a, err := http.DefaultClient.Do(r)
	require.NoError(t, err)
	require.Equal(t, []string{"chunked"}, a.TransferEncoding)
	require.Equal(t, "text/event-stream; charset=utf-8", a.Header.Get("Content-Type"))
	batches <- []*client.Change{{Kind: client.ChangePut, Item: client.Item{Key: []byte("ü\u0085"), Value: []byte("\u2028\u2029")}}}
	h.stop()
	text := restOf(t, a.Body)
	require.Contains(t, text, "id: P2\n")
	require.Contains(t, text, `"key":"ü\u0085","version":0,"bytes":0,"value":"\u2028\u2029"`)
}

func TestStalledWatch(t *testing.T) {
	for name, stall := range map[string]client.Stall{"unreachable": {Partial: true}, "all offline": {Offline: true}} {
		h, batches := startScripted(t)
		body := openWatch(t, "http://"+h.address+"/v1/watch", "", http.Header{"Accept": {ndjson}})
		some := &client.Stall{Partitions: []ring.PartitionID{3, 4}, Offline: true, Partial: true, Reason: "two are offline"}
		batches <- []*client.Change{{Kind: client.ChangeStalled, Position: "Q", Stall: some}}
		stall.Reason = name
		batches <- []*client.Change{someChanges[0], {Kind: client.ChangeStalled, Position: "R", Stall: &stall}}
		require.Equal(t, `{"event":"synced","position":"P"}`+"\n"+
			`{"event":"stalled","partitions":2,"reason":"two are offline","position":"Q"}`+"\n"+putLine+
			`{"event":"error","error":"unavailable: `+name+`","code":"unavailable","retryable":true}`+"\n", restOf(t, body))
	}
}
