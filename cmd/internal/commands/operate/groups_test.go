package operate

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
)

func TestGroupsShowTheSetsOfCopies(t *testing.T) {
	r := &api.Ring{
		Settings: api.Settings{GroupSize: 2},
		Members:  []api.Member{{Node: "a", Group: 1}, {Node: "b", Group: 1}, {Node: "c", Group: 2}, {Node: "d", Group: 2}},
	}
	for _, nodes := range []string{"ab", "ab", "cd", "bc"} {
		copies := []api.Replica{{Node: nodes[:1]}, {Node: nodes[1:]}}
		r.Partitions = append(r.Partitions, api.Partition{Primary: copies[0], InSync: copies})
	}
	var text strings.Builder
	v := groupsOf(r)
	require.NoError(t, v.print(&text))
	require.Equal(t, `groups          2 of at least 2 nodes; partitions with copies in several: 1
sets of copies  3 for 4 partitions
GROUP  PARTITIONS  NODES
1      2           a b
2      1           c d
`, text.String())
}
