package inspect

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
)

func TestMembersShowGroupsAndSidelinedCopies(t *testing.T) {
	m := &api.Members{CoordinatorsReachable: true, Nodes: []api.Node{{
		Member: api.Member{Node: "n2", State: "up", Zone: "a", Sidelined: true, Standing: "aside"},
		Report: &api.Report{JoiningCopies: 1024, StandbyCopies: 1024},
	}}}
	printed := func() string {
		m.Describe(nil)
		var b strings.Builder
		require.NoError(t, printMembers(&b, m))
		return strings.Join(strings.Fields(b.String()), " ")
	}
	require.Contains(t, printed(), "sidelined a 1024 sidelined 0")
	require.NotContains(t, printed(), "GROUP")
	m.Nodes[0].Group, m.Nodes[0].Report.StandbyCopies = 7, 1000
	require.Contains(t, printed(), "ZONE GROUP COPIES")
	require.Contains(t, printed(), "sidelined a 7 1024 sidelined (24 behind) 0")
}

func TestTablesShowWhatIsNotKnown(t *testing.T) {
	var b strings.Builder
	require.NoError(t, printMembers(&b, &api.Members{
		CoordinatorsReachable: true, Nodes: []api.Node{{Member: api.Member{Node: "n2"}, Label: "unknown", Copies: 4}},
	}))
	require.Regexp(t, `n2 +node +unknown +4 +0( +\?){7}`, b.String())
	require.Contains(t, b.String(), "No leading coordinator answers")

	require.NoError(t, printStatus(&b, &api.Cluster{Health: api.HealthUnknown, Nodes: api.Count{Total: 3, Up: 3}}))
	require.Regexp(t, `nodes +not known\ngateways +not known`, b.String())
}
