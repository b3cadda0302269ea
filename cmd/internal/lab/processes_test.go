package lab

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
)

func TestProcessIsNamedByPidOrURL(t *testing.T) {
	const url = "http://127.0.0.1:1/metrics"
	list, err := (&processFlags{specs: []string{"a=7", "b=" + url}}).newProcessLister(&targetFlags{})
	require.NoError(t, err)
	require.Equal(t, map[string]bench.ProcessRef{"a": {Pid: 7}, "b": {Metrics: url}}, list())
	for _, spec := range []string{"7", "=7", "a=0", "a=127.0.0.1:1"} {
		_, err := (&processFlags{specs: []string{spec}}).newProcessLister(&targetFlags{})
		require.ErrorContains(t, err, "write NAME=PID", spec)
	}
}
