package e2e

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/gateway/api"
)

// estimate is the remaining time that the leader reported at one moment.
type estimate struct {
	at               time.Time
	operation, whole time.Duration
}

// TestRemainingTime drains a node that has many small copies, one transfer at a time. After the first 10 s, the reported
// remaining times must be right within a factor of 2, and the operation and the whole must have the same. One estimate in
// ten may be wrong, because other programs may stop this machine for a while.
func TestRemainingTime(t *testing.T) {
	skipIfShort(t)
	const (
		leaving  = "n4"
		settled  = 10 * time.Second
		sameness = 1.2             // the two figures are from two moments
		unclear  = 3 * time.Second // near the end, the last seconds count more than the rate
	)
	f := startProcesses(t, local.Request{Coordinators: 1, Nodes: 4, Gateways: 1, Partitions: 512})
	n := min(keyCount(t), 2000)
	require.NoError(t, each(t, n, func(ctx context.Context, i int) error { return f.putInTheEnd(ctx, i, 0) }))
	response, body := call(t, http.MethodPut, f.bases[0]+"/v1/cluster/rebalance", []byte(`{"transfers":1}`), "Content-Type", "application/json")
	require.Equal(t, http.StatusOK, response.StatusCode, "%s", body)
	response, body = call(t, http.MethodPost, f.bases[0]+"/v1/operations", []byte(`{"kind":"drain","node":"`+leaving+`"}`),
		"Content-Type", "application/json")
	require.Equal(t, http.StatusAccepted, response.StatusCode, "%s", body)

	var estimates []estimate
	var op api.Operation
	ctx, cancel := context.WithTimeout(t.Context(), movedWithin)
	defer cancel()
	require.NoError(t, f.rest[0].Wait(ctx, func(ctx context.Context) (bool, string, error) {
		var all api.Operations
		var moves api.Rebalance
		if err := f.rest[0].JSON(ctx, api.OperationsPath, nil, &all); err != nil {
			return false, "", err
		}
		if err := f.rest[0].JSON(ctx, api.RebalancePath, nil, &moves); err != nil {
			return false, "", err
		}
		op = all.Operations[0]
		if p := op.Progress; p != nil && p.EtaMillis > 0 && moves.EtaMillis > 0 {
			estimates = append(estimates, estimate{time.Now(), time.Duration(p.EtaMillis) * time.Millisecond, time.Duration(moves.EtaMillis) * time.Millisecond})
		}
		return op.Ended != nil, "the drain ends", nil
	}))
	require.Equal(t, "done", op.State)
	checked, right := 0, 0
	for _, e := range estimates {
		left := op.Ended.Sub(e.at)
		if e.at.Sub(op.Started) < settled || left < unclear {
			continue
		}
		checked++
		if e.operation < 2*left && e.operation > left/2 {
			right++
		}
		require.InDelta(t, 1, e.operation.Seconds()/e.whole.Seconds(), sameness-1)
	}
	require.Positive(t, checked, "the drain has to take longer than %v", settled+unclear)
	t.Logf("%d of %d estimates were right within a factor of 2", right, checked)
	require.Greater(t, right, checked*9/10, "%v", estimates)
}
