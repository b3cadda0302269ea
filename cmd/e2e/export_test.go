package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

func TestExportOfAHashTagNeedsOnlyItsPartition(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	spec := local.TopologySpec{Coordinators: 1, Nodes: 2, Gateways: 1, Partitions: 4, Replicas: 1}
	o, tag := operate(t, startProcesses(t, spec)), ""
	for i := 0; tag == "" && i < 100; i++ {
		if candidate := fmt.Sprintf("{%d}", i); !strings.Contains(o.ok(t, "locate", candidate), "n2") {
			tag = candidate
		}
	}
	o.ok(t, "put", tag+"a", "1")
	require.NoError(t, o.Kill("n2"))
	require.Contains(t, o.ok(t, "export", tag), `"value":"1"`)
	require.NoError(t, o.Start("n2"))
}
