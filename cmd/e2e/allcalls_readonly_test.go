package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/ring/client"
)

// recording has the calls that the scenes have made. A scene ends at its first refused write, so only a replay makes the later calls.
type recording struct {
	mu       sync.Mutex
	requests [][]string // method, path, body and headers
	redis    map[*redisConn][][]string
	commands [][]string // input, name and arguments
}

// note runs change under the lock. r may be nil.
func (r *recording) note(change func()) {
	if r != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		change()
	}
}

// TestAllCallsChangeNothingIfReadOnly records a round of all scenes, and keeps their keys. It makes the cluster read-only while clients
// write and a node hangs. Then it makes all calls again, and compares the stored keys with their versions.
func TestAllCallsChangeNothingIfReadOnly(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	o := operate(t, startProcesses(t, local.TopologySpec{Coordinators: 1, Nodes: 3, Gateways: 2, Partitions: 16, Redis: true}))
	a, dir := newAllCalls(t, o.fixture), t.TempDir()
	o.ok(t, "backup", dir)
	a.recording, a.keepsKeys = &recording{redis: map[*redisConn][][]string{}}, true
	var playing sync.WaitGroup
	for name, scene := range scenes {
		playing.Go(func() { a.play(t.Context(), name, 0, scene) })
	}
	playing.Wait()
	a.conclude(t, scenes, func(finding) bool { return false })
	recorded := a.recording
	a.recording = nil

	waiter, queue := make(chan error, 1), redisOf(t, o.fixture)
	go func() { waiter <- queue.BLPop(t.Context(), 0, "empty").Err() }()
	before := closeWhileANodeHangs(t, o)
	require.ErrorContains(t, <-waiter, "READONLY this cluster is read-only")
	require.Contains(t, o.ok(t, "status"), "the cluster is read-only")

	var refused [3]atomic.Int64
	var replays errgroup.Group
	replays.SetLimit(16)
	for _, call := range recorded.requests {
		replays.Go(func() error { return replayRequest(t.Context(), o.bases[0], call, &refused[0]) })
	}
	for _, commands := range recorded.redis {
		replays.Go(func() error { return replayRedis(t.Context(), o.redis[0], commands, &refused[1]) })
	}
	require.NoError(t, replays.Wait())
	commands := append(recorded.commands, []string{"", "restore", dir, "--to-prefix", "restored/", "--addr", o.bases[0]})
	require.Nil(t, a.play(t.Context(), "replay", 0, func(r *round) {
		for _, call := range commands {
			if _, out, complaint := r.try(call[0], call[1], call[2:]...); strings.Contains(out+complaint, "read_only") {
				refused[2].Add(1)
			}
		}
	}))
	requireGoClientIsRefused(t, a.client)
	t.Logf("refused: %d requests, %d commands of Redis, %d of the command line", refused[0].Load(), refused[1].Load(), refused[2].Load())
	for i := range refused {
		require.Greater(t, refused[i].Load(), int64(5))
	}
	require.Equal(t, before, storedKeys(t, o.fixture, true))
	require.Equal(t, "the cluster takes writes\n", o.ok(t, "readonly", "off"))
	o.ok(t, "put", "again", "")
}

// closeWhileANodeHangs returns the keys right after kring readonly on. They must have every write that was ever acknowledged.
func closeWhileANodeHangs(t *testing.T, o *operated) map[string]string {
	var acknowledged [8]atomic.Int64
	var writers sync.WaitGroup
	for w := range acknowledged {
		writers.Go(func() {
			for i := int64(1); t.Context().Err() == nil; i++ {
				_, err := o.rest[w%2].Put(t.Context(), fmt.Appendf(nil, "racing/%d/%d", w, i), nil, rest.PutOptions{})
				if p, ok := errors.AsType[*rest.Problem](err); ok && p.Code == "read_only" {
					return
				}
				if err == nil {
					acknowledged[w].Store(i)
				}
			}
		})
	}
	await.Until(t, "a write", func() bool { return acknowledged[0].Load() > 0 })
	node := o.Handle("n2").Pid()
	pauseProcess(t, node)
	_, wait := o.begin(t, "readonly", "on")
	out, err := wait()
	var keys map[string]string
	if err == nil {
		keys = storedKeys(t, o.fixture, true)
	}
	require.NoError(t, errors.Join(err, syscall.Kill(node, syscall.SIGCONT)))
	require.Contains(t, out, "refuse writes when they return: n2")
	writers.Wait()
	for w := range acknowledged {
		if i := acknowledged[w].Load(); i > 0 {
			require.Contains(t, keys, fmt.Sprintf("racing/%d/%d", w, i))
		}
	}
	o.waitHealthy(t)
	return keys
}

// replayRequest sends a request again, unless it only reads: those may wait for changes.
func replayRequest(ctx context.Context, base string, call []string, refused *atomic.Int64) error {
	if call[0] == http.MethodGet || call[0] == http.MethodHead || strings.HasPrefix(call[1], api.WatchKeysPath) {
		return nil
	}
	req, err := http.NewRequestWithContext(ctx, call[0], base+call[1], strings.NewReader(call[2]))
	if err != nil {
		return err
	}
	for header := range slices.Chunk(call[3:], 2) {
		req.Header.Set(header[0], header[1])
	}
	resp, err := allCallsHTTP.Do(req)
	if err != nil {
		return err
	}
	body, err := io.ReadAll(resp.Body)
	if strings.Contains(string(body), `"read_only"`) {
		refused.Add(1)
	}
	return errors.Join(err, resp.Body.Close())
}

// replayRedis sends the commands of a connection again, and reads all answers.
func replayRedis(ctx context.Context, address string, commands [][]string, refused *atomic.Int64) error {
	conn, err := dialGateway(ctx, address, false)
	if err != nil {
		return err
	}
	defer conn.Close()
	var text strings.Builder
	for _, args := range append(commands, []string{"quit"}) {
		if !strings.EqualFold(args[0], "xread") || !slices.ContainsFunc(args, func(arg string) bool { return strings.EqualFold(arg, "block") }) {
			text.WriteString(encodeCommand(args...))
		}
	}
	var sending errgroup.Group
	sending.Go(func() error {
		_, err := io.WriteString(conn, text.String())
		return err
	})
	if err := conn.SetDeadline(time.Now().Add(auditWithin)); err != nil {
		return err
	}
	answers, err := io.ReadAll(conn)
	refused.Add(int64(strings.Count(string(answers), "-READONLY")))
	return errors.Join(err, sending.Wait())
}

func requireGoClientIsRefused(t *testing.T, c *client.Client) {
	ctx, key := t.Context(), []byte("racing/0/1")
	refused := func(_ any, err error) {
		t.Helper()
		require.ErrorIs(t, err, client.ErrReadOnly)
	}
	refused(c.Put(ctx, key, nil))
	refused(c.Put(ctx, key, nil, client.Unary()))
	refused(c.Delete(ctx, key))
	refused(c.Touch(ctx, key, time.Second))
	refused(c.DeletePrefix(ctx, []byte("racing/"), nil))
	refused(c.Atomic(ctx, []client.Op{{Kind: client.OpDelete, Key: key}, {Kind: client.OpPut, Key: []byte("other")}}))
	_, _, err := c.Incr(ctx, []byte("counter"), 1)
	refused(nil, err)
	_, err = c.Atomic(ctx, []client.Op{{Kind: client.OpGet, Key: key}, {Kind: client.OpGet, Key: []byte("other")}})
	require.NoError(t, err, "a transaction that reads")
}
