package web

import (
	"bytes"
	"context"
	"encoding/json"
	"encoding/json/jsontext"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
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

// TestABatchRunsFewLinesAtOnce holds the first line back. Each line that runs beside it has a stack, and a place
// before other clients in the queues of the nodes.
func TestABatchRunsFewLinesAtOnce(t *testing.T) {
	const most = 256
	var begun atomic.Int64
	filled := make(chan struct{})
	h := start(t, func(s *settings) {
		s.Client.(*twin).before = func(_ context.Context, _ string, key []byte) error {
			if begun.Add(1) == most {
				close(filled)
			}
			if string(key) == "0" {
				<-filled
				assert.EqualValues(t, most, begun.Load())
			}
			return nil
		}
	})
	var lines strings.Builder
	for i := range 4 * most {
		fmt.Fprintf(&lines, `{"key":"%d","value":""}`+"\n", i)
	}
	require.Len(t, h.batch("", lines.String()), 4*most)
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

func TestAValueIsNotCopied(t *testing.T) {
	limits, line := core.DefaultConfig().Limits, []byte(`{"key":"k","value":"v"}`)
	op, err := parseLine(line, &http.Request{}, &limits)
	require.NoError(t, err)
	require.Same(t, &line[len(line)-3], &op.value[0])
}

// FuzzLine checks that a line is decoded as version 1 of encoding/json decodes it, unless that replaces a character.
func FuzzLine(f *testing.F) {
	for _, fields := range []string{
		`"value":"plain"`, `"VALUE":"a\n\u00e9"`, `"value":{"a":[1],"a":2}`, `"value":null`, `"value":"a","value":"b"`,
		`"value_base64":"QUJ\u0044"`, `"value_base64":7`, `"value_base64":null`, `"valueBase64":""`, `"other":1`,
		`"value":"v"}{`, `"value":["\ud83d"]`, `"meta":{"a":"1"},"meta":{"b":"2"}`, `"expires":"2030-01-01T0:00:00Z"`,
	} {
		f.Add([]byte(`{"key":"k",` + fields + "}"))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var want api.BatchLine
		decoder := json.NewDecoder(bytes.NewReader(text))
		decoder.DisallowUnknownFields()
		valid := decoder.Decode(&want) == nil && jsontext.Value(text).IsValid(jsontext.AllowDuplicateNames(true))
		var got sharedLine
		err := exchange.UnmarshalLine(text, &got)
		require.Equal(t, valid, err == nil, "%q: %v", text, err)
		if valid {
			got.BatchLine.Value, got.BatchLine.ValueBase64 = json.RawMessage(got.Value), (*string)(got.ValueBase64)
			require.Equal(t, want, got.BatchLine)
		} else if len(text) > 0 {
			require.NotEmpty(t, exchange.ExplainJSON(err, text, &want, exampleLine))
		}
	})
}
