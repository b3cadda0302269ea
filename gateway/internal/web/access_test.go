package web

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-chi/chi/v5"
	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/access"
)

// accessTable says for every route what becomes of a request without a token, and with several kinds of tokens.
const accessTable = "testdata/access.txt"

var updateAccess = flag.Bool("update-access", false, "replace "+accessTable)

// holders are tokens by what they are, in the order of the table's columns. The narrow one may write keys that begin with
// shop/.
type holders struct {
	names   []string
	secrets map[string]string
	list    *kringv1.AccessList
}

func newHolders(t *testing.T) *holders {
	t.Helper()
	h := &holders{names: []string{"none", "wrong", "revoked", "expired", "narrow", "admin"}, secrets: map[string]string{"none": ""}}
	h.list = &kringv1.AccessList{Version: 7}
	for _, name := range h.names[1:] {
		secret, hash, err := access.NewSecret()
		require.NoError(t, err)
		h.secrets[name] = secret
		token := &kringv1.Token{Name: name, Hash: hash}
		switch name {
		case "wrong":
			h.secrets[name] = "kring_nonsense"
			continue
		case "revoked":
			continue // no longer listed
		case "narrow":
			token.Write = [][]byte{[]byte("shop/")}
		case "expired":
			token.Admin, token.ExpiresUnixMillis = true, time.Now().Add(-time.Hour).UnixMilli()
		case "admin":
			token.Admin = true
		}
		h.list.Tokens = append(h.list.Tokens, token)
	}
	return h
}

func (h *holders) use(srv *Server) {
	srv.core.UpdateAccessList(&kringv1.HeartbeatResponse{Access: h.list})
}

// status returns the status of an answer, whose body may never end.
func (h *harness) status(method, target, secret string) int {
	h.t.Helper()
	return h.statusWithBody(method, target, secret, nil)
}

func (h *harness) statusWithBody(method, target, secret string, body []byte) int {
	h.t.Helper()
	ctx, cancel := context.WithCancel(h.t.Context())
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, "http://"+h.address+target, bytes.NewReader(body))
	require.NoError(h.t, err)
	r.Header.Set("Accept", "text/event-stream")
	if secret != "" {
		r.Header.Set("Authorization", "Bearer "+secret)
	}
	a, err := http.DefaultClient.Do(r)
	require.NoError(h.t, err)
	require.NoError(h.t, a.Body.Close())
	return a.StatusCode
}

// TestAccessByRoute requests every route with every kind of token, and compares the answers with the table.
func TestAccessByRoute(t *testing.T) {
	h, tokens := start(t), newHolders(t)
	tokens.use(h.server)
	var requests []string
	require.NoError(t, chi.Walk(h.server.mux, func(method, route string, _ http.Handler, _ ...func(http.Handler) http.Handler) error {
		route = strings.NewReplacer("{id}", "812", "{name}", "shop", "{file}", "app.js").Replace(route)
		keys := []string{""}
		switch {
		case strings.HasPrefix(route, keyBase64PathPrefix):
			keys = []string{"c2hvcC8x", "b3RoZXI"} // shop/1, other
		case strings.HasPrefix(route, keyPathPrefix):
			keys = []string{"shop/1", "other"}
		case route == "/v1/watch":
			keys = []string{"?prefix=shop/", "?key=shop/1", "?key=shop", ""}
		case route == "/v1/elements":
			keys = []string{"?key=shop/1", "?key_base64=b3RoZXI"}
		case route == "/v1/usage":
			keys = []string{"?prefix=shop/", "?prefix=other", ""}
		case route == "/v1/kv":
			keys = []string{"?prefix=shop/", "?prefix=sho", ""}
		}
		for _, key := range keys {
			requests = append(requests, method+" "+strings.TrimSuffix(route, "*")+key)
		}
		return nil
	}))
	slices.Sort(requests)
	var table strings.Builder
	fmt.Fprintf(&table, "%-40s", "")
	for _, name := range tokens.names {
		fmt.Fprintf(&table, " %-7s", name)
	}
	for _, request := range requests {
		method, target, _ := strings.Cut(request, " ")
		fmt.Fprintf(&table, "\n%-40s", request)
		for _, name := range tokens.names {
			result := "yes"
			if status := h.status(method, target, tokens.secrets[name]); status == 401 || status == 403 {
				result = fmt.Sprint(status)
			}
			fmt.Fprintf(&table, " %-7s", result)
		}
	}
	got := regexp.MustCompile(` +\n`).ReplaceAllString(table.String()+"\n", "\n")
	if *updateAccess {
		require.NoError(t, os.WriteFile(accessTable, []byte(got), 0o600))
	}
	expected, err := os.ReadFile(accessTable)
	require.NoError(t, err)
	require.Equal(t, string(expected), got, "run go test ./gateway/internal/web -run TestAccessByRoute -update-access, and read the difference")
}

func TestRefusalsAreProblems(t *testing.T) {
	h, tokens := start(t), newHolders(t)
	tokens.use(h.server)
	a := h.do(http.MethodGet, "/v1/kv/shop/1", nil)
	require.Equal(t, 401, a.StatusCode)
	require.Equal(t, "Bearer", a.Header.Get("WWW-Authenticate"))
	require.Equal(t, "unauthenticated", a.problem(t).Code)
	a = h.do(http.MethodGet, "/metrics", nil, "Authorization: Bearer "+tokens.secrets["admin"])
	require.Contains(t, string(a.body), "kring_gateway_anonymous_requests_total 1\n")

	narrow := "Authorization: Bearer " + tokens.secrets["narrow"]
	a = h.do(http.MethodGet, "/v1/kv/other", nil, narrow)
	require.Equal(t, 403, a.StatusCode)
	require.Equal(t, "forbidden", a.problem(t).Code)

	answers := h.batch("", `{"op":"put","key":"shop/1","value":"a"}`+"\n"+`{"op":"put","key":"other","value":"a"}`, narrow)
	require.Len(t, answers, 2)
	require.Empty(t, answers[0].Code)
	require.Equal(t, "forbidden", answers[1].Code)

	a = h.post("/v1/batch?atomic=true", `{"op":"put","key":"shop/{1}a","value":"a"}`+"\n"+`{"op":"put","key":"{1}b","value":"a"}`, narrow)
	require.Equal(t, 403, a.StatusCode, "one forbidden key refuses the whole transaction")
	require.Equal(t, 404, h.do(http.MethodGet, "/v1/kv/shop/%7B1%7Da", nil, narrow).StatusCode)
}

func TestAuditNamesTheForwardedClient(t *testing.T) {
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, log.Close()) })
	h, tokens := start(t, func(s *settings) {
		s.TrustedProxies, s.Logger = []string{"127.0.0.1"}, slog.New(slog.NewTextHandler(log, nil))
	}), newHolders(t)
	tokens.use(h.server)
	h.do(http.MethodGet, "/v1/kv/a", nil, "Authorization: Bearer "+tokens.secrets["wrong"], "X-Forwarded-For: 192.0.2.1")
	h.do(http.MethodPut, "/v1/cluster/default-ttls", nil, "Authorization: Bearer "+tokens.secrets["admin"], "X-Forwarded-For: [2001:db8::2]")
	text, err := os.ReadFile(log.Name())
	require.NoError(t, err)
	require.Equal(t, []string{"from=192.0.2.1", "from=2001:db8::2"}, regexp.MustCompile(`from=\S+`).FindAllString(string(text), -1))
}

// TestRevokedTokenEndsStreams checks that the rights are checked again while a long answer is sent.
func TestRevokedTokenEndsStreams(t *testing.T) {
	h, tokens := start(t), newHolders(t)
	tokens.use(h.server)
	stream := h.watchCluster("Authorization: Bearer " + tokens.secrets["admin"])
	h.server.core.UpdateAccessList(&kringv1.HeartbeatResponse{Access: &kringv1.AccessList{Version: 8}})
	_, err := io.Copy(io.Discard, stream)
	require.NoError(t, err, "the stream ends")
}

func TestRateLimit(t *testing.T) {
	h, tokens := start(t), newHolders(t)
	for _, token := range tokens.list.GetTokens() {
		token.RequestsPerSecond = 1
	}
	tokens.use(h.server)
	narrow := "Authorization: Bearer " + tokens.secrets["narrow"]
	require.Equal(t, 404, h.do(http.MethodGet, "/v1/kv/shop/1", nil, narrow).StatusCode)
	for { // the limit allows one more after each second
		a := h.do(http.MethodGet, "/v1/kv/shop/1", nil, narrow)
		if a.StatusCode == http.StatusNotFound {
			continue
		}
		require.Equal(t, 429, a.StatusCode)
		require.Equal(t, "1", a.Header.Get("Retry-After"))
		require.Equal(t, "rate_limited", a.problem(t).Code)
		break
	}
}
