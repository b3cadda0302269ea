package web

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/client"
)

func TestDeletePrefix(t *testing.T) {
	h, keys := filled(t)
	for _, query := range []string{"", "?prefix=", "?prefix_base64=", "?prefix=a&limit=1", "?prefix=b&prefix_base64=YQ"} {
		require.Equal(t, 400, h.do(http.MethodDelete, "/v1/kv"+query, nil).StatusCode, query)
	}
	for _, header := range []string{`If-Match: "1"`, "If-None-Match: *", "Idempotency-Key: u"} {
		require.Equal(t, 400, h.do(http.MethodDelete, "/v1/kv?prefix=a", nil, header).StatusCode, header)
	}
	require.JSONEq(t, `{"deleted":10,"complete":true}`, string(h.do(http.MethodDelete, "/v1/kv?prefix=a/0", nil).body))
	require.JSONEq(t, `{"deleted":0,"complete":true}`, string(h.do(http.MethodDelete, "/v1/kv?prefix=a/0", nil).body))
	lines := strings.Fields(string(h.do(http.MethodDelete, "/v1/kv?prefix=a/1", nil, "Accept: "+ndjson).body))
	require.JSONEq(t, `{"deleted":1}`, lines[0])
	require.JSONEq(t, `{"deleted":10,"complete":true}`, lines[len(lines)-1])
	require.Equal(t, keys[20:], h.twin.keys(&client.Range{}))
}

func TestRevokedTokenEndsDeletion(t *testing.T) {
	h, keys := filled(t)
	tokens := newHolders(t)
	tokens.use(h.server)
	require.Equal(t, "forbidden", h.batch("", `{"op":"delete_prefix","prefix":"sho"}`, "Authorization: Bearer "+tokens.secrets["narrow"])[0].Code)
	h.twin.before = func(_ context.Context, _ string, key []byte) error {
		if string(key) == keys[2] {
			h.server.core.UpdateAccessList(&kringv1.HeartbeatResponse{Access: &kringv1.AccessList{Version: 8}})
		}
		return nil
	}
	r, err := http.NewRequestWithContext(t.Context(), http.MethodDelete, "http://"+h.address+"/v1/kv?prefix=a/", nil)
	require.NoError(t, err)
	r.Header = http.Header{"Accept": {ndjson}, "Authorization": {"Bearer " + tokens.secrets["admin"]}}
	a, err := http.DefaultClient.Do(r)
	require.NoError(t, err)
	defer a.Body.Close()
	body, err := io.ReadAll(a.Body)
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	require.Contains(t, string(body), `{"deleted":3,"error":`)
	require.Equal(t, keys[3:], h.twin.keys(&client.Range{}))
}

func TestDeletePrefixInBatch(t *testing.T) {
	h, _ := filled(t)
	const line = `{"op":"delete_prefix","prefix":"a/"}`
	for _, bad := range []string{
		`{"op":"delete_prefix"}`, `{"op":"delete_prefix","key":"a/"}`, `{"op":"delete","prefix":"a/"}`,
		`{"op":"delete_prefix","prefix":"a/","if_exists":true}`, `{"op":"delete_prefix","prefix":"a/","ttl":1}`,
	} {
		require.Equal(t, "bad_request", h.batch("", bad)[0].Code, bad)
	}
	require.Equal(t, "bad_request", h.batch("", line, "Idempotency-Key: u")[0].Code)
	answers := h.batch("", `{"key":"a/before","value":""}`+"\n"+line+"\n"+`{"key":"a/after","value":""}`)
	require.EqualValues(t, 26, *answers[1].Deleted)
	require.Equal(t, []string{"a/after", "b\xff"}, h.twin.keys(&client.Range{}))
}
