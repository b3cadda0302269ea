package seeded

import (
	"flag"
	"fmt"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// recorder is a test that fails on request, and keeps its log.
type recorder struct {
	testing.TB
	failed   bool
	log      string
	cleanups []func()
}

func (r *recorder) Failed() bool     { return r.failed }
func (r *recorder) Log(args ...any)  { r.log += fmt.Sprint(args...) }
func (r *recorder) Cleanup(f func()) { r.cleanups = append(r.cleanups, f) }

func TestAFailureNamesItsSeed(t *testing.T) {
	for failing, want := range map[uint64]string{
		6: "repeat: go test ./internal/testkit/seeded -run '^TestAFailureNamesItsSeed$' -v -seed 6 -seeds 1", 8: "",
	} {
		r := &recorder{TB: t}
		for seed := range Each(r, 5, 3) {
			require.False(t, r.failed)
			r.failed = seed == failing
		}
		r.cleanups[0]()
		require.Equal(t, want, variablesPattern.ReplaceAllString(r.log, ""))
	}
}

var variablesPattern = regexp.MustCompile(`KRING_E2E_\w+="[^"]*" `)

func TestReproCommandSetsTheVariables(t *testing.T) {
	t.Setenv("KRING_E2E_SOAK", "2m")
	t.Setenv("KRING_E2E_SKEW", "")
	t.Setenv("KRING_TOKEN", "secret")
	command := ReproCommand(t, 1)
	require.Regexp(t, `KRING_E2E_SOAK="2m" .*go test `, command)
	require.NotContains(t, command, "SKEW")
	require.NotContains(t, command, "secret")
}

func TestFlagsReplaceTheSeeds(t *testing.T) {
	t.Cleanup(func() { chosenFirst, chosenCount = nil, nil })
	require.Equal(t, []uint64{5, 6, 7}, slices.Collect(Each(t, 5, 3)))
	require.NoError(t, flag.Set("seed", "0"))
	require.Equal(t, []uint64{0, 1, 2}, slices.Collect(Each(t, 5, 3)))
	require.NoError(t, flag.Set("seeds", "1"))
	require.Equal(t, []uint64{0}, slices.Collect(Each(t, 5, 3)))
}
