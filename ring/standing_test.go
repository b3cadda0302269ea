package ring

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHealthComesBeforeTheZone(t *testing.T) {
	zones, err := NewPrimaryZones([]string{"a", "b"})
	require.NoError(t, err)
	require.Equal(t, []string{"a", "b"}, zones.All())
	var ranks []int
	for _, m := range []Member{
		{Zone: JoinZone("a", "host")}, {Zone: "b"}, {Zone: "ab"}, {Zone: "a", Reluctant: true}, {Zone: "a", Sidelined: true},
		{Zone: "a", Sidelined: true, State: MemberDraining}, {Zone: "a", Full: true, State: MemberDraining}, {Zone: "a", Full: true, State: MemberDown},
	} {
		ranks = append(ranks, Settings{PrimaryZones: zones}.PrimaryRank(m.Standing(), m.Zone))
	}
	require.IsIncreasing(t, ranks)
	require.Equal(t, zones.Index("ab"), zones.Index(""))
}

func TestPrimaryZonesAreChecked(t *testing.T) {
	for _, zones := range [][]string{{""}, {"a", "a"}, {"a\nb"}, {JoinZone("a", "host")}, slices.Repeat([]string{"a"}, MaxPrimaryZones+1)} {
		_, err := NewPrimaryZones(zones)
		require.Error(t, err, "%q", zones)
	}
}
