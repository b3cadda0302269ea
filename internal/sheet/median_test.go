package sheet

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// fatalRecorder records a failure instead of ending the test.
type fatalRecorder struct {
	Test
	failed bool
}

func (r *fatalRecorder) Fatal(...any) { r.failed = true }

func TestAPublishedMedianNeedsThreeRounds(t *testing.T) {
	refused := func(rounds ...float64) bool {
		r := &fatalRecorder{Test: t}
		require.Equal(t, 2.0, Median(r, rounds))
		return r.failed
	}
	t.Setenv(DirVariable, t.TempDir())
	require.True(t, refused(2))
	require.True(t, refused(3, 1))
	require.False(t, refused(9, 1, 2))

	t.Setenv(DirVariable, "")
	require.False(t, refused(3, 1), "a trial run publishes nothing")
}
