package admin

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/view"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

func TestCopiesInPages(t *testing.T) {
	table := newTwin().Map
	last := len(table.Partitions) - 1
	for query, want := range map[string][]ring.PartitionID{"": nil, "limit=2": {0, 1}, "from=1&limit=1": {1}} {
		q, err := exchange.ParseQuery(query, "from", "limit")
		require.NoError(t, err)
		page, err := copiesPage(q, len(table.Partitions))
		require.NoError(t, err)
		require.Equal(t, want, page, query)
	}
	for _, query := range []string{"from=-1", "from=100000", "from=x", "limit=0"} {
		q, err := exchange.ParseQuery(query, "from", "limit")
		require.NoError(t, err)
		_, err = copiesPage(q, len(table.Partitions))
		require.Error(t, err, query)
	}
	answers := []client.NodeCopies{{Node: "without-copies", Copies: []*kringv1.CountCopiesResponse_Copy{{Partition: 1}}}}
	for _, m := range table.Members {
		answers = append(answers, client.NodeCopies{Node: m.Node, Copies: []*kringv1.CountCopiesResponse_Copy{{Partition: 1, Keys: 2}}})
	}
	v := view.Copies(table, answers, 1)
	require.True(t, v.Complete)
	require.Len(t, v.Partitions, 1)
	require.EqualValues(t, 2, v.Next)
	require.Zero(t, view.Copies(table, nil, ring.PartitionID(last)).Next)
}

func (t *twin) Check(_ context.Context, start bool) []client.NodeCheck {
	return []client.NodeCheck{
		{Node: "n1", State: &kringv1.CheckState{
			Running: start, Completed: 2, CompletedUnixMillis: 1 << 40,
			Differences: []*kringv1.CheckState_Difference{{Partition: 3, From: []*kringv1.Replica{{NodeId: "n2"}}}},
		}},
		{Node: "n2", Err: errors.New("connection refused")},
	}
}

func TestOnlyPostStartsACheck(t *testing.T) {
	h := start(t)
	for method, running := range map[string]bool{http.MethodGet: false, http.MethodPost: true} {
		var v api.Check
		require.NoError(t, json.Unmarshal(h.do(method, api.CheckPath, nil).body, &v))
		require.Equal(t, running, v.Nodes[0].Running, method)
		require.Equal(t, []api.Difference{{Partition: 3, From: []string{"n2"}}}, v.Nodes[0].Differences)
		require.Equal(t, []api.Silent{{Node: "n2", Error: "connection refused"}}, v.Silent)
	}
}
