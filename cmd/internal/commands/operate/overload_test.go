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

// Gateways of 0.13.0 reject the option, so a script with --force must not send it to a cluster that refuses nothing.
func TestForceIsSentAfterARefusal(t *testing.T) {
	for _, overloads := range []bool{false, true} {
		f, _ := fakeGateway(t)
		gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !overloads || r.URL.Query().Has("force") {
				f.ServeHTTP(w, r)
				return
			}
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusConflict)
			assert.NoError(t, json.NewEncoder(w).Encode(api.Problem{Status: http.StatusConflict, Code: "conflict"}))
		}))
		t.Cleanup(gateway.Close)

		code, _, errs := kring("remove", "n3", "--yes", "--force", "--addr", gateway.URL)
		require.Equal(t, exit.OK, code, errs)
		require.Len(t, f.asked, 1)
		require.Equal(t, overloads, f.asked[0] == "POST /v1/operations?force=true")

		code, _, errs = kring("remove", "n3", "--yes", "--addr", gateway.URL)
		require.Equal(t, overloads, code != exit.OK, errs)
	}
}

func TestAnUnansweredDryRunHasChangedNothing(t *testing.T) {
	gateway := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		panic(http.ErrAbortHandler)
	}))
	t.Cleanup(gateway.Close)

	code, _, errs := kring("drain", "n3", "--dry-run", "--addr", gateway.URL)
	require.EqualValues(t, 1, code, errs)
	code, _, errs = kring("drain", "n3", "--addr", gateway.URL)
	require.EqualValues(t, exit.OutcomeUnknown, code, errs)
}
