package rest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestExportThroughAnOldProxy: the end of the connection may be the end of the stream, or a cut. Export asks for the rest.
func TestExportThroughAnOldProxy(t *testing.T) {
	parts := map[string]string{"": "{\"key\":\"a\"}\n{\"key\":\"b\"}\n", Base64([]byte("b\x00")): "{\"key\":\"c\"}\n"}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		connection, _, err := http.NewResponseController(w).Hijack()
		if err == nil {
			_, err = fmt.Fprintf(connection, "HTTP/1.0 200 OK\r\n\r\n%s", parts[r.URL.Query().Get("start_base64")])
		}
		if err != nil {
			panic(err)
		}
		if err := connection.Close(); err != nil {
			panic(err)
		}
	}))
	defer s.Close()
	var got strings.Builder
	err := clientOf(t, s.URL).Export(t.Context(), nil, func(line []byte) error {
		_, err := got.Write(line)
		return err
	}, func() bool { return false })
	require.NoError(t, err)
	require.Equal(t, "{\"key\":\"a\"}\n{\"key\":\"b\"}\n{\"key\":\"c\"}\n", got.String())
}

func TestOnlyTheGatewayEndsAnExport(t *testing.T) {
	const a, b = "{\"key\":\"a\"}\n", "{\"key\":\"b\"}\n"
	for _, summary := range []string{"{\"complete\":true,\"keys\":1}\n", ""} {
		parts := map[string]string{"": a, Base64([]byte("a\x00")): b + summary}
		if summary != "" {
			parts[Base64([]byte("b\x00"))] = "{\"key\":\"written after the end\"}\n"
		}
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if summary == "" && r.URL.Query().Has("summary") {
				w.WriteHeader(http.StatusBadRequest)
				return
			}
			fmt.Fprint(w, parts[r.URL.Query().Get("start_base64")])
		}))
		t.Cleanup(s.Close)
		got := ""
		take := func(line []byte) error { got += string(line); return nil }
		require.NoError(t, clientOf(t, s.URL).Export(t.Context(), nil, take, func() bool { return false }))
		require.Equal(t, a+b, got)
	}
}
