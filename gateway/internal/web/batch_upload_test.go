package web

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/httpconn"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/proxy"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/proto/kverr"
)

// poster sends a body as it is read. It returns as much of the answer as has arrived.
type poster func(ctx context.Context, url string, body io.Reader) ([]byte, error)

func postWithGo(ctx context.Context, url string, body io.Reader) ([]byte, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, url, body)
	if err != nil {
		return nil, err
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		err = errors.Join(err, errors.New(response.Status))
	}
	return text, err
}

func postWithNode(ctx context.Context, url string, body io.Reader) ([]byte, error) {
	node := exec.CommandContext(ctx, "node", "testdata/post.mts", url)
	node.Stdin = body
	return node.Output()
}

// posters returns the clients that this machine has.
func posters(t *testing.T) map[string]poster {
	if _, err := exec.LookPath("node"); err != nil {
		require.NotEqual(t, "required", os.Getenv("KRING_TEST_PROXIES"), err)
		return map[string]poster{"Go": postWithGo}
	}
	return map[string]poster{"Go": postWithGo, "Node.js": postWithNode}
}

// pausingBody returns its parts one by one. It pauses for long after the first, and shortly after each other.
type pausingBody struct {
	parts [][]byte
	pause time.Duration
	begun bool
}

func (b *pausingBody) Read(into []byte) (int, error) {
	if len(b.parts) == 0 {
		return 0, io.EOF
	}
	if b.begun {
		<-time.After(b.pause)
		b.pause = time.Millisecond
	}
	n := copy(into, b.parts[0])
	b.parts, b.begun = b.parts[1:], true
	return n, nil
}

// randomText returns about size bytes that do not compress.
func randomText(size int) string {
	var text strings.Builder
	for text.Len() < size {
		text.WriteString(rand.Text())
	}
	return text.String()[:size]
}

func (t *twin) value(key string) string {
	t.Mu.Lock()
	defer t.Mu.Unlock()
	return string(t.values[key].Value)
}

// TestPausingBatchesArriveWhole begins each batch with a reason to answer early. Its chunks end within values.
func TestPausingBatchesArriveWhole(t *testing.T) {
	slowtest.Mark(t)
	beginnings := map[string]struct {
		query, lines string
		failed       int
	}{
		"pause":        {"summary=true", exampleLine + "\n", 0},
		"refused line": {"quiet=true", "{}\n", 1},
		"many answers": {"summary=true", strings.Repeat(`{"op":"get","key":"large"}`+"\n", 12), 0},
		"outage":       {"quiet=true", `{"key":"offline","value":""}` + "\n", 1},
	}
	h := start(t, func(s *settings) {
		s.MaxAnswerBytes = 16 << 20
		s.Client.(*twin).before = func(_ context.Context, _ string, key []byte) error {
			return map[string]error{"offline": kverr.New(kverr.Unavailable, "offline")}[string(key)]
		}
	})
	require.Equal(t, http.StatusCreated, h.do(http.MethodPut, "/v1/kv/large", []byte(randomText(1<<20))).StatusCode)
	send := func(t *testing.T, post poster, base, name string) {
		const puts = 200
		beginning, prefix := beginnings[name], rand.Text()
		valueOf := func(i int) string { return strings.Repeat(fmt.Sprintf("%04d", i), 100) }
		var text []byte
		for i := range puts {
			text = fmt.Appendf(text, `{"key":"%s/%d","value":"%s"}`+"\n", prefix, i, valueOf(i))
		}
		body := &pausingBody{
			parts: [][]byte{append([]byte(beginning.lines), text[:200]...)}, pause: 1500 * time.Millisecond,
		}
		for part := range slices.Chunk(text[200:], len(text)/40) {
			body.parts = append(body.parts, part)
		}
		answer, err := post(t.Context(), base+api.BatchPath+"?"+beginning.query, body)
		assert.NoError(t, err, name)
		total := fmt.Sprintf(`{"lines":%d,"failed":%d}`, strings.Count(beginning.lines, "\n")+puts, beginning.failed)
		assert.Contains(t, string(answer[max(len(answer)-300, 0):]), total, name)
		for i := range puts {
			if !assert.Equal(t, valueOf(i), h.twin.value(fmt.Sprint(prefix, "/", i)), name) {
				break
			}
		}
	}
	for _, p := range proxy.WithDefaults {
		t.Run(p.Name, func(t *testing.T) {
			t.Parallel()
			base := p.Start(t, h.address)
			var all sync.WaitGroup
			for _, post := range posters(t) {
				for name := range beginnings {
					all.Go(func() { send(t, post, base, name) })
				}
			}
			all.Wait()
		})
	}
}

// TestAStoppingGatewayNamesTheRestOfAPausingBatch ends the upload only after the gateway has stopped.
func TestAStoppingGatewayNamesTheRestOfAPausingBatch(t *testing.T) {
	slowtest.Mark(t)
	streaming := []proxy.Proxy{proxy.Caddy, proxy.Traefik, proxy.HAProxy} // nginx forwards only whole requests
	behind(t, streaming, func(t *testing.T, front func(...string) string) {
		for client, post := range posters(t) {
			h := start(t)
			base := front(h.address)
			body, upload := io.Pipe()
			go func() {
				defer upload.Close()
				first := strings.Repeat(exampleLine+"\n", 1000) // more than a proxy's buffer
				_, err := io.WriteString(upload, first+`{"key":"cut","value":"1`)
				assert.NoError(t, err)
				assert.Eventually(t, func() bool { return h.twin.value("a") != "" }, testTimeout, time.Millisecond)
				h.stop()
				assert.Eventually(t, func() bool { return h.server.core.RequestSlots.Used() == 0 }, testTimeout,
					time.Millisecond)
				_, _ = io.WriteString(upload, `2"}`+"\n") // the client may have ended
			}()
			text, err := post(t.Context(), base+api.BatchPath+"?quiet=true", body)
			require.NoError(t, body.Close())
			require.Error(t, err, client)
			require.Empty(t, h.twin.value("cut"))
			if len(text) > 0 { // a client that is late for the break may get only an error
				last := lastLineOf(t, string(text))
				require.Contains(t, last["error"], "this gateway is stopping", client)
				require.Equal(t, true, last["retryable"])
			}
		}
	})
}

// sendThenRead is a client that reads nothing until it has sent its whole batch.
func (h *harness) sendThenRead(query, lines string) ([]byte, error) {
	c := h.dial()
	defer c.Close()
	const head = "POST %s%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s"
	_, err := fmt.Fprintf(c, head, api.BatchPath, query, len(lines), lines)
	require.NoError(h.t, err)
	response, err := http.ReadResponse(newReader(c), nil)
	require.NoError(h.t, err)
	defer response.Body.Close()
	return io.ReadAll(response.Body)
}

func TestABatchNeedsRoomForItsAnswersOrForItsRest(t *testing.T) {
	slowtest.Mark(t)
	const size, many = 1 << 20, minHeldBytes>>20 + 8
	value := randomText(size)
	h := start(t, func(s *settings) { s.MaxAnswerBytes = 16 << 20 })
	h.do(http.MethodPut, "/v1/kv/large", []byte(value))
	gets := func(n int) string { return strings.Repeat(`{"op":"get","key":"large"}`+"\n", n) }
	puts := func(n int) string { return strings.Repeat(`{"key":"k","value":"`+value+`"}`+"\n", n) }
	for _, c := range []struct{ gets, puts int }{{4 * many, 2}, {2, 4 * many}} {
		text, err := h.sendThenRead("?summary=true", gets(c.gets)+puts(c.puts))
		require.NoError(t, err)
		require.Equal(t, c.gets, bytes.Count(text, []byte(value)))
		require.Equal(t, map[string]any{"lines": float64(c.gets + c.puts), "failed": 0.0}, lastLineOf(t, string(text)))
	}

	both := gets(many) + puts(2*many) + `{"key":"last","value":"1"}`
	text, err := h.sendThenRead("", both)
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	answers := answersIn(t, text)
	last := answers[len(answers)-1]
	require.Equal(t, strings.Repeat(",", len(answers)-1)+"value_too_large", codesOf(answers), "a retry would fail too")
	require.EqualValues(t, len(answers), last.Line)
	require.Contains(t, last.Error, "split the batch")
	require.Empty(t, h.twin.value("last"))
	await.Until(t, "nothing is held", func() bool { return h.server.core.HeldMemory.Used() == 0 })

	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+h.address+api.BatchPath,
		strings.NewReader(both))
	require.NoError(t, err)
	r.Header.Set(api.DuplexHeader, "true")
	response, err := http.DefaultClient.Do(r)
	require.NoError(t, err)
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, response.Body)
	require.NoError(t, err)
	require.Equal(t, "1", h.twin.value("last"))
}

// TestASlowBatchAnswersBeforeAProxyGivesUp has more lines than the gateway reads for those in progress.
func TestASlowBatchAnswersBeforeAProxyGivesUp(t *testing.T) {
	const lines = 20_000
	_, cluster, conn := startStalledBatch(t, "&timeout=1m", lines, func(s *settings) { s.KeepAlive = time.Millisecond })
	response, err := http.ReadResponse(newReader(conn), nil)
	require.NoError(t, err)
	defer response.Body.Close()
	_, err = io.ReadFull(response.Body, make([]byte, 2))
	require.NoError(t, err)
	close(cluster.open)
	text, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	require.JSONEq(t, fmt.Sprintf(`{"lines":%d,"failed":0}`, lines), string(text))
}

// TestProbesPassProxies makes a batch wait until its probes have gone beyond the status line.
func TestProbesPassProxies(t *testing.T) {
	slowtest.Mark(t)
	var probed atomic.Int64
	h := start(t, func(s *settings) {
		s.Client.(*twin).before = func(ctx context.Context, _ string, _ []byte) error {
			c, _ := httpconn.BeginAnswer((&http.Request{}).WithContext(ctx))
			c.PromiseOK(&http.Request{ProtoMajor: 1, ProtoMinor: 1})
			for range 2000 {
				assert.True(t, c.Probe())
			}
			probed.Add(1)
			return nil
		}
	})
	behind(t, allProxies, func(t *testing.T, front func(...string) string) {
		before := probed.Load()
		chunked := io.MultiReader(strings.NewReader(exampleLine)) // see proxy.Proxy.MayCutAnswers
		text, err := postWithGo(t.Context(), front(h.address)+api.BatchPath+"?quiet=true", chunked)
		require.NoError(t, err)
		require.JSONEq(t, `{"lines":1,"failed":0}`, string(text))
		require.Greater(t, probed.Load(), before)
	})
}

// TestABatchEndsWithItsClientBehindAProxy leaves during an outage, while much of the upload waits on the way.
func TestABatchEndsWithItsClientBehindAProxy(t *testing.T) {
	slowtest.Mark(t)
	line := `{"key":"k","value":"` + strings.Repeat("v", 400) + `"}` + "\n"
	for _, p := range []proxy.Proxy{proxy.Caddy, proxy.Traefik, proxy.HAProxy} {
		t.Run(p.Name, func(t *testing.T) {
			t.Parallel()
			cluster := &stalled{open: make(chan struct{})}
			h := start(t, func(s *settings) { cluster.Backend, s.Client = s.Client, cluster })
			target := p.Start(t, h.address) + api.BatchPath + "?quiet=true&timeout=1s"
			ctx, leave := context.WithCancel(t.Context())
			var posting sync.WaitGroup
			posting.Go(func() {
				_, err := postWithGo(ctx, target, strings.NewReader(strings.Repeat(line, 200_000)))
				assert.Error(t, err)
			})
			await.Until(t, "a line to wait", func() bool { return cluster.waiting.Load() > 0 })
			leave()
			posting.Wait()
			await.Until(t, "the batch to end", func() bool { return h.server.core.RequestSlots.Used() == 0 })
		})
	}
}

func TestAnOutageEndsABatchWhoseRestDoesNotFit(t *testing.T) {
	slowtest.Mark(t)
	cluster := &stalled{open: make(chan struct{})}
	h := start(t, func(s *settings) { cluster.Backend, s.Client, s.MaxAnswerBytes = s.Client, cluster, 16<<20 })
	line := `{"key":"k","value":"` + randomText(40_000) + `"}` + "\n"
	text, err := h.sendThenRead("?timeout=200ms", strings.Repeat(line, 1000))
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	last := lastLineOf(t, string(text))
	require.Contains(t, last["error"], "its rest is too large")
	require.Equal(t, true, last["retryable"])
}

// TestPausingBatchesLeaveMemoryForOtherAnswers has more batches than their budget can hold.
func TestPausingBatchesLeaveMemoryForOtherAnswers(t *testing.T) {
	h := start(t, func(s *settings) { s.MaxAnswerBytes = 4 << 20 })
	h.do(http.MethodPut, "/v1/kv/large", []byte(randomText(1<<20)))
	gets := strings.Repeat(`{"op":"get","key":"large"}`+"\n", 3)
	for range 4 {
		c := h.dial()
		t.Cleanup(func() { require.NoError(t, c.Close()) })
		_, err := fmt.Fprintf(c, "POST /v1/batch HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9999\r\n\r\n%s", gets)
		require.NoError(t, err)
	}
	// One batch gets room for its three answers. What the others get depends on their order.
	await.Until(t, "answers wait outside the memory of other answers", func() bool {
		return h.server.core.HeldMemory.Used() > 5<<19 && h.server.core.AnswerMemory.Used() == 0
	})
	require.Len(t, h.do(http.MethodGet, "/v1/kv/large?timeout=50s", nil).body, 1<<20)
}

// TestPausingBatchesReadOnlyWhatTheyCanHold: a batch that waited for memory with its value had no charge for it.
func TestPausingBatchesReadOnlyWhatTheyCanHold(t *testing.T) {
	const batches = 40
	var calls atomic.Int64
	h := start(t, func(s *settings) {
		s.MaxAnswerBytes = 4 << 20
		s.Client.(*twin).before = func(context.Context, string, []byte) error {
			calls.Add(1)
			return nil
		}
	})
	h.do(http.MethodPut, "/v1/kv/large", []byte(randomText(1<<20)))
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	for range batches {
		earlier, c := calls.Load(), h.dial()
		t.Cleanup(func() { require.NoError(t, c.Close()) })
		_, err := fmt.Fprintf(c, "POST /v1/batch HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9999\r\n\r\n%s\n",
			`{"op":"get","key":"large"}`)
		require.NoError(t, err)
		await.Until(t, "the batch to read", func() bool { return calls.Load() > earlier })
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	require.Less(t, int64(after.HeapAlloc)-int64(before.HeapAlloc), int64(batches<<20/2))
}
