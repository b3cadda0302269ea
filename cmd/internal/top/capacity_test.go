package top

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
)

func TestCapacity(t *testing.T) {
	s := healthy(t)
	s.Cluster.Value.Capacity = &api.Capacity{
		Busiest: &api.Bottleneck{Node: "n1", Resource: "cpu", Percent: 62}, UnknownNodes: 4,
		AfterLoss: &api.Bottleneck{Node: "n1", Resource: "disk", Percent: 90}, LostNode: "n2",
	}
	s.Members.Value.Nodes[0].Utilization = &api.Utilization{CPUPercent: new(uint32(62)), SpacePercent: new(uint32(0))}

	wide := viewOf(s, Options{Width: 120, Height: 40, Location: time.UTC})
	require.Contains(t, wide, "busiest n1 needs 62% of its CPU; without n2, n1 would need 90% of its disk time; "+
		"the load of 4 nodes is not known\n")
	require.Regexp(t, `CPU +DISK TIME +SPACE.*\nn1 .* 62% +\? +0% .*\nn2 .* \? +\? +\? `, wide)
	narrow := viewOf(s, Options{Width: 60, Height: 20, Location: time.UTC})
	requireFits(t, narrow, 60, 20)
	require.Regexp(t, `(?s)busiest n1 needs 62% of its CPU.*\nn1 [^\n]* 62%`, narrow)
	require.Regexp(t, `\ncapacity n1 needs 62%.*\nnode n1 .* cpu 62% disk-time \? space 0%\n`, Plain(s, 0))
}
