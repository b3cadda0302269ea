package web

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/testkit/await"
)

func TestAnOpenBatchHoldsNoMemory(t *testing.T) {
	h := start(t)
	c := h.dial()
	defer c.Close()
	const head = "POST /v1/batch HTTP/1.1\r\nHost: localhost\r\nKring-Duplex: true\r\nContent-Length: 9999999\r\n\r\n"
	_, err := fmt.Fprintln(c, head+exampleLine)
	require.NoError(t, err)
	_, err = newReader(c).ReadString('}')
	require.NoError(t, err)
	require.Zero(t, h.server.core.BodyMemory.Used())
}

// TestBatchesDoNotDeadlock has batches whose lines and values need many times the gateway's memory.
func TestBatchesDoNotDeadlock(t *testing.T) {
	const batches, keys, size = 8, 4, 200_000
	h := start(t, func(c *settings) { c.MaxBodyBytes, c.MaxAnswerBytes = 2*size, 2*size })
	var all sync.WaitGroup
	for b := range batches {
		all.Go(func() {
			var body bytes.Buffer
			for _, op := range []string{`"value":"` + strings.Repeat("v", size) + `"`, `"op":"get"`, `"op":"delete"`} {
				for k := range keys {
					fmt.Fprintf(&body, `{"key":"%d/%d",%s}`+"\n", b, k, op)
				}
			}
			answer := h.post(api.BatchPath+"?summary=true", body.String()).body
			assert.Greater(t, len(answer), keys*size)
			assert.Contains(t, string(answer[max(len(answer)-300, 0):]), `"failed":0`)
		})
	}
	all.Wait()
	await.Until(t, "nothing is held", func() bool {
		return h.server.core.BodyMemory.Used()+h.server.core.AnswerMemory.Used()+h.server.core.ReadAheadMemory.Used() == 0
	})
}

func TestALongLineIsParsedLikeAShortOne(t *testing.T) {
	limits, r := core.DefaultConfig().Limits, &http.Request{}
	for _, fields := range []string{
		`"value":"plain"`, `"VALUE":"a\n\u00e9"`, `"value":{"value":[1]}`, `"value":null`, `"value":""`, `"value":"a","value":"b"`,
		`"value_base64":"QUJD"`, `"value_base64":"QUJ\u0044"`, `"value_base64":"!"`, `"value_base64":7`, `"value":"v","other":1`,
		`"value_base64":"QUJD","value":"ABC"`, `"value_base64":"QUJD","value":"differs"`, `"value":"v","op":"delete"`, `"value":"v"}{`,
	} {
		line := `{"key":"k",` + fields + "}"
		want, wantErr := parseLine([]byte(line), r, &limits)
		got, err := parseLine([]byte(line+strings.Repeat(" ", longLineBytes)), r, &limits)
		require.Equal(t, wantErr, err, line)
		require.Equal(t, want, got, line)
	}
	long := []byte(`{"key":"k","value":"` + strings.Repeat("v", longLineBytes) + `"}`)
	op, err := parseLine(long, r, &limits)
	require.NoError(t, err)
	require.Same(t, &long[len(long)-3], &op.value[longLineBytes-1], "the value is not copied")
}

func TestASpanIsFoundByItsAddress(t *testing.T) {
	text := []byte(`["a","a"]`)
	rest, ok := jsonSpan(text[5:8:8]).cutFrom(text) // Go 1.27 limits the capacity
	require.True(t, ok)
	require.Equal(t, `["a",null]`, string(rest))
	_, ok = jsonSpan(`"a"`).cutFrom(text)
	require.False(t, ok)
}

// Package json does not promise that the text for UnmarshalText stays valid.
func TestAnEscapedValueSurvivesTheNextLine(t *testing.T) {
	limits, r := core.DefaultConfig().Limits, &http.Request{}
	first, err := parseLine([]byte(`{"key":"k","value":"a\n"}`), r, &limits)
	require.NoError(t, err)
	_, err = parseLine([]byte(`{"key":"k","value":"b\t"}`), r, &limits)
	require.NoError(t, err)
	require.Equal(t, "a\n", string(first.value))
}
