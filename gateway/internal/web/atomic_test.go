package web

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/ring/client"
)

const atomicPath = api.BatchPath + "?atomic=true"

func TestAtomic(t *testing.T) {
	h := start(t)
	answers := h.batch("?atomic=true", `{"key":"{o}state","value":"paid","if_absent":true,"content_type":"text/plain"}

{"key":"{o}total","value":"12"}`)
	require.Len(t, answers, 2)
	version := answers[0].Version
	require.Positive(t, version)
	require.Equal(t, []uint64{1, 3}, []uint64{answers[0].Line, answers[1].Line})
	require.Equal(t, version, answers[1].Version)

	answers = h.batch("?atomic=true", `{"op":"get","key":"{o}state"}
{"op":"get","key":"{o}none"}`)
	require.Equal(t, "paid", *answers[0].Value)
	require.Equal(t, "text/plain", answers[0].ContentType)
	require.Equal(t, version, answers[0].Version)
	require.Equal(t, "not_found", answers[1].Code)

	// A transaction changes nothing if one condition does not hold.
	a := h.do(http.MethodPost, atomicPath, []byte(`{"op":"delete","key":"{o}total"}
{"op":"check","key":"{o}state","if_version":999}
{"op":"check","key":"{o}none","if_version":0}`))
	p := a.problem(t)
	require.Equal(t, http.StatusPreconditionFailed, p.Status)
	require.Contains(t, p.Detail, "{o}state")
	require.Equal(t, []api.CheckedKey{
		{Line: 2, Key: "{o}state", Version: version, Failed: true}, {Line: 3, Key: "{o}none"},
	}, p.Keys)
	require.Equal(t, "12", string(h.do(http.MethodGet, "/v1/kv/%7Bo%7Dtotal", nil).body))

	for i := range 2 {
		answers = h.batch("?atomic=true", `{"key":"{o}total","value":"13"}`, "Idempotency-Key: ship-7")
		require.Equal(t, i == 1, answers[0].Replayed)
	}
}

func TestAtomicOverAnyKeys(t *testing.T) {
	h := start(t)
	answers := h.batch("?atomic=true", `{"key":"ann","value":"1"}`+"\n"+`{"key":"bob","value":"2"}`)
	require.Equal(t, []api.BatchAnswer{{Line: 1}, {Line: 2}}, answers)

	// The state of ann is not reported. The answer must not list it as absent.
	version := h.batch("?atomic=true", `{"op":"get","key":"bob"}`)[0].Version
	p := h.do(http.MethodPost, atomicPath, fmt.Appendf(nil, `{"op":"check","key":"ann","if_version":%d}
{"op":"delete","key":"bob","if_version":999}`, version)).problem(t)
	require.Equal(t, []api.CheckedKey{{Line: 2, Key: "bob", Version: version, Failed: true}}, p.Keys)
}

func TestAtomicKeepsTheBudgets(t *testing.T) {
	h := start(t, func(c *settings) { c.MaxBodyBytes, c.MaxAnswerBytes = 4<<20, 4<<20 })
	var puts, gets string
	for i := range 5 {
		puts += fmt.Sprintf(`{"key":"k%d","value":"%s"}`+"\n", i, strings.Repeat("v", 700<<10))
		gets += fmt.Sprintf(`{"op":"get","key":"k%d"}`+"\n", i)
	}
	require.Contains(t, h.do(http.MethodPost, atomicPath, []byte(puts+puts)).problem(t).Detail, "a body of at most 4194304 bytes")
	require.Len(t, h.batch("?atomic=true", puts), 5)
	for _, a := range h.batch("?atomic=true", gets) {
		require.Len(t, *a.Value, 700<<10)
	}
	c := h.server.core
	await.Until(t, "the budgets are released", func() bool { return c.BodyMemory.Used()+c.AnswerMemory.Used() == 0 })

	c.BodyMemory.Add(1 << 20)
	require.Len(t, h.batch("?atomic=true", puts), 5, "a large body gets the overdraft")
	other := core.MemoryCharge{Memory: c.BodyMemory}
	require.NoError(t, other.WaitAdd(t.Context(), admission.Request{Cost: 4 << 20}))
	require.Equal(t, "busy", h.do(http.MethodPost, atomicPath+"&timeout=10ms", []byte(puts)).problem(t).Code)
	c.AnswerMemory.Add(5 << 20)
	require.Equal(t, "busy", h.do(http.MethodPost, atomicPath+"&timeout=500ms", []byte(gets)).problem(t).Code)
}

func TestAtomicRefusals(t *testing.T) {
	h := start(t)
	good := `{"key":"{o}a","value":"1"}` + "\n"
	for want, body := range map[string]string{
		"line 2":                      good + `{"key":"{o}b"}`,
		"line 3":                      good + "\n" + `{"op":"write","key":"{o}b"}`,
		"the body is empty":           "\n",
		"at most 10000 operations":    strings.Repeat(good, client.MaxAtomicOps+1),
		"at most 16 MiB of keys":      good + strings.Repeat(`{"key":"b","value":"`+strings.Repeat("v", 1<<20)+`"}`+"\n", 16),
		"line 1: the line is not UTF": "\xff",
	} {
		p := h.do(http.MethodPost, atomicPath, []byte(body)).problem(t)
		require.Contains(t, p.Detail, want)
		require.EqualValues(t, "none", p.Outcome)
	}
	p := h.raw(http.MethodPost, fmt.Sprintf("POST %s HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n", atomicPath, h.address, maxAtomicBody+1)).problem(t)
	require.Equal(t, "value_too_large", p.Code)
	require.Equal(t, http.StatusNotFound, h.do(http.MethodGet, "/v1/kv/%7Bo%7Da", nil).StatusCode, "nothing was changed")
	answers := h.batch("", `{"op":"check","key":"a","if_version":1}`)
	require.Contains(t, answers[0].Error, "?atomic=true")
	require.Equal(t, http.StatusBadRequest, h.do(http.MethodPost, api.BatchPath+"?atomic=maybe", []byte(good)).StatusCode)
}
