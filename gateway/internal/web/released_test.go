package web

import (
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/go-chi/chi/v5"
	"github.com/stretchr/testify/require"
)

// releasedRoutes has the routes of the first release (firstRelease in cmd/e2e). To write it, check out that commit, add
// this file, and run
//
//	KRING_WRITE_RELEASED=1 go test ./gateway/internal/web -run TestReleasedRoutes
const releasedRoutes = "testdata/released-routes.txt"

// TestReleasedRoutes checks that all routes of the first release still exist, so that clients from then still work.
func TestReleasedRoutes(t *testing.T) {
	h := start(t)
	var now []string
	require.NoError(t, chi.Walk(h.server.mux, func(method, route string, _ http.Handler, _ ...func(http.Handler) http.Handler) error {
		now = append(now, method+" "+route)
		return nil
	}))
	slices.Sort(now)
	if os.Getenv("KRING_WRITE_RELEASED") != "" {
		require.NoError(t, os.WriteFile(releasedRoutes, []byte(strings.Join(now, "\n")+"\n"), 0o600))
	}
	released, err := os.ReadFile(releasedRoutes)
	require.NoError(t, err)
	for line := range strings.Lines(string(released)) {
		require.Contains(t, now, strings.TrimSuffix(line, "\n"), "the first release has it")
	}
}
