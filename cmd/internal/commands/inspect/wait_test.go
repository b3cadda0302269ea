package inspect

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/cli/clitest"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/virtual"
)

// healthyGateway serves a healthy cluster, in which two nodes and one gateway count as up.
func healthyGateway(t *testing.T, readiness int) string {
	return clitest.Serve(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch r.URL.Path {
		case "/readyz":
			w.WriteHeader(readiness)
		case api.MembersPath:
			_, err := io.WriteString(w, `{"coordinators":[{"leader":true}],"gateways":[{},{"silent":true}],"nodes":[
				{"state":"up","label":"up"},{"state":"up","label":"sidelined"},{"state":"up","label":"suspect"},
				{"state":"down","label":"down"},{"state":"draining","label":"drained"}]}`)
			assert.NoError(t, err)
		default:
			_, err := io.WriteString(w, `{"health":"healthy","formed":true,"coordinators_reachable":true}`)
			assert.NoError(t, err)
		}
	})
}

func TestWaitNoticesMissingMembers(t *testing.T) {
	t.Setenv("KRING_NODES", "9")
	virtual.Run(t, func(t *testing.T) {
		ready, unready := healthyGateway(t, http.StatusOK), healthyGateway(t, http.StatusServiceUnavailable)
		const stopped = "http://127.0.0.1:1"
		for flags, missing := range map[string]string{
			"--healthy --addr " + healthyGateway(t, http.StatusOK): "",
			"--healthy --addr " + stopped:                          "the gateway at 127.0.0.1:1 is not ready",
			"--healthy --addr " + unready:                          "is not ready",
			"--addr " + stopped:                                    "",
			"--nodes 2 --gateways 1":                               "",
			"--healthy --nodes 2 --gateways 1":                     "",
			"--nodes 3":                                            "2 of 3 nodes are up",
			"--healthy --nodes 3":                                  "2 of 3 nodes are up",
			"--healthy --gateways 2":                               "1 of 2 gateways are up",
		} {
			code, _, errs := kring(strings.Fields("wait --quiet --timeout 3s --addr " + ready + " " + flags)...)
			if missing == "" {
				require.Equal(t, exit.OK, code, "%s: %s", flags, errs)
				continue
			}
			require.Equal(t, exit.Failed, code, flags)
			require.Contains(t, errs, missing, flags)
		}
	})
}
