package operate

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/gateway/api"
)

func endedDrain(id uint64, state string, clients *api.ClientImpact) api.Operation {
	started := time.Unix(1e9, 0)
	return api.Operation{
		ID: id, OperationRequest: api.OperationRequest{Kind: "drain", Node: "n3"}, State: state,
		Started: started, Ended: new(started.Add(time.Minute)), Clients: clients,
	}
}

// serveInTurn answers with each operation once, and then repeats the last one.
func serveInTurn(t *testing.T, answers ...api.Operation) (address string) {
	t.Helper()
	var requests atomic.Int64
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		assert.NoError(t, json.NewEncoder(w).Encode(answers[min(int(requests.Add(1)), len(answers))-1]))
	}))
	t.Cleanup(s.Close)
	return s.URL
}

var (
	calmPeriod = &api.ClientPeriod{RequestsPerSecond: 5120, P99Micros: 4100, MeasuredMillis: 10_000}
	badPeriod  = &api.ClientPeriod{
		RequestsPerSecond: 900, P99Micros: 2_000_000, Failed: 3200, MeasuredMillis: 50_000, Partial: true,
	}
)

func TestSummaryWaitsForTheTimeAfterAnOperation(t *testing.T) {
	whole := &api.ClientImpact{During: badPeriod, After: calmPeriod}
	const lines = `  clients before: not known
  clients during: 900 requests/s, p99 2s, 3200 or more failed (measured in part)
  clients after:  5120 requests/s, p99 4.1ms, 0 failed
`
	addr := serveInTurn(t, endedDrain(7, "done", &api.ClientImpact{During: badPeriod}), endedDrain(7, "done", whole))
	code, out, errs := kring("operation", "wait", "7", "--addr", addr)
	require.Equal(t, exit.OK, code, errs)
	require.Equal(t, "drain n3: done after 1m\n"+lines, out)

	code, _, errs = kring("operation", "wait", "7", "--addr", serveInTurn(t, endedDrain(7, "canceled", whole)))
	require.Equal(t, exit.Failed, code)
	require.Contains(t, errs, lines)

	_, _, errs = kring("operation", "wait", "7", "--addr", serveInTurn(t, endedDrain(7, "done", nil)))
	require.Contains(t, errs, "clients: not known")
}

func TestListShowsWhatClientsSaw(t *testing.T) {
	open := endedDrain(4, "running", &api.ClientImpact{Before: calmPeriod, During: badPeriod})
	open.Ended = nil
	var out strings.Builder
	require.NoError(t, printImpacts(&out, []api.Operation{
		open,
		endedDrain(3, "done", &api.ClientImpact{Before: calmPeriod, During: calmPeriod}),
		endedDrain(2, "done", &api.ClientImpact{During: &api.ClientPeriod{MeasuredMillis: 1000}}),
		endedDrain(1, "done", nil),
	}))
	require.Equal(t, `
Clients before / during / after:
ID  OPERATION  REQUESTS/S       P99                FAILED
4   drain n3   5120 / 900       4.1ms / 2s         0 / 3200 or more
3   drain n3   5120 / 5120 / ?  4.1ms / 4.1ms / ?  0 / 0 / ?
1   drain n3   ? / ? / ?        ? / ? / ?          ? / ? / ?
`, out.String())
}

func TestRebalanceNamesTheNodesThatItWaitsFor(t *testing.T) {
	var out strings.Builder
	require.NoError(t, printRebalance(&out, &api.Rebalance{MovesLeft: 9, GuardShare: 0.06, WaitsFor: []string{"n2"}}))
	require.Contains(t, out.String(), "9 copies, about 0 B; waits for n2\n")
}
