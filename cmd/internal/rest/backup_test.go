package rest

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
)

func TestBackupsFollowARotatedToken(t *testing.T) {
	t.Setenv(TokenVariable, "")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer new" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		w.Header().Set("Content-Type", api.ProtobufType)
	}))
	defer server.Close()
	c, err := NewWithOptions([]string{server.URL}, Options{Token: "old"})
	require.NoError(t, err)
	defer c.Close()
	file := filepath.Join(t.TempDir(), "token")
	b := c.BackupClientWithTokenFile(time.Minute, 1, file)
	for _, token := range []string{"old", "wrong", "new"} {
		require.NoError(t, os.WriteFile(file, []byte(token), 0o600))
		_, err = b.Positions(t.Context(), false)
		require.Equal(t, token == "new", err == nil, "%s: %v", token, err)
	}
}

// TestCutLeavesAGatewayThatHangs fails at its deadline if an attempt takes half of the timeout.
func TestCutLeavesAGatewayThatHangs(t *testing.T) {
	t.Setenv(TokenVariable, "")
	released := make(chan struct{})
	frozen := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-released }))
	defer frozen.Close()
	defer close(released)
	well := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Content-Type", api.ProtobufType) }))
	defer well.Close()
	c, err := NewWithOptions([]string{frozen.URL, well.URL}, Options{})
	require.NoError(t, err)
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err = c.BackupClient(time.Hour, 1).Cut(ctx)
	require.NoError(t, err)
}

// TestSlowCutIsNotRepeated: the gateway lengthens its holds within one call, so a new call would begin again.
func TestSlowCutIsNotRepeated(t *testing.T) {
	t.Setenv(TokenVariable, "")
	probes := make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			select {
			case probes <- struct{}{}:
			default:
			}
			return
		}
		for range 4 { // longer than a gateway that hangs would get
			select {
			case <-probes:
			case <-t.Context().Done():
			}
		}
		w.Header().Set("Content-Type", api.ProtobufType)
	}))
	t.Cleanup(server.Close)
	c, err := NewWithOptions([]string{server.URL}, Options{})
	require.NoError(t, err)
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	hangs, err := c.callWithLivenessProbe(ctx, time.Minute, func(ctx context.Context, c *Client) error {
		_, err := c.Do(ctx, Request{Method: http.MethodPost, Path: api.BackupPositionsPath})
		return err
	})
	require.NoError(t, err)
	require.False(t, hangs)
}
