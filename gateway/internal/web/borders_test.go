package web

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/jsonout"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/ring/client"
)

// TestLinesAreThoseOfEncodingJSON compares the lines of a stream with the encoding of api.Key, for random bytes.
func TestLinesAreThoseOfEncodingJSON(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	text := func() string {
		b := make([]byte, random.IntN(12))
		for i := range b {
			b[i] = "a\"\\<&\n\x00\x7f\xc3\xa9\xff"[random.IntN(11)]
		}
		return string(b)
	}
	for range 2000 {
		item := client.Item{Key: []byte("k" + text()), Version: random.Uint64(), Size: 7, Value: []byte(text())}
		if random.IntN(2) == 0 {
			item.Attributes = client.Attributes{
				ContentType: text(), ContentEncoding: "gzip", Metadata: map[string]string{"a": text(), "b": text()}, Expires: time.UnixMilli(random.Int64N(1 << 42)),
			}
		}
		for _, values := range []bool{false, true} {
			want, err := json.Marshal(viewKey(&item, values))
			require.NoError(t, err)
			var out jsonout.Text
			appendKey(&out, &item, values, 1000)
			line := encoded(&out)
			require.JSONEq(t, string(want), string(line))
			require.Equal(t, 1, bytes.Count(line, []byte("\n")))
		}
	}
}

// TestEveryValueReturnsInABatch lists values whose JSON is much longer than they are, and stores the lines elsewhere.
func TestEveryValueReturnsInABatch(t *testing.T) {
	small := func(c *settings) { c.MaxValueBytes = 100_000 }
	from, to := start(t, small), start(t, small)
	for i, value := range []string{strings.Repeat("\x00", 100_000), strings.Repeat("<>&", 33_333), strings.Repeat("\"\\\n", 33_333), "\xff"} {
		require.Equal(t, 201, from.do(http.MethodPut, fmt.Sprint("/v1/kv/", i), []byte(value), "Kring-Meta-Owner: J\xf6rg").StatusCode)
	}
	list := from.do(http.MethodGet, api.KeysPath+"?values=true", nil, "Accept: "+ndjson)
	for _, a := range to.batch("", string(list.body)) {
		require.Empty(t, a.Error)
	}
	for i := range 4 {
		before, after := from.do(http.MethodGet, fmt.Sprint("/v1/kv/", i), nil), to.do(http.MethodGet, fmt.Sprint("/v1/kv/", i), nil)
		require.Equal(t, before.body, after.body)
		require.Equal(t, "J\xf6rg", after.Header.Get("Kring-Meta-Owner"))
	}
}

// TestBatchAnswersWait plays a proxy that stops forwarding the body once the answer has begun.
func TestBatchAnswersWait(t *testing.T) {
	h := start(t)
	const lines = 5000
	body := strings.Repeat(`{"key":"a","value":"1"}`+"\n", lines)
	c := h.dial()
	defer c.Close()
	_, err := fmt.Fprintf(c, "POST /v1/batch?summary=true HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n", h.address, len(body))
	require.NoError(t, err)
	first := make(chan struct{})
	reader := newReader(c)
	go func() {
		defer close(first)
		_, _ = reader.Peek(1)
	}()
	for part := []byte(body); len(part) > 0; part = part[min(len(part), 10_000):] {
		select {
		case <-first:
			t.Error("the answer begins before the body has ended")
			return
		default:
		}
		_, err := c.Write(part[:min(len(part), 10_000)])
		require.NoError(t, err)
	}
	<-first
	answers := bytes.Split(bytes.TrimSpace(h.readAnswer(reader, http.MethodPost).body), []byte("\n"))
	require.Len(t, answers, lines+1)
	require.JSONEq(t, fmt.Sprintf(`{"lines":%d,"failed":0}`, lines), string(answers[lines]))
}

// TestBatchAnswersASilentClient checks that a client may wait for an answer before it sends the next line.
func TestBatchAnswersASilentClient(t *testing.T) {
	h := start(t)
	body, lines := io.Pipe()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+h.address+"/v1/batch", body)
	require.NoError(t, err)
	request.Header.Set(api.DuplexHeader, "true")
	answered := make(chan *http.Response, 1)
	go func() {
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Error(err)
		}
		answered <- response
	}()
	_, err = io.WriteString(lines, `{"key":"a","value":"1"}`+"\n")
	require.NoError(t, err)
	response := <-answered
	defer response.Body.Close()
	require.Equal(t, http.StatusOK, response.StatusCode)
	require.NoError(t, lines.Close())
}

// TestCompleteListings checks that a listing with summary=true ends with a line that says so.
func TestCompleteListings(t *testing.T) {
	h, keys := filled(t)
	list := h.do(http.MethodGet, api.KeysPath+"?summary=true", nil, "Accept: Application/X-NDJSON;q=0.5")
	lines := bytes.Split(bytes.TrimSpace(list.body), []byte("\n"))
	require.Len(t, lines, len(keys)+1)
	require.JSONEq(t, fmt.Sprintf(`{"complete":true,"keys":%d}`, len(keys)), string(lines[len(keys)]))

	count := h.do(http.MethodGet, api.KeysPath+"?count=true", nil, "Accept: "+ndjson)
	require.JSONEq(t, fmt.Sprintf(`{"count":%d}`, len(keys)), string(count.body))
	page := h.do(http.MethodGet, api.KeysPath, nil, "Accept: "+ndjson+";q=0, application/json")
	require.Equal(t, "application/json", page.Header.Get("Content-Type"))
	head := h.do(http.MethodHead, api.KeysPath, nil, "Accept: "+ndjson)
	require.Equal(t, 200, head.StatusCode)
	require.Equal(t, ndjson, head.Header.Get("Content-Type"))
}

// TestPagesWithValuesAreBounded checks that a page waits for the memory that it needs, and for no more.
func TestPagesWithValuesAreBounded(t *testing.T) {
	h := start(t, func(c *settings) { c.MaxAnswerBytes = 20 << 20 })
	h.do(http.MethodPut, "/v1/kv/large", make([]byte, 100_000))
	h.do(http.MethodPut, "/v1/kv/small", make([]byte, 5000))
	const held = 40<<20 - 90_000
	h.server.core.AnswerMemory.Add(held)
	refused := h.do(http.MethodGet, api.KeysPath+"?values=true&limit=10000&timeout=10ms", nil)
	require.Equal(t, 503, refused.StatusCode)
	require.Equal(t, "busy", refused.problem(t).Code)
	require.Equal(t, 200, h.do(http.MethodGet, api.KeysPath+"?values=true&limit=10000&prefix=small", nil).StatusCode)
	h.server.core.AnswerMemory.Add(-held)
	require.Equal(t, 200, h.do(http.MethodGet, api.KeysPath+"?values=true&limit=10000", nil).StatusCode)
	await.Until(t, "nothing is held", func() bool { return h.server.core.AnswerMemory.Used() == 0 })
}

// TestChunkedBodyWithoutBytes checks that a body without any byte is no body.
func TestChunkedBodyWithoutBytes(t *testing.T) {
	h := start(t)
	send := func(method, target, chunks string) int {
		return h.raw(method, fmt.Sprintf("%s %s HTTP/1.1\r\nHost: %s\r\nTransfer-Encoding: chunked\r\n\r\n%s0\r\n\r\n", method, target, h.address, chunks)).StatusCode
	}
	require.Equal(t, 201, send(http.MethodPost, "/v1/kv/a", "1\r\n7\r\n"))
	require.Equal(t, "7", string(h.do(http.MethodGet, "/v1/kv/a", nil).body))
	require.Equal(t, 200, send(http.MethodPost, "/v1/kv/a?incr=1", ""))
	require.Equal(t, 400, send(http.MethodPost, "/v1/kv/a?incr=1", "1\r\n7\r\n"))
	require.Equal(t, 204, send(http.MethodDelete, "/v1/kv/a", ""))
	require.Equal(t, 400, send(http.MethodPost, "/v1/kv/a", ""), "neither a value nor incr=")
}

// TestRefusalArrivesDespiteTheBody sends all of a body that is too large before it reads the answer.
func TestRefusalArrivesDespiteTheBody(t *testing.T) {
	h := start(t)
	for range 20 {
		a := h.do(http.MethodPut, "/v1/kv/large", make([]byte, 8<<20))
		require.Equal(t, 413, a.StatusCode)
		require.Contains(t, a.problem(t).Detail, "1048576 bytes")
	}
}
