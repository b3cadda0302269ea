package web

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

func codesOf(answers []api.BatchAnswer) string {
	var codes []string
	for _, a := range answers {
		codes = append(codes, fmt.Sprint(a.Code, map[bool]string{true: "?"}[a.Retryable]))
	}
	return strings.Join(codes, ",")
}

// TestAFailedLineHoldsBackLaterWritesOfItsKey marks retryable lines with "?".
func TestAFailedLineHoldsBackLaterWritesOfItsKey(t *testing.T) {
	const lines = `{"key":"k","value":"1"}
		{"key":"other","value":"1"}
		{"op":"get","key":"k"}
		{"op":"delete","key":"k"}`
	for failure, want := range map[kverr.Code]string{
		kverr.Unavailable:        "unavailable?,,not_found,unavailable?",
		kverr.OutcomeUnknown:     "outcome_unknown?,,not_found,unavailable?",
		kverr.DiskFull:           "disk_full,,not_found,disk_full",
		kverr.PreconditionFailed: "precondition_failed,,not_found,",
		kverr.BadRequest:         "bad_request,,not_found,",
	} {
		h := start(t)
		var fails atomic.Bool
		fails.Store(true)
		h.twin.before = func(_ context.Context, op string, key []byte) error {
			if fails.Load() && op == "put" && string(key) == "k" {
				return kverr.New(failure, "")
			}
			return nil
		}
		require.Empty(t, h.batch("", lines)[3].Code, "without an Idempotency-Key, lines are independent")
		answers := h.batch("", lines, "Idempotency-Key: K")
		require.Equal(t, want, codesOf(answers))
		if answers[3].Code != "" {
			require.Equal(t, kverr.OutcomeNone, answers[3].Outcome)
			fails.Store(false)
			require.Equal(t, ",,,", codesOf(h.batch("", lines, "Idempotency-Key: K")))
			require.Equal(t, http.StatusNotFound, h.do(http.MethodGet, "/v1/kv/k", nil).StatusCode)
		}
	}
}

func TestABatchWhoseBodyIsCutIsRetryable(t *testing.T) {
	h := start(t)
	c := h.dial()
	defer c.Close()
	_, err := fmt.Fprintf(c, "POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Length: 99\r\n\r\n%s\n{",
		api.BatchPath, exampleLine)
	require.NoError(t, err)
	require.NoError(t, c.(*net.TCPConn).CloseWrite())
	response, err := http.ReadResponse(newReader(c), nil)
	require.NoError(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	require.Equal(t, ",incomplete_body?", codesOf(answersIn(t, body)))
}

func TestEveryStreamHasTheSameErrorFields(t *testing.T) {
	for code, retryable := range map[kverr.Code]bool{kverr.Unavailable: true, kverr.Internal: false} {
		failure := kverr.New(code, "")
		h := start(t)
		h.batch("", `{"key":"a/1","value":""}`+"\n"+`{"key":"a/2","value":""}`)
		h.twin.before = func(_ context.Context, _ string, key []byte) error {
			return map[string]error{"a/2": failure}[string(key)]
		}
		listing := start(t, func(s *settings) {
			fail := func(context.Context) error { return failure }
			s.Client = failingTwin{newTwin(), client.Item{Key: []byte("k")}, fail}
		})
		for kind, text := range map[string]string{
			"listing":  streamText(t, http.MethodGet, "http://"+listing.address+"/v1/kv", ""),
			"deletion": streamText(t, http.MethodDelete, "http://"+h.address+"/v1/kv?prefix=a/", ""),
			"batch":    streamText(t, http.MethodPost, "http://"+h.address+"/v1/batch", `{"op":"get","key":"a/2"}`),
			"watch":    string(appendWatchError(nil, failure, true)),
		} {
			line := lastLineOf(t, text)
			require.NotEmpty(t, line["error"], kind)
			require.Equal(t, []any{kverr.Name(code), retryable}, []any{line["code"], line["retryable"]}, kind)
		}
	}
}

// streamText returns what arrives of a stream, even if its connection breaks.
func streamText(t *testing.T, method, url, body string) string {
	r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	require.NoError(t, err)
	r.Header.Set("Accept", ndjson)
	response, err := (&http.Client{Timeout: time.Minute}).Do(r)
	require.NoError(t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	}
	return string(text)
}

func lastLineOf(t *testing.T, text string) (fields map[string]any) {
	text = strings.TrimSpace(text)
	require.NoError(t, json.Unmarshal([]byte(text[strings.LastIndex(text, "\n")+1:]), &fields), text)
	return fields
}

// TestABatchWithAnIdempotencyKeyWaitsForItsRate spends the token's whole burst, and half as much again.
func TestABatchWithAnIdempotencyKeyWaitsForItsRate(t *testing.T) {
	slowtest.Mark(t)
	const rate = 100
	h, tokens := start(t), newHolders(t)
	setRate := func(rate uint32) {
		tokens.list.Version++
		for _, token := range tokens.list.GetTokens() {
			token.RequestsPerSecond = rate
		}
		tokens.use(h.server)
	}
	token := "Authorization: Bearer " + tokens.secrets["narrow"]
	lines := strings.Repeat(`{"op":"incr","key":"shop/n"}`+"\n", 3*rate/2)
	setRate(rate)
	began := time.Now()
	require.Empty(t, strings.Trim(codesOf(h.batch("", lines, token, "Idempotency-Key: K")), ","))
	require.Greater(t, time.Since(began), time.Second/2, "the rate holds")
	require.Equal(t, "150", h.twin.value("shop/n"))

	setRate(1) // the lines would take longer than testTimeout
	var retry *answer
	await.Until(t, "the request is admitted", func() bool {
		retry = h.post(api.BatchPath, lines, token, "Idempotency-Key: K")
		return retry.StatusCode != http.StatusTooManyRequests
	})
	require.Equal(t, 3*rate/2, strings.Count(string(retry.body), `"replayed":true`), "replayed lines are free")

	await.Until(t, "lines without a key fail, so that their client can send them again", func() bool {
		return strings.Contains(string(h.post(api.BatchPath, lines, token).body),
			`"line":150,"error":"the token narrow`)
	})
}
