package bench

import (
	"encoding/csv"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestTargetWithoutListingsKeepsForeignKeys has one key among those of a workload, and one where its inserts will
// arrive.
func TestTargetWithoutListingsKeepsForeignKeys(t *testing.T) {
	target := NewMemory()
	target.set([]byte("user000000000012"), []byte("theirs"))
	s, err := TakeSurvey(t.Context(), target, mixOf(t, "put", 20, 32).KeySet, nil)
	require.NoError(t, err)
	require.EqualValues(t, 1, s.Foreign)

	mix := mixOf(t, "d", 10, 32)
	s, err = TakeSurvey(t.Context(), target, mix.KeySet, nil)
	require.NoError(t, err)
	_, err = s.Load(t.Context(), target, nil)
	require.NoError(t, err)
	runMix(t.Context(), t, Config{Target: target, Workload: mix, Operations: 2000})
	require.Equal(t, "theirs", string(target.values["user000000000012"].value))
	require.Contains(t, target.values, "user000000000013")
}

func TestNamesOfNodesAreNoFormulas(t *testing.T) {
	var out strings.Builder
	NewCSV(&out).Second(Second{Events: []Event{{Label: "=1+1 down"}, {Label: "n-1;@a up"}, {Label: "-2 up"}}})
	rows, err := csv.NewReader(strings.NewReader(out.String())).ReadAll()
	require.NoError(t, err)
	require.Contains(t, rows[1], "'=1+1 down; n-1;'@a up;' -2 up")
}

func TestTokenLeavesTheMachineOnlyEncrypted(t *testing.T) {
	for address, want := range map[string]string{
		"https://kv.example": "token", "http://127.0.0.1:1": "token",
		"http://kv.example": "", "redis://:own@kv.example:1": "own",
	} {
		u, err := url.Parse(address)
		require.NoError(t, err)
		require.Equal(t, want, newConnPool(u, RESTConfig{Token: "token"}).secret, address)
	}
}

func TestSamplesShowOnlyACompleteLoad(t *testing.T) {
	const keys = 10_000
	target, mix := NewMemory(), mixOf(t, "a", keys, 32)
	wasLoaded := func(m *Mix) bool {
		loaded, err := WasLoaded(t.Context(), target, m.KeySet)
		require.NoError(t, err)
		return loaded
	}
	require.False(t, wasLoaded(mix))
	s, err := TakeSurvey(t.Context(), target, mix.KeySet, nil)
	require.NoError(t, err)
	_, err = s.Load(t.Context(), target, nil)
	require.NoError(t, err)
	require.True(t, wasLoaded(mix))
	require.False(t, wasLoaded(mixOf(t, "a", keys+1, 32)), "the load has not checked the last key")
	require.False(t, wasLoaded(mixOf(t, "d", keys, 32)), "nor those that inserts would reach")
	target.set([]byte("user000000000042"), []byte("theirs"))
	require.False(t, wasLoaded(mix))
}
