package machine

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/ring"
)

func TestResolve(t *testing.T) {
	// A node is "ADDRESS ZONE".
	for name, test := range map[string]struct{ nodes, zones []string }{
		"separate hosts": {[]string{"10.0.0.1:1 a", "10.0.0.2:1 "}, []string{"a", ""}},
		"a shared host": {
			[]string{"10.0.0.1:1 a", "10.0.0.1:2 ", "10.0.0.2:1 "},
			[]string{"a/machine=10.0.0.1", "machine=10.0.0.1", ""},
		},
		"the only host":  {[]string{"DB:1 ", "db:2 "}, []string{"machine=db", "machine=db"}},
		"named machines": {[]string{"nat:1 machine=x", "nat:2 a/machine=y"}, []string{"machine=x", "a/machine=y"}},
		"a trial":        {[]string{"127.0.0.1:1 ", "127.0.0.1:2 a", "none "}, []string{"", "a", ""}},
		"added nodes":    {[]string{"none ", "none "}, []string{"", ""}},
		"loopback, twice": {
			[]string{"[::1]:1 ", "[::1]:2 ", "127.0.0.2:1 "}, []string{"machine=::1", "machine=::1", ""},
		},
	} {
		t.Run(name, func(t *testing.T) {
			table := &ring.Table{}
			for _, node := range test.nodes {
				address, zone, _ := strings.Cut(node, " ")
				table.Members = append(table.Members, ring.Member{Address: address, Zone: zone})
			}
			before := slices.Clone(table.Members)
			var zones []string
			for _, m := range Resolve(table).Members {
				zones = append(zones, m.Zone)
			}
			require.Equal(t, test.zones, zones)
			require.Equal(t, before, table.Members)
		})
	}
}
