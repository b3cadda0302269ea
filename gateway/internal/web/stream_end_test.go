package web

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"net/http"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// failingTwin lists one item, and then returns the error of fail.
type failingTwin struct {
	*twin
	item client.Item
	fail func(context.Context) error
}

func (t failingTwin) Scan(ctx context.Context, _ client.Range) iter.Seq2[client.Item, error] {
	return func(yield func(client.Item, error) bool) {
		if yield(t.item, nil) {
			yield(client.Item{}, t.fail(ctx))
		}
	}
}

func noPrimary(context.Context) error { return kverr.New(kverr.Unavailable, "no primary") }

// failedStream requires a whole line, an error line and a broken connection. It returns the error and the cursor.
func (h *harness) failedStream(protocol, cursor string) (reason, next string) {
	conn := h.dial()
	_, err := fmt.Fprintf(conn, "GET /v1/kv?values=true&cursor=%s %s\r\nHost: localhost\r\nAccept: %s\r\n\r\n",
		cursor, protocol, ndjson)
	require.NoError(h.t, err)
	answer, err := http.ReadResponse(newReader(conn), nil)
	require.NoError(h.t, err)
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	require.Error(h.t, err)
	first, last, _ := bytes.Cut(body, []byte("\n"))
	require.True(h.t, json.Valid(first))
	var end struct{ Error, Next string }
	require.NoError(h.t, json.Unmarshal(last, &end))
	return end.Error, end.Next
}

func TestAFailedStreamEndsWithItsErrorLine(t *testing.T) {
	protocols := []string{"HTTP/1.1"}
	if runtime.GOOS == "linux" {
		protocols = append(protocols, "HTTP/1.0")
	}
	for _, size := range []int{0, 3000, streamWriteBytes, 100_000, 4 << 20} {
		item := client.Item{Key: []byte("k"), Value: bytes.Repeat([]byte("v"), size)}
		h := start(t, func(s *settings) { s.Client = failingTwin{newTwin(), item, noPrimary} })
		for _, protocol := range protocols {
			reason, next := h.failedStream(protocol, "")
			require.Contains(t, reason, "no primary")
			require.NotEmpty(t, next)
		}
	}
}

func TestAStreamThatFailsInItsFirstCollectionKeepsItsCursor(t *testing.T) {
	item := client.Item{Key: []byte("k")}
	failing := func(s *settings) { s.Client = failingTwin{newTwin(), item, noPrimary} }
	_, afterKey := start(t, failing).failedStream("HTTP/1.1", "")
	item.Attributes.ContentType = tree.PartType
	for _, cursor := range []string{"", afterKey} {
		_, next := start(t, failing).failedStream("HTTP/1.1", cursor)
		require.Equal(t, cursor, next)
	}
}

func TestAStoppingGatewayEndsAStreamWithItsErrorLine(t *testing.T) {
	stop := make(chan func(), 1)
	hang := func(ctx context.Context) error { (<-stop)(); <-ctx.Done(); return ctx.Err() }
	h := start(t, func(s *settings) {
		s.Client, s.StopTimeout = failingTwin{newTwin(), client.Item{Key: []byte("k")}, hang}, 3*s.StopTimeout
	})
	stop <- h.stop
	reason, next := h.failedStream("HTTP/1.1", "")
	require.Contains(t, reason, "stopping")
	require.NotEmpty(t, next)
}
