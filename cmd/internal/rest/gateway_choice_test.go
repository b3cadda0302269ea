package rest

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
)

func serve(t *testing.T, h http.HandlerFunc) string {
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return s.URL
}

func answering(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Kring-Node", "n1")
		w.WriteHeader(status)
		fmt.Fprintln(w, body)
	}
}

func hanging(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

var (
	unavailable    = answering(503, `{"code":"unavailable","retryable":true,"outcome":"none"}`)
	outcomeUnknown = answering(504, `{"code":"outcome_unknown","outcome":"unknown"}`)
)

func TestAChangeAvoidsAGatewayThatCannotServe(t *testing.T) {
	good := serve(t, answering(200, "{}"))
	for name, first := range map[string]http.HandlerFunc{
		"hangs":   hanging,
		"refuses": ready(unavailable),
		"is cut off": func(w http.ResponseWriter, r *http.Request) {
			map[bool]http.HandlerFunc{true: unavailable, false: outcomeUnknown}[r.URL.Path == "/readyz"](w, r)
		},
	} {
		_, err := clientOf(t, serve(t, first), good).Delete(t.Context(), []byte("k"), nil)
		require.NoError(t, err, "the first gateway %s", name)
	}
	_, err := clientOf(t, serve(t, unavailable), closedAddress(t)).Delete(t.Context(), []byte("k"), nil)
	require.ErrorContains(t, err, "503 unavailable", "a refusal says more than a closed port")
}

func TestARestoreAvoidsAGatewayThatIsCutOff(t *testing.T) {
	cutOff := serve(t, unavailable)
	restoring := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("exclude") != "restore" {
			unavailable(w, r)
		}
	})
	require.Equal(t, restoring, clientOf(t, cutOff, restoring).gatewayOrder(t.Context())[0].String())
}

func TestAnUnknownOutcomeIsNotRepeated(t *testing.T) {
	unknown, refuses, good := serve(t, ready(outcomeUnknown)), serve(t, unavailable), serve(t, ready(answering(200, "{}")))
	_, err := clientOf(t, unknown, refuses, good).Delete(t.Context(), []byte("k"), nil)
	require.ErrorContains(t, err, "outcome_unknown")
	repeatable := &Mutation{IdempotencyKey: "1"}
	_, err = clientOf(t, unknown, good).Delete(t.Context(), []byte("k"), repeatable)
	require.NoError(t, err)
	_, err = clientOf(t, unknown, refuses).Delete(t.Context(), []byte("k"), repeatable)
	require.ErrorContains(t, err, "outcome_unknown", "a later refusal does not undo the first attempt")
}

func TestAReadLeavesAGatewayThatIsReadyAndHangs(t *testing.T) {
	first := serve(t, ready(hanging))
	a, err := clientOf(t, first, serve(t, answering(200, "value"))).Get(t.Context(), []byte("k"))
	require.NoError(t, err)
	require.NoError(t, a.Body.Close())
	require.Equal(t, "n1", a.Node)
}

func TestClusterComesFromAGatewayWithCoordinators(t *testing.T) {
	c := clientOf(t, serve(t, answering(200, `{}`)), serve(t, answering(200, `{"coordinators_reachable":true}`)))
	cluster, err := c.Cluster(t.Context())
	require.NoError(t, err)
	require.True(t, cluster.CoordinatorsReachable)
}

// TestAWatchMovesAfterAnError: the first gateway still says that it is ready.
func TestAWatchMovesAfterAnError(t *testing.T) {
	first := serve(t, answering(200, `{"event":"synced","position":"P"}`+"\n"+`{"event":"error","error":"stalled","retryable":true}`))
	second := serve(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"event":"position","position":"P"}`+"\n"+`{"event":"put","key":"after %s","version":1}`+"\n", r.FormValue("since"))
	})
	var notes []string
	err := clientOf(t, first, second).WatchWithInterruptions(t.Context(), url.Values{}, func(c *api.Change) error {
		if c.Key != nil {
			return errors.New(c.Key.Key)
		}
		return nil
	}, func(cause error) { notes = append(notes, fmt.Sprint(cause)) })
	require.EqualError(t, err, "after P")
	require.Equal(t, []string{"stalled", "<nil>"}, notes)
}
