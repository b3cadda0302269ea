package state

import (
	"testing"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func TestDecisionsLackOnlyThoseOfAnotherHistory(t *testing.T) {
	at := func(index uint64, millis int64) *kringv1.Decision {
		return &kringv1.Decision{Index: index, UnixMillis: millis}
	}
	var d decisions
	require.False(t, d.Lacks(nil))
	require.True(t, d.Lacks(at(2, 7)), "the state is from before the level was raised")
	for i := range uint64(maxDecisions + 10) {
		d = d.appendBounded(at(2*i, 7))
	}
	require.Len(t, d, maxDecisions)
	require.False(t, d.Lacks(d.Newest()))
	require.False(t, d.Lacks(at(100, 7)))
	require.False(t, d.Lacks(at(2, 7)), "it is no longer recorded")
	require.True(t, d.Lacks(at(100, 8)), "the log has used the index again")
	require.True(t, d.Lacks(at(101, 7)), "the log has passed the index")
	require.True(t, d.Lacks(at(1e6, 7)))
}

func TestReportEndsOnlyTheLossesThatItsTargetKnows(t *testing.T) {
	notes := []*kringv1.LossNote{
		{MomentUnixMillis: 9, Floors: 5}, {Target: "a", MomentUnixMillis: 1}, {Target: "b", MomentUnixMillis: 2},
	}
	require.Equal(t, notes, updateLossNotes(notes, nil))
	require.Equal(t, notes, updateLossNotes(notes, &kringv1.LossReport{Target: "c", ComparedFloors: 4}))
	require.Equal(t, notes[2:], updateLossNotes(notes, &kringv1.LossReport{Target: "a", ComparedFloors: 5}))
	require.Equal(t, notes[:2], updateLossNotes(notes, &kringv1.LossReport{Target: "/mnt/b", ReleasedUnixMillis: []int64{2}}))
}
