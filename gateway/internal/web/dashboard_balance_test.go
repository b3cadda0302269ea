package web

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/browser"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// TestPageShowsSharesGroupsAndSidelinedCopies opens a large cluster with groups and heavy partitions. n002 is sidelined,
// and has a copy of every partition.
func TestPageShowsSharesGroupsAndSidelinedCopies(t *testing.T) {
	slowtest.Mark(t)
	h, p := start(t, func(c *settings) {
		big := c.Client.(*twin)
		bigTwin(big, rand.New(rand.NewPCG(1, 2)))
		table := big.CoordinatorsTable()
		for i := range table.Partitions {
			one := &table.Partitions[i]
			one.InSync, one.Joining = []ring.Replica{{Node: "n001"}, {Node: "n003"}}, []ring.Replica{{Node: "n002"}}
			one.Primary = one.InSync[0]
		}
		big.Info.Balance = &kringv1.Balance{HotPartitions: 1, LargePartitions: 1, Heavy: []*kringv1.HeavyPartition{
			{Partition: 517, Primary: "n001", Hot: true, Load: 700}, {Partition: 88, Primary: "n001", Large: true, Bytes: 150 << 20},
		}}
		for i, n := range big.Info.Nodes {
			n.Member.Group, n.Member.Zone = uint32(i/4+1), "eu-central-1a"
			big.Info.Balance.Nodes = append(big.Info.Balance.Nodes, &kringv1.Balance_Node{
				NodeId: n.GetMember().GetNodeId(), Load: float64(750 - i), LoadShare: 500, Bytes: 3 << 30, BytesShare: 3 << 30,
			})
		}
		aside := big.Info.Nodes[1]
		aside.Member.Sidelined, aside.Copies, aside.Joining = true, 0, uint32(len(table.Partitions))
	}), browser.Open(t)
	p.Navigate("http://" + h.address)
	p.UntilText("#panel tbody tr", "16,384")
	require.Regexp(t, `(?s)n002.*sidelined.*eu-central-1a\s*, 1\s+0\s+16,384\s+3.0 GiB\s+749`, p.Text("#panel tbody tr"))
	require.Contains(t, p.Text("#panel tbody"), "1 hot, 1 large")
	require.Regexp(t, `(?s)Busiest node\s+1.50.*Fullest node\s+1.00`, p.Text(".figures"))
	require.Contains(t, p.Text("#marks"), "groups")
	require.Contains(t, p.Text(".heavy"), "large: 150 MiB")
	p.Click("Partition 517")
	p.UntilText("#answer", "hot: load 700/s")
	require.Contains(t, p.Text("#answer"), "n002 sidelined")
	requireFits(t, p, "balance")
	require.Empty(t, p.Faults())
}

func TestPageShowsTheLagOfAStandby(t *testing.T) {
	slowtest.Mark(t)
	h, p := start(t, func(c *settings) {
		c.Client.(*twin).Info.Standby = &kringv1.StandbyNote{
			Progress:          &kringv1.StandbyProgress{Target: "s3://backups/eu", Applied: new(kringv1.SegmentPlace)},
			CurrentUnixMillis: time.Now().Add(-100 * time.Hour).UnixMilli(),
		}
	}), browser.Open(t)
	p.Navigate("http://" + h.address)
	p.UntilText("#status", "standby, 4 days behind")
	require.Empty(t, p.Faults())
}
