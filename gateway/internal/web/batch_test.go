package web

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/proto/kverr"
)

// batch sends lines and returns one answer for each.
func (h *harness) batch(query, lines string, headers ...string) []api.BatchAnswer {
	h.t.Helper()
	a := h.do(http.MethodPost, api.BatchPath+query, []byte(lines), headers...)
	require.Equal(h.t, 200, a.StatusCode, "%s", a.body)
	require.Equal(h.t, ndjson, a.Header.Get("Content-Type"))
	return answersIn(h.t, a.body)
}

func answersIn(t testing.TB, body []byte) (answers []api.BatchAnswer) {
	t.Helper()
	for line := range bytes.Lines(body) {
		var a api.BatchAnswer
		require.NoError(t, json.Unmarshal(line, &a), "%s", line)
		answers = append(answers, a)
	}
	return answers
}

func TestBatch(t *testing.T) {
	h := start(t)
	answers := h.batch("", "\ufeff"+`{"key":"a","value":"1","content_type":"text/plain","ttl":"1h","meta":{"Owner":"me"}}`+"\r\n"+
		`{"op":"incr","key":"a","by":41}
{"op":"get","key":"a"}

{"op":"delete","key":"a","if_version":999}
{"op":"delete","key":"a"}
{"op":"get","key":"a"}
{"key_base64":"_w","value_base64":"_w","version":7,"bytes":1}
{"key":"j","value":{"a": 1}}
{"op":"incr","key":"n","if_absent":true}`)
	require.Len(t, answers, 9)
	for i, line := range []uint64{1, 2, 3, 5, 6, 7, 8, 9, 10} {
		require.Equal(t, line, answers[i].Line)
	}
	require.Positive(t, answers[0].Version)
	require.EqualValues(t, 42, *answers[1].Number)
	require.Equal(t, "42", *answers[2].Value)
	require.Equal(t, "text/plain", answers[2].ContentType)
	require.Equal(t, map[string]string{"owner": "me"}, answers[2].Meta)
	require.Equal(t, "precondition_failed", answers[3].Code)
	require.Equal(t, answers[1].Version, answers[3].Version, "the version that the key has")
	require.Empty(t, answers[4].Error)
	require.Equal(t, "not_found", answers[5].Code)
	require.EqualValues(t, 1, *answers[8].Number)

	require.Equal(t, "\xff", string(h.do(http.MethodGet, "/v1/kv/%ff", nil).body))
	require.JSONEq(t, `{"a":1}`, string(h.do(http.MethodGet, "/v1/kv/j", nil).body))
}

// TestAListingIsAValidBatch: what one cluster lists, another stores.
func TestAListingIsAValidBatch(t *testing.T) {
	from, _ := filled(t)
	to := start(t)
	list := from.do(http.MethodGet, api.KeysPath+"?values=true", nil, "Accept: "+ndjson)
	for _, a := range to.batch("", string(list.body)) {
		require.Empty(t, a.Error)
	}
	again := to.do(http.MethodGet, api.KeysPath+"?values=true", nil, "Accept: "+ndjson)
	versions := regexp.MustCompile(`"version":\d+`)
	require.Equal(t, versions.ReplaceAllString(string(list.body), ""), versions.ReplaceAllString(string(again.body), ""))
}

func TestBadLinesFailAlone(t *testing.T) {
	h := start(t, func(c *settings) { c.MaxValueBytes = 1000 })
	for line, why := range map[string]string{
		`{"key":"a","value":`:       "ends in the middle",
		`{"key":"a","value":"1"} x`: "one object on each line",
		`{"kee":"a","value":"1"}`:   "not a field",
		`{"key":5,"value":"1"}`:     "key must be text",
		"{\"key\":\"\xff\"}":        "not UTF-8",
		`[]`:                        "the line is a list",
		`{"value":"1"}`:             "key is empty",
		`{"key":"a"}`:               "no value",
		`{"key":"a","value":null}`:  "no value",
		`{"key":"a","value":"1","value_base64":"_w"}`:               "not both",
		`{"key":"a","key_base64":"_w","value":"1"}`:                 "not both",
		`{"key":"a","value_base64":"?"}`:                            "not base64url",
		`{"key":"a","value":"1","ttl":"soon"}`:                      "ttl must be",
		`{"key":"a","value":"1","by":2}`:                            "by is for incr",
		`{"op":"delete","key":"a","value":"1"}`:                     "for put only",
		`{"op":"get","key":"a","if_exists":true}`:                   "conditions are for",
		`{"op":"move","key":"a"}`:                                   "use put, get, delete, incr, touch",
		`{"key":"` + strings.Repeat("k", 5000) + `","value":"1"}`:   "longer than 4096",
		`{"key":"a","value":"` + strings.Repeat("v", 80_000) + `"}`: "a value has at most 1000 bytes here",
	} {
		answers := h.batch("", `{"key":"before","value":"1"}`+"\n"+line+"\n"+`{"key":"after","value":"1"}`)
		require.Len(t, answers, 3, line)
		require.Empty(t, answers[0].Error+answers[2].Error)
		require.Contains(t, answers[1].Error, why, line)
		require.Equal(t, kverr.OutcomeNone, answers[1].Outcome)
		require.EqualValues(t, 2, answers[1].Line)
	}
	require.Equal(t, 404, h.do(http.MethodGet, "/v1/kv/a", nil).StatusCode)
}

func TestBatchRefusals(t *testing.T) {
	h := start(t)
	for _, test := range []struct{ query, body, header, detail string }{
		{"", "", "A: b", "the body is empty"},
		{"?quiet=maybe", "{}", "A: b", "true or false"},
		{"", "{}", "Kring-Duplex: maybe", "true or false"},
		{"", "{}", "Idempotency-Key: " + strings.Repeat("k", 250), "the line number is added"},
	} {
		a := h.do(http.MethodPost, api.BatchPath+test.query, []byte(test.body), test.header)
		require.Equal(t, 400, a.StatusCode, test.detail)
		require.Contains(t, a.problem(t).Detail, test.detail)
	}
}

func TestQuietBatchAndRepeats(t *testing.T) {
	h := start(t)
	lines := strings.Repeat(`{"op":"incr","key":"n"}`+"\n", 1000) + `{"op":"get","key":"none"}`
	for range 2 { // the second time, the cluster remembers every line
		a := h.do(http.MethodPost, api.BatchPath+"?quiet=true", []byte(lines), "Idempotency-Key: import-7")
		parts := strings.SplitAfter(string(a.body), "\n")
		require.Len(t, parts, 3)
		require.Contains(t, parts[0], `"line":1001`)
		require.JSONEq(t, `{"lines":1001,"failed":1}`, parts[1])
	}
	require.Equal(t, "1000", string(h.do(http.MethodGet, "/v1/kv/n", nil).body))
}

// TestAnswersComeWhileTheClientSends and the connection serves further requests afterwards.
func TestAnswersComeWhileTheClientSends(t *testing.T) {
	h := start(t)
	c := h.dial()
	defer c.Close()
	fmt.Fprint(c,
		"POST /v1/batch HTTP/1.1\r\nHost: localhost\r\nKring-Duplex: true\r\nTransfer-Encoding: chunked\r\n\r\n")
	chunk := func(text string) { fmt.Fprintf(c, "%x\r\n%s\r\n", len(text), text) }
	chunk(`{"key":"k1","value":"1"}` + "\n")
	from := bufio.NewReader(c)
	response, err := http.ReadResponse(from, &http.Request{Method: http.MethodPost})
	require.NoError(t, err)
	answers := bufio.NewReader(response.Body)
	for i := range 5 {
		line, err := answers.ReadString('\n')
		require.NoError(t, err)
		require.Contains(t, line, fmt.Sprintf(`"line":%d`, i+1))
		chunk(fmt.Sprintf(`{"key":"k%d","value":"1"}`, i+2) + "\n")
	}
	fmt.Fprint(c, "0\r\n\r\n")
	rest, err := io.ReadAll(answers)
	require.NoError(t, err)
	require.Len(t, answersIn(t, rest), 1)

	fmt.Fprintf(c, "GET /v1/kv/k6 HTTP/1.1\r\nHost: %s\r\n\r\n", h.address)
	require.Equal(t, 200, h.readAnswer(from, http.MethodGet).StatusCode)
}

// TestAStoppingGatewayAnswersTheLinesItHas, and names the first line that had no effect.
func TestAStoppingGatewayAnswersTheLinesItHas(t *testing.T) {
	h := start(t)
	stop := make(chan struct{})
	h.twin.before = func(context.Context, string, []byte) error { <-stop; return nil }
	c := h.dial()
	defer c.Close()
	fmt.Fprintf(c, "POST %s HTTP/1.1\r\nHost: %s\r\nTransfer-Encoding: chunked\r\n\r\n", api.BatchPath, h.address)
	line := `{"key":"k","value":"1"}` + "\n"
	fmt.Fprintf(c, "%x\r\n%s\r\n", len(line), line)
	require.Eventually(t, func() bool { return h.server.core.RequestSlots.Used() == 1 }, testTimeout, time.Millisecond)
	h.stop()
	close(stop)
	response, err := http.ReadResponse(bufio.NewReader(c), &http.Request{Method: http.MethodPost})
	require.NoError(t, err)
	body, err := io.ReadAll(response.Body)
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	answers := answersIn(t, body)
	last := answers[len(answers)-1]
	require.Equal(t, "unavailable", last.Code)
	require.EqualValues(t, len(answers), last.Line)
	require.Contains(t, last.Error, "had no effect")
}
