package node

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/ring/client"
)

func TestAListingReadsLargeValuesInTheirTurn(t *testing.T) {
	const large, deleted = 200_000, 9
	cl := newCluster(t, 3, anyKeys).client()
	var want, got []string
	for i := range 30 {
		key, size := fmt.Sprintf("k%02d", i), []int{large, 0, 15_000}[i%3]
		_, err := cl.Put(t.Context(), []byte(key), make([]byte, size), client.WithAttributes(client.Attributes{ContentType: key}))
		require.NoError(t, err)
		if i != deleted {
			want = append(want, fmt.Sprint(key, key, size))
		}
	}
	budget, metered, most := admission.NewBudget(1<<20), 0, int64(0)
	ahead := admission.WithReadAhead(t.Context(), budget)
	ctx := admission.WithMeter(ahead, func(bytes int) bool { metered += bytes; return true })
	for item, err := range cl.Scan(ctx, client.Range{Values: true}) {
		require.NoError(t, err)
		got = append(got, fmt.Sprint(string(item.Key), item.Attributes.ContentType, len(item.Value)))
		most = max(most, budget.Used())
		if len(got) == deleted {
			_, err := cl.Delete(t.Context(), fmt.Appendf(nil, "k%02d", deleted))
			require.NoError(t, err)
		}
	}
	require.Equal(t, want, got)
	require.GreaterOrEqual(t, metered, 9*large)
	require.True(t, 0 < most && most < large, most)
	require.Zero(t, budget.Used())

	_, err := list(admission.WithMeter(ahead, func(int) bool { return false }), cl, client.Range{Values: true})
	require.ErrorContains(t, err, "no memory")
	require.Zero(t, budget.Used())
}
