package web

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/ring/client"
)

// beforeCall runs f before the nth call of this kind, counted from 1.
func (t *twin) beforeCall(kind string, n int64, f func()) {
	t.Mu.Lock()
	defer t.Mu.Unlock()
	var calls atomic.Int64
	t.before = func(_ context.Context, op string, _ []byte) error {
		if op == kind && calls.Add(1) == n {
			f()
		}
		return nil
	}
}

func TestRaceStateLockChangesItsHolder(t *testing.T) {
	const ann, bob = `{"ID":"ann"}`, `{"ID":"bob"}`
	for method, write := range map[string]string{methodLock: "put", methodUnlock: "delete"} {
		h := start(t)
		if method == methodUnlock {
			h.twin.put("k"+lockSuffix, ann, client.Attributes{})
		}
		h.twin.beforeCall(write, 1, func() { h.twin.put("k"+lockSuffix, bob, client.Attributes{}) })
		a := h.do(method, "/v1/kv/k", []byte(ann))
		require.Equal(t, http.StatusLocked, a.StatusCode, method)
		require.Equal(t, bob, string(a.body), method)
	}
}

func TestRaceListedKeyReturnsBeforeItsDelete(t *testing.T) {
	for kind, n := range map[string]int64{"get": 1, "atomic": 2} {
		h := start(t)
		h.twin.beforeCall(kind, n, func() { h.twin.put("k", "new", client.Attributes{}) })
		a := h.post("/v1/batch?atomic=true", `{"op":"delete","key":"k","version":5}`)
		require.Equal(t, http.StatusPreconditionFailed, a.StatusCode, kind)
		require.Equal(t, "new", string(h.do(http.MethodGet, "/v1/kv/k", nil).body))
	}
}

func TestRaceBatchLineWaitsForAnEarlierOne(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	const put, remove = `{"key":"k1","value":1}`, `{"op":"delete","key":"k1"}`
	const removePrefix = `{"op":"delete_prefix","prefix":"k"}`
	for _, c := range []struct {
		held, first, second string
		keys                int
	}{{"put", put, remove, 0}, {"put", put, removePrefix, 0}, {"delete", removePrefix, put, 1}} {
		bubble.Run(t, func(t *testing.T) {
			store, config := newTwin(), defaultSettings()
			config.ID, config.Listener, config.Client, config.Logger = "g1", listener, store, slog.New(slog.DiscardHandler)
			server, err := config.build()
			require.NoError(t, err)
			store.put("k1", "old", client.Attributes{})
			store.beforeCall(c.held, 1, synctest.Wait)
			w, lines := httptest.NewRecorder(), strings.NewReader(c.first+"\n"+c.second+"\n")
			server.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, "http://127.0.0.1/v1/batch",
				lines))
			require.Equal(t, http.StatusOK, w.Code, "%s", w.Body)
			require.Len(t, store.keys(&client.Range{}), c.keys, "%+v: %s", c, w.Body)
		})
	}
}

func TestRaceTokenLosesItsRightDuringALongPoll(t *testing.T) {
	h, tokens := start(t), newHolders(t)
	tokens.use(h.server)
	h.twin.beforeCall("get", 1, func() {
		tokens.list = proto.CloneOf(tokens.list)
		tokens.list.Version++
		for _, token := range tokens.list.GetTokens() {
			token.Read, token.Write = nil, nil
		}
		tokens.use(h.server)
		h.twin.put("shop/k", "v", client.Attributes{})
	})
	require.Equal(t, http.StatusForbidden, h.status(http.MethodGet, "/v1/kv/shop/k?wait=1m", tokens.secrets["narrow"]))
}
