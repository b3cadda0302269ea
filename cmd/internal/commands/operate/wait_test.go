package operate

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/cli/clitest"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/internal/testkit/virtual"
)

// gatewayBusyForAMinute serves an operation that ends after a minute.
func gatewayBusyForAMinute(t *testing.T) string {
	end := time.Now().Add(time.Minute)
	return clitest.Serve(t, func(w http.ResponseWriter, _ *http.Request) {
		body := `{"id":812,"kind":"drain","node":"n3","state":"done","ended":"2026-03-01T12:00:00Z"}`
		if time.Now().Before(end) {
			body = `{"id":812,"kind":"drain","node":"n3","state":"paused"}`
		}
		w.Header().Set("Content-Type", "application/json")
		_, err := io.WriteString(w, body)
		assert.NoError(t, err)
	})
}

func TestTimeoutLimitsTheWholeWait(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		addr := gatewayBusyForAMinute(t)
		for _, line := range []string{"remove n3 --yes --wait", "drain n3 --wait", "operation wait 812"} {
			began := time.Now()
			code, _, errs := kring(strings.Fields(line + " --timeout 3s --addr " + addr)...)
			require.Equal(t, exit.Failed, code, line)
			require.Contains(t, errs, "--timeout has passed; operation 812 continues", line)
			require.Equal(t, 3*time.Second, time.Since(began), line)
		}
		code, _, errs := kring("check", "--wait", "--timeout", "300ms", "--addr", addr)
		require.Equal(t, exit.Failed, code)
		require.Contains(t, errs, "--timeout has passed; the check continues")

		code, _, errs = kring("drain", "n3", "--wait", "--addr", addr)
		require.Equal(t, exit.OK, code, "the default of --timeout limits only a request: %s", errs)
	})
}

func TestWaitEndsWhenTheTokenIsRefused(t *testing.T) {
	addr := clitest.Serve(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusUnauthorized)
		_, err := io.WriteString(w, `{"code":"unauthenticated","detail":"the token is revoked"}`)
		assert.NoError(t, err)
	})
	code, _, errs := kring("operation", "wait", "812", "--timeout", "1m", "--addr", addr)
	require.Equal(t, exit.Failed, code)
	require.Contains(t, errs, "the token is revoked")
	require.NotContains(t, errs, "continues")
}
