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

func TestMembersFitATerminal(t *testing.T) {
	m := &api.Members{
		CoordinatorsReachable: true,
		Coordinators:          []api.Coordinator{{ID: "c1", Address: "10.0.0.1:7100", Leader: true, Alive: true}},
		Nodes: []api.Node{{
			Member: api.Member{Node: "n1", Address: "10.0.0.1:7200", Zone: "rack-1"}, Label: "up", Copies: 768,
			Report:      &api.Report{Version: "0.14.0", Load: &api.Load{BytesOnDisk: 100 << 20}},
			Utilization: &api.Utilization{CPUPercent: new(uint32(79))},
		}},
		Gateways: []api.Gateway{{ID: "g1", Utilization: &api.Utilization{CPUPercent: new(uint32(42))}}},
	}
	for width, tables := range map[int]int{80: 2, 100: 2, 200: 1, 0: 1} {
		var b strings.Builder
		require.NoError(t, printMembersWithin(&b, m, width))
		require.Len(t, strings.Split(b.String(), "\n\n"), tables, width)
		require.Regexp(t, `n1 .*768 .*100.0 MiB +79%`, b.String())
		require.Regexp(t, `g1 .* 42%`, b.String())
		require.Regexp(t, `n1 .*rack-1 .*0.14.0`, b.String())
		if tables > 1 {
			require.NotRegexp(t, `.{81}|c1 *\n`, b.String())
		}
	}
}
