package target

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDirectory(t *testing.T) {
	ctx := t.Context()
	d, err := Open(filepath.Join(t.TempDir(), "a", "b"), Options{Timeout: time.Minute})
	require.NoError(t, err)
	require.NoError(t, d.Put(ctx, "f", []byte("old")))
	require.NoError(t, d.Put(ctx, "f", []byte("012345")))
	for offset, want := range map[int64]string{1: "123", 4: "45", 9: ""} {
		b, err := d.Get(ctx, "f", offset, 3)
		require.NoError(t, err)
		require.Equal(t, want, string(b))
	}
	sizes, err := d.List(ctx)
	require.NoError(t, err)
	require.Equal(t, map[string]int64{"f": 6}, sizes)
	require.NoError(t, d.Delete(ctx, "f"))
	require.NoError(t, d.Delete(ctx, "f"))
	_, err = d.Get(ctx, "f", 0, 1)
	require.ErrorIs(t, err, fs.ErrNotExist)
}

// served opens a bucket on loopback. It uses none of the machine's credentials.
func served(t *testing.T, key string, timeout time.Duration, handler http.HandlerFunc) (Target, error) {
	none := filepath.Join(t.TempDir(), "none")
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": key, "AWS_ACCESS_KEY": "", "AWS_SECRET_KEY": "", "AWS_SESSION_TOKEN": "",
		"AWS_REGION": "test", "AWS_SHARED_CREDENTIALS_FILE": none, "AWS_CONFIG_FILE": none, "HOME": none,
	} {
		t.Setenv(name, value)
	}
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return Open("s3://bucket/prefix/", Options{Timeout: timeout, Endpoint: server.URL})
}

func TestS3WithoutCredentials(t *testing.T) {
	_, err := served(t, "", time.Minute, func(http.ResponseWriter, *http.Request) { t.Error("a request without credentials") })
	require.ErrorContains(t, err, "set AWS_ACCESS_KEY_ID")
}

func TestS3Errors(t *testing.T) {
	for _, c := range []struct {
		status     int
		code, text string // no text: the retry succeeds
	}{
		{403, "SignatureDoesNotMatch", "refuses the credentials"}, {404, "NoSuchBucket", "create it first"},
		{507, "XMinioStorageFull", "the target is full"}, {403, "QuotaExceeded", "the target is full"}, {503, "SlowDown", ""},
	} {
		var failed atomic.Bool
		b, err := served(t, "key", time.Minute, func(w http.ResponseWriter, _ *http.Request) {
			if !failed.Swap(true) {
				w.WriteHeader(c.status)
				fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", c.code)
			}
		})
		require.NoError(t, err)
		if err := b.Put(t.Context(), "f", []byte("x")); c.text == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, c.text)
		}
	}
}

func TestS3ThatHangs(t *testing.T) {
	b, err := served(t, "key", 20*time.Millisecond, func(_ http.ResponseWriter, r *http.Request) {
		if _, err := io.Copy(io.Discard, r.Body); err == nil {
			<-r.Context().Done()
		}
	})
	require.NoError(t, err)
	_, err = b.List(t.Context())
	require.ErrorContains(t, err, "cannot list s3://bucket/prefix within 20ms")
}

// denied is a directory in which another user has written a backup.
type denied struct{ directory }

func (denied) Get(context.Context, string, int64, int64) ([]byte, error) {
	return nil, fs.ErrPermission
}

func TestFileOfAnotherUser(t *testing.T) {
	_, err := patient{denied{"dir"}, time.Minute}.Get(t.Context(), "f", 0, 1)
	require.ErrorIs(t, err, fs.ErrPermission)
	require.ErrorContains(t, err, "chown")
}

// TestFileThatVanishes: the rename fails as it does after another backup has pruned the partial file.
func TestFileThatVanishes(t *testing.T) {
	require.ErrorContains(t, directory(t.TempDir()).Put(t.Context(), "missing/f", nil), "another kring backup")
}
