package web

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/ring/client"
)

// pipedAnswer is an answer without buffers: each write waits for the reader.
type pipedAnswer struct {
	*httptest.ResponseRecorder
	to io.Writer
}

func (a pipedAnswer) Write(p []byte) (int, error) { return a.to.Write(p) }

// slowWatchers is a gateway that sends 150,000 bytes of values at a time.
type slowWatchers struct {
	*harness
	batches chan []*client.Change
}

func startSlowWatchers(t *testing.T) slowWatchers {
	batches := make(chan []*client.Change)
	s := slowWatchers{start(t, func(c *settings) {
		c.Client, c.MaxAnswerBytes = scripted{c.Client.(*twin), batches}, 150_000/2
	}), batches}
	s.server.watchers.sendSlots.lowMemoryTimeout = time.Hour // the test decides when they read
	return s
}

// stall opens a watcher and gives it the batches. The watcher then waits in a write of the last one. So it takes none of
// the batches for later watchers.
func (s slowWatchers) stall(batches ...[]*client.Change) *bufio.Reader {
	body, to := io.Pipe()
	s.t.Cleanup(func() { require.NoError(s.t, body.Close()) })
	ctx, cancel := context.WithCancel(s.t.Context())
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.address+"/v1/watch", nil)
	r.Header.Set("Accept", ndjson)
	go func() {
		defer to.Close()
		defer cancel()
		s.server.ServeHTTP(pipedAnswer{httptest.NewRecorder(), to}, r)
	}()
	lines := bufio.NewReaderSize(body, 16)
	for _, batch := range batches {
		s.line(lines)
		s.batches <- batch
	}
	_, err := lines.Peek(1)
	require.NoError(s.t, err)
	return lines
}

func (s slowWatchers) line(lines *bufio.Reader) string {
	line, err := lines.ReadString('\n')
	require.NoError(s.t, err)
	return line
}

func (s slowWatchers) requireBusy(lines *bufio.Reader) {
	require.True(s.t, strings.HasSuffix(s.line(lines), `"code":"busy","retryable":true}`+"\n"), "the watch must end")
	_, err := lines.ReadByte()
	require.ErrorIs(s.t, err, io.EOF)
}

func (s slowWatchers) awaitRelease() {
	await.Until(s.t, "no value is counted", func() bool { return s.server.core.AnswerMemory.Used() == 0 })
}

func putOf(bytesOfValue int) []*client.Change {
	return []*client.Change{{Kind: client.ChangePut, Item: client.Item{Key: []byte("k"), Value: bytes.Repeat([]byte("v"), bytesOfValue)}}}
}

func TestWatchersShareALargeValue(t *testing.T) {
	s, put := startSlowWatchers(t), putOf(100_000)
	same := []*bufio.Reader{s.stall(slices.Concat(someChanges[:1], put, someChanges[:1])), s.stall(put)}
	require.Equal(t, putLine, s.line(same[0]))
	_, err := same[0].Peek(1)
	require.NoError(t, err)
	require.EqualValues(t, 100_000, s.server.core.AnswerMemory.Used())
	s.requireBusy(s.stall(putOf(100_000)))
	for _, lines := range same {
		require.Equal(t, string(new(changeEncoder).append(nil, put[0], true)), s.line(lines))
	}
	require.Equal(t, putLine, s.line(same[0]))
	s.awaitRelease()
}

func TestWatchersCountThePresentState(t *testing.T) {
	s, reset := startSlowWatchers(t), someChanges[2:]
	state := slices.Repeat(putOf(1000), 100)
	first := s.stall(reset, state)
	s.requireBusy(s.stall(reset, state))
	require.Contains(t, s.line(s.stall(state)), `"put"`, "watchers share later changes")
	for range state {
		s.line(first)
	}
	s.awaitRelease()

	// A single batch is always allowed.
	s = startSlowWatchers(t)
	require.Contains(t, s.line(s.stall(reset, slices.Concat(putOf(200_000), state))), `"put"`)
}
