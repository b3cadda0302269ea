package e2e

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// stage selects a request of a command. It sees every request, from several goroutines.
type stage func(path string, body []byte) bool

// nth is the nth request with part in its path.
func nth(part string, n int64) stage {
	var seen atomic.Int64
	return func(path string, _ []byte) bool { return strings.Contains(path, part) && seen.Add(1) == n }
}

func atMoment(path string, body []byte) bool {
	var req kringv1.BackupPositionsRequest
	return path == api.BackupPositionsPath && req.UnmarshalVTUnsafe(body) == nil && req.GetExact()
}

func atLastNote(path string, body []byte) bool {
	var req kringv1.NoteBackupRequest
	return path == api.BackupNotesPath && req.UnmarshalVTUnsafe(body) == nil &&
		(req.GetForget() || req.GetBackupUnixMillis() != 0)
}

// following is the request after s.
func following(s stage) stage {
	var passed atomic.Bool
	return func(path string, body []byte) bool { return passed.Load() || s(path, body) && passed.Swap(true) }
}

// disturb runs a command through a proxy to server, whose URL becomes the last argument. At the stage, all requests wait
// until fault has returned.
func (o *operated) disturb(t *testing.T, server string, at stage, fault func(*exec.Cmd), args ...string) (string, error) {
	t.Helper()
	to, err := url.Parse(server)
	require.NoError(t, err)
	forward := httputil.NewSingleHostReverseProxy(to)
	forward.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
	reached, passed, ended := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	reach, pass := sync.OnceFunc(func() { close(reached) }), sync.OnceFunc(func() { close(passed) })
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return // the command was killed
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		if at(r.URL.Path, body) {
			reach()
		}
		select {
		case <-reached:
			<-passed
		default:
		}
		forward.ServeHTTP(w, r)
	}))
	defer proxy.Close()
	defer pass()
	cmd, wait := o.begin(t, append(args, proxy.URL)...)
	go func() { _, err := wait(); ended <- err }()
	select {
	case <-reached:
		fault(cmd)
	case err := <-ended:
		t.Fatalf("the command ended before the stage: %v", err)
	}
	pass()
	return wait()
}
