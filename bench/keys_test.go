package bench

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func mixOf(t *testing.T, workload string, keys uint64, size int) *Mix {
	t.Helper()
	m, err := NewMix(MixConfig{Workload: workload, Keys: Keys{Prefix: "user", Count: keys}, Sizes: FixedSize(size)})
	require.NoError(t, err)
	return m
}

func runMix(ctx context.Context, t *testing.T, c Config) *Result {
	t.Helper()
	runner, err := NewRunner(c)
	require.NoError(t, err)
	r, err := runner.Run(ctx)
	require.NoError(t, err)
	return r
}

// TestSurveyRepairsWhatEarlierRunsLeft starts with gaps, and with values that are too short for a checksum.
func TestSurveyRepairsWhatEarlierRunsLeft(t *testing.T) {
	target := NewMemory()
	runMix(t.Context(), t, Config{Target: target, Workload: mixOf(t, "put", 50, 4), Operations: 40})
	_, err := Load(t.Context(), LoadConfig{Target: target, Keys: Keys{Prefix: "user", Count: 20}, First: 100, Sizes: FixedSize(64)})
	require.NoError(t, err)

	mix := mixOf(t, "get", 200, 32)
	s, err := TakeSurvey(t.Context(), target, mix.KeySet, nil)
	require.NoError(t, err)
	assert.Equal(t, []uint64{180, 0}, []uint64{s.Missing, s.Foreign})
	loaded, err := s.Load(t.Context(), target, nil)
	require.NoError(t, err)
	assert.EqualValues(t, 180, loaded.Keys)
	assert.Empty(t, runMix(t.Context(), t, Config{Target: target, Workload: mix, Operations: 2000}).Errors)
}

func TestKeysOfApplicationsSurvive(t *testing.T) {
	target, mix := NewMemory(), mixOf(t, "a", 10, 32)
	theirs := map[string]string{"user000000000001": "short", "user000000000002": `{"name":"longer than a checksum"}`, "user000000000003": ""}
	for key, value := range theirs {
		target.set([]byte(key), []byte(value))
	}
	s, err := TakeSurvey(t.Context(), target, mix.KeySet, nil)
	require.NoError(t, err)
	assert.EqualValues(t, 3, s.Foreign)
	assert.Equal(t, "user000000000001", s.FirstForeign)

	theirs["user000000000004"] = "written after the survey"
	target.set([]byte("user000000000004"), []byte(theirs["user000000000004"]))
	_, err = s.Load(t.Context(), target, nil)
	require.NoError(t, err)
	cleaned, err := Clean(t.Context(), target, mix.Range(), nil)
	require.NoError(t, err)
	assert.Equal(t, Cleaned{Removed: 6, Foreign: 4}, cleaned)
	left := map[string]string{}
	for key, v := range target.values {
		left[key] = string(v.value)
	}
	assert.Equal(t, theirs, left)
}

func FuzzBulkAnswers(f *testing.F) {
	f.Add([]byte(`{"keys":[{"key":"a","value_base64":"AA","version":1}],"next":"x"}`))
	f.Add([]byte("{\"line\":2,\"code\":\"busy\"}\n{\"lines\":3,\"failed\":1}\n"))
	f.Add([]byte(`{"line":4}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		keys, _, _ := decodePage(body, true)
		for _, k := range keys {
			require.NotNil(t, k.value)
		}
		failures, err := decodeBatch(body, 3)
		require.True(t, err != nil || len(failures) == 3)
	})
}
