package e2e

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/internal/tree"
)

// TestRetriedBatchRevivesNoCollection stores collections in parts, and deletes one in the same batch.
func TestRetriedBatchRevivesNoCollection(t *testing.T) {
	slowtest.Mark(t)
	f := startInProcess(t, local.TopologySpec{Coordinators: 1, Nodes: 1, Gateways: 1, Partitions: 4, Redis: true})
	require.Nil(t, newAllCalls(t, f).play(t.Context(), "retry", 0, func(r *round) {
		c := r.dial()
		defer c.Close()
		r.fillTrees(c)
		lines := r.cli("export", r.prefix)
		r.contains(lines, tree.PartType+`"`)
		lines += fmt.Sprintf(`{"op":"delete","key":"%strees/l"}`, r.prefix)
		for range 2 {
			answer := r.call(http.StatusOK, "POST", api.BatchPath+"?quiet=true", lines, "Idempotency-Key", "K")
			r.contains(answer.body, `"failed":0`)
			c.expect("exists @trees/l => 0", "hlen @trees/h => 1000")
		}
	}))
}
