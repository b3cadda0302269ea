package target

import (
	"fmt"
	"io/fs"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/target/s3test"
)

// TestS3OddAnswers: Get returns the right bytes, or an error that no caller takes for damage.
func TestS3OddAnswers(t *testing.T) {
	const content = "0123456789"
	send := func(w http.ResponseWriter, status int, contentRange, body string) bool {
		w.Header().Set("Last-Modified", time.Unix(1, 0).UTC().Format(http.TimeFormat))
		if contentRange != "" {
			w.Header().Set("Content-Range", contentRange)
		}
		w.WriteHeader(status)
		fmt.Fprint(w, body)
		return true
	}
	for name, c := range map[string]struct {
		answer func(w http.ResponseWriter, first int) bool
		works  bool
	}{
		"the whole object": {func(w http.ResponseWriter, _ int) bool { return send(w, 200, "", content) }, true},
		"a wider range":    {func(w http.ResponseWriter, _ int) bool { return send(w, 206, "bytes 2-9/*", content[2:]) }, true},
		"one byte at a time": {func(w http.ResponseWriter, i int) bool {
			return send(w, 206, fmt.Sprintf("bytes %d-%[1]d/10", i), content[i:i+1])
		}, true},
		"a later range":        {func(w http.ResponseWriter, _ int) bool { return send(w, 206, "bytes 5-9/10", content[5:]) }, false},
		"a range without name": {func(w http.ResponseWriter, _ int) bool { return send(w, 200, "", content[4:7]) }, false},
		"a page of a proxy":    {func(w http.ResponseWriter, _ int) bool { return send(w, 200, "", "<html>Sign in</html>") }, false},
		"nothing":              {func(w http.ResponseWriter, _ int) bool { return send(w, 200, "", "") }, false},
		"no such key":          {func(w http.ResponseWriter, _ int) bool { return s3test.Refuse(w, 404, "NoSuchKey") }, false},
		"no such range":        {func(w http.ResponseWriter, _ int) bool { return s3test.Refuse(w, 416, "InvalidRange") }, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := serve(t)
			b := s.open(t, "", Options{}).(retryingTarget).Target
			s.Store("f", []byte(content))
			_, err := b.List(t.Context())
			require.NoError(t, err)
			s.SetHook(func(w http.ResponseWriter, r *http.Request, key string) bool {
				var first int
				_, err := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-", &first)
				return err == nil && key == "f" && c.answer(w, first)
			})
			got, err := b.Get(t.Context(), "f", 4, 3)
			if c.works {
				require.NoError(t, err)
				require.Equal(t, "456", string(got))
				return
			}
			require.ErrorContains(t, err, "any proxy")
			require.ErrorAs(t, err, new(transientError))
			require.NotErrorIs(t, err, fs.ErrNotExist)
		})
	}
}

func TestS3FileChangesAfterTheListing(t *testing.T) {
	s := serve(t)
	b := s.open(t, "", Options{})
	s.Store("f", []byte("old"))
	_, err := b.List(t.Context())
	require.NoError(t, err)
	s.Store("f", []byte("longer"))
	got, err := b.Get(t.Context(), "f", 0, 100)
	require.NoError(t, err)
	require.Equal(t, "longer", string(got))
	require.NoError(t, b.Delete(t.Context(), "f"))
	_, err = b.Get(t.Context(), "f", 0, 100)
	require.ErrorIs(t, err, fs.ErrNotExist)
}
