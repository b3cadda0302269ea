package web

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func basic(password string) string {
	return "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte("anyone:"+password))
}

func TestATokenAsPassword(t *testing.T) {
	h, tokens := start(t, func(c *settings) { c.AllowedOrigins = []string{"https://app.example"} }), newHolders(t)
	tokens.use(h.server)
	narrow := basic(tokens.secrets["narrow"])
	require.Equal(t, 201, h.do("PUT", "/v1/kv/shop/1", []byte("v"), narrow).StatusCode)
	require.Equal(t, 403, h.do("GET", "/v1/kv/other", nil, narrow).StatusCode)
	for _, password := range []string{"", "secret", tokens.secrets["wrong"], tokens.secrets["revoked"]} {
		require.Equal(t, 401, h.do("GET", "/v1/kv/shop/1", nil, basic(password)).StatusCode, password)
	}
	for page, status := range map[string]int{
		"Sec-Fetch-Site: same-origin": 200, "Sec-Fetch-Site: cross-site": 401, "Sec-Fetch-Site: same-site": 401,
		"Origin: https://app.example": 401, "Referer: http://other.example/page": 401,
	} {
		require.Equal(t, status, h.do("GET", "/v1/kv/shop/1", nil, narrow, page).StatusCode, page)
	}
	require.Len(t, h.do("GET", "/v1/kv/a", nil).Header.Values("WWW-Authenticate"), 2)
	require.Equal(t, []string{"Bearer"}, h.do("GET", "/v1/kv/a", nil, "User-Agent: Mozilla/5.0").Header.Values("WWW-Authenticate"),
		"a browser must not learn a password")

	tokens.list = &kringv1.AccessList{Version: 8, Tokens: []*kringv1.Token{{Name: "anonymous", Admin: true}}}
	tokens.use(h.server)
	require.Equal(t, 200, h.do("GET", "/v1/kv/shop/1", nil, basic("that of a proxy")).StatusCode)
}

func TestAllowedOrigins(t *testing.T) {
	const app, asks = "Origin: https://app.example", "Access-Control-Request-Method: PUT"
	h, tokens := start(t, func(c *settings) { c.AllowedOrigins = []string{"HTTPS://App.example:443/"} }), newHolders(t)
	tokens.use(h.server)
	a := h.do("OPTIONS", "/v1/kv/a", nil, app, asks, "Access-Control-Request-Headers: authorization,kring-meta-a")
	require.Equal(t, 204, a.StatusCode, "a preflight has no token")
	require.Equal(t, "authorization,kring-meta-a", a.Header.Get("Access-Control-Allow-Headers"))
	require.Empty(t, a.Header.Get("Access-Control-Allow-Credentials"))
	admin := "Authorization: Bearer " + tokens.secrets["admin"]
	for token, status := range map[string]int{admin: 201, "Authorization: Bearer none": 401} {
		a = h.do("PUT", "/v1/kv/a", []byte("v"), app, "Sec-Fetch-Site: cross-site", token)
		require.Equal(t, status, a.StatusCode)
		require.Equal(t, "https://app.example", a.Header.Get("Access-Control-Allow-Origin"), "the page can read errors too")
		require.Contains(t, a.Header.Get("Access-Control-Expose-Headers"), "ETag")
	}
	for _, other := range []string{"https://app.example.org", "http://app.example", "null"} {
		require.Equal(t, "cross_origin", h.do("OPTIONS", "/v1/kv/a", nil, "Origin: "+other, asks).problem(t).Code)
		require.Equal(t, "cross_origin", h.do("PUT", "/v1/kv/a", []byte("v"), "Origin: "+other, admin).problem(t).Code)
		a = h.do("GET", "/v1/kv/a", nil, "Origin: "+other, admin)
		require.Empty(t, a.Header.Get("Access-Control-Allow-Origin"))
		require.Equal(t, "Origin", a.Header.Get("Vary"))
	}

	require.Equal(t, 403, start(t).do("OPTIONS", "/v1/kv/a", nil, app, asks).StatusCode, "off by default")
	h = start(t, func(c *settings) { c.AllowedOrigins = []string{"*"} })
	require.Equal(t, 204, h.do("OPTIONS", "/v1/watch", nil, app, asks).StatusCode)
	require.Equal(t, 403, h.post("/v1/operations", `{"kind":"drain","node":"n3"}`, app).StatusCode, "the star opens only keys")
	for _, bad := range []string{"", "null", "app.example", "https://app.example/page", "https://*.example", "https://me@app.example"} {
		_, err := ParseOrigin(bad)
		require.Error(t, err, bad)
	}
}

func TestOnlyAllowedPagesEmbedAnswers(t *testing.T) {
	h := start(t, func(c *settings) { c.AllowedOrigins = []string{"https://app.example"} })
	const other, policy = "Sec-Fetch-Site: cross-site", "Cross-Origin-Resource-Policy"
	require.Equal(t, 201, h.do("PUT", "/v1/kv/a", []byte("v")).StatusCode)
	for key, status := range map[string]int{"/v1/kv/a": 200, "/v1/kv/absent": 404} {
		require.Equal(t, "same-origin", h.do("GET", key, nil).Header.Get(policy), "plain HTTP has no Sec-Fetch-Site")
		require.Equal(t, status, h.do("GET", key, nil, other, "Sec-Fetch-Dest: document").StatusCode, "a link")
		for _, element := range []string{"script", "image", "object", "iframe", "empty"} {
			element = "Sec-Fetch-Dest: " + element
			a := h.do("GET", key, nil, other, element, "Referer: https://app.example.org/")
			require.Equal(t, "cross_origin", a.problem(t).Code)
			require.Equal(t, 403, h.do("GET", key, nil, other, element).StatusCode)
			require.Equal(t, status, h.do("GET", key, nil, "Sec-Fetch-Site: same-origin", element).StatusCode)
			for _, page := range []string{"Referer: https://app.example/shop", "Origin: https://app.example"} {
				a = h.do("GET", key, nil, other, element, page)
				require.Equal(t, status, a.StatusCode)
				require.Empty(t, a.Header.Get(policy))
			}
		}
	}
}

func TestRefusalsBehindAProxyNameTheFlag(t *testing.T) {
	h := start(t)
	detail := h.do("PUT", "/v1/kv/a", []byte("v"), "Origin: http://kv.example:81").problem(t).Detail
	require.Regexp(t, `Host header is "`+h.address+`".*proxy_set_header Host.*--allow-host kv\.example\. .*--allow-origin http://kv\.example:81$`, detail)
	require.Contains(t, errUnknownHost("kv.example:81").Error(), "--allow-host kv.example. ")
}

func TestStateLock(t *testing.T) {
	h := start(t)
	const state, ann, bob = "/v1/kv/tf/prod", `{"ID":"1","Who":"ann"}`, `{"ID":"2","Who":"bob"}`
	for i, step := range []struct {
		method, query, body string
		status              int
	}{
		{"LOCK", "", `{}`, 400},
		{"LOCK", "", ann, 200},
		{"LOCK", "", ann, 200},
		{"LOCK", "", bob, 423},
		{"GET", "", "", 404},
		{"POST", "?ID=2", "bob's", 423},
		{"POST", "?ID=1", "ann's", 201},
		{"UNLOCK", "", bob, 423},
		{"UNLOCK", "", "2", 400},
		{"UNLOCK", "", ann, 200},
		{"UNLOCK", "", ann, 200},
		{"LOCK", "", bob, 200},
		{"UNLOCK", "", "", 200},
		{"GET", ".tflock", "", 404},
	} {
		a := h.do(step.method, state+step.query, []byte(step.body))
		require.Equal(t, step.status, a.StatusCode, "step %d: %s", i, a.body)
		if a.StatusCode == http.StatusLocked {
			require.JSONEq(t, ann, string(a.body))
		}
	}
	require.Equal(t, "ann's", string(h.do("GET", state, nil).body))

	tokens := newHolders(t)
	tokens.use(h.server)
	require.Equal(t, 403, h.do("LOCK", state, []byte(ann), basic(tokens.secrets["narrow"])).StatusCode)
	require.Equal(t, 200, h.do("LOCK", "/v1/kv/shop/tf", []byte(ann), basic(tokens.secrets["narrow"])).StatusCode)
}

func TestOneOfManyGetsAStateLock(t *testing.T) {
	h := start(t)
	for round := range 20 {
		var holders atomic.Int64
		var all sync.WaitGroup
		for i := range 8 {
			all.Go(func() {
				if h.do("LOCK", fmt.Sprint("/v1/kv/", round), fmt.Appendf(nil, `{"ID":"%d"}`, i)).StatusCode == http.StatusOK {
					holders.Add(1)
				}
			})
		}
		all.Wait()
		require.EqualValues(t, 1, holders.Load())
	}
}
