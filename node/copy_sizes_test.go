package node

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// skewedCopies have 100 bytes each, except for the first. Each takes the most work that it may.
type skewedCopies struct{ measured int }

func (s *skewedCopies) MeasureCopy(id ring.PartitionID, maxWork int) (uint64, int, error) {
	s.measured++
	if id == 0 {
		return 1 << 30, maxWork, nil
	}
	return 100, maxWork, nil
}

func TestSurveyBoundsItsWork(t *testing.T) {
	ids := make([]ring.PartitionID, 50)
	for i := range ids {
		ids[i] = ring.PartitionID(i)
	}
	var store skewedCopies
	var sizes kringv1.CopySizes
	require.NoError(t, measureCopies(&store, ids, &sizes))
	require.Equal(t, surveyWork/surveyCopyWork, store.measured)
	require.Len(t, sizes.GetPartitions(), len(ids))
	require.Equal(t, append([]uint64{1 << 30}, slices.Repeat([]uint64{100}, len(ids)-1)...), sizes.GetBytes())
}
