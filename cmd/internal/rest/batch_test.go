package rest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/tree"
)

// TestExportThroughAnOldProxy: the end of the connection may be the end of the stream, or a cut. Export asks for the rest.
func TestExportThroughAnOldProxy(t *testing.T) {
	parts := map[string]string{
		"":                      "{\"key\":\"a\"}\n{\"key\":\"b\"}\n",
		Base64([]byte("b\x00")): "{\"key\":\"c\"}\n",
		Base64([]byte("c\x00")): "{\"complete\":true,\"keys\":0}\n",
	}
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
	parts := map[string]string{
		"":                      a,
		Base64([]byte("a\x00")): b + "{\"complete\":true,\"keys\":1}\n",
		Base64([]byte("b\x00")): "{\"key\":\"written after the end\"}\n",
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, parts[r.URL.Query().Get("start_base64")])
	}))
	t.Cleanup(s.Close)
	got := ""
	take := func(line []byte) error { got += string(line); return nil }
	require.NoError(t, clientOf(t, s.URL).Export(t.Context(), nil, take, func() bool { return false }))
	require.Equal(t, a+b, got)
}

// exportFrom exports from a server whose nth answer is that of answer. It allows so many retries.
func exportFrom(t *testing.T, retries int, answer func(w http.ResponseWriter, n int)) (lines string, err error) {
	t.Helper()
	var answers atomic.Int64
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		answer(w, int(answers.Add(1)))
	}))
	defer s.Close()
	take := func(line []byte) error { lines += string(line); return nil }
	err = clientOf(t, s.URL).Export(t.Context(), nil, take, func() bool { retries--; return retries >= 0 })
	return lines, err
}

// A gateway that waits for a value has sent only empty lines when a proxy cuts its answer.
func TestAnswerWithoutKeysDoesNotEndAnExport(t *testing.T) {
	const key = "{\"key\":\"a\"}\n"
	for _, cut := range []string{"", "\n\n"} {
		cutOnce := func(w http.ResponseWriter, n int) {
			if n == 1 {
				fmt.Fprint(w, cut)
			} else {
				fmt.Fprint(w, key+"{\"complete\":true,\"keys\":1}\n")
			}
		}
		lines, err := exportFrom(t, 1, cutOnce)
		require.NoError(t, err)
		require.Equal(t, key, lines)

		_, err = exportFrom(t, 0, cutOnce)
		require.ErrorContains(t, err, "check any proxy")
	}
}

func TestExportKeepsItsSummaryAfterAnotherRefusal(t *testing.T) {
	_, err := exportFrom(t, 0, func(w http.ResponseWriter, n int) {
		if n > 1 {
			return
		}
		http.Error(w, "the collection cannot be read", http.StatusBadRequest)
	})
	require.ErrorContains(t, err, "the collection cannot be read")
}

func TestExportNamesACollectionThatItCannotPass(t *testing.T) {
	const failure = `{"error":"no answer","code":"deadline","retryable":true}` + "\n"
	part := func(key int) string { return fmt.Sprintf(`{"key":"k%d","content_type":%q}`+"\n", key, tree.PartType) }
	for ending, reason := range map[string]string{failure: "no answer", "": "check any proxy"} {
		lines, err := exportFrom(t, 100, func(w http.ResponseWriter, n int) {
			fmt.Fprint(w, part(min(n/5, 3))+ending) // The first collections need five attempts each.
		})
		require.ErrorContains(t, err, `the collection "k3"`)
		require.ErrorContains(t, err, reason)
		require.Equal(t, 1+maxCollectionRestarts, strings.Count(lines, part(3)))
	}
}

func TestABatchIsStoredOnlyIfItsTotalFits(t *testing.T) {
	for answer, fits := range map[string]bool{
		`{"lines":2,"failed":0}`: true, `{"line":2,"error":"e"}{"lines":2,"failed":1}`: true,
		`{"lines":1,"failed":0}`: false, `{"lines":2,"failed":1}`: false, `{"status":"ok"}`: false,
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, answer)
		}))
		_, err := clientOf(t, s.URL).SendBatch(t.Context(), []byte("{}\n{}\n"))
		s.Close()
		require.Equal(t, fits, err == nil, "%s: %v", answer, err)
	}
}
