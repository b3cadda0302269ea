package operate

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/gateway/api"
)

func TestDryRunOfAnOverload(t *testing.T) {
	const why = "n1 would need 120% of its CPU"
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		assert.NoError(t, json.NewEncoder(w).Encode(api.Preview{
			Plan: api.Plan{Verdict: &api.Verdict{Finishes: true, Warnings: []string{why}}}, Overload: why,
			Utilization: []api.UtilizationChange{{Node: "n1", After: &api.Utilization{CPUPercent: new(uint32(120))}}},
		}))
	}))
	t.Cleanup(gateway.Close)

	code, out, errs := kring("drain", "n3", "--dry-run", "--addr", gateway.URL)
	require.EqualValues(t, 1, code)
	require.Regexp(t, `CPU +THEN +DISK TIME +THEN +SPACE +THEN\nn1 +\? +120% +\? +\? +\? +\?\n`, out)
	require.Contains(t, out, "Warning: "+why+"\nVerdict: the change is refused without --force\n")
	require.Contains(t, errs, "drain n3 is refused: "+why)

	code, out, errs = kring("remove", "n3", "--dry-run", "--force", "--addr", gateway.URL)
	require.Equal(t, exit.OK, code, errs)
	require.Contains(t, out, "Warning: "+why+"\nVerdict: the change can finish\n")
}

func TestForceReachesTheGateway(t *testing.T) {
	f, addr := fakeGateway(t)
	code, _, errs := kring("remove", "n3", "--yes", "--force", "--addr", addr)
	require.Equal(t, exit.OK, code, errs)
	require.Equal(t, []string{"POST /v1/operations?force=true"}, f.asked)
}
