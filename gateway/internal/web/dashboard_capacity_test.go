package web

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/browser"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func TestPageShowsCapacity(t *testing.T) {
	slowtest.Mark(t)
	h, p := start(t, func(c *settings) {
		big := c.Client.(*twin)
		bigTwin(big, rand.New(rand.NewPCG(1, 2)))
		busiest := &kringv1.Bottleneck{NodeId: "n001", Resource: "cpu", Percent: 91}
		big.Info.Capacity = &kringv1.Capacity{Busiest: busiest}
		for _, n := range big.Info.Nodes {
			n.Utilization = &kringv1.Utilization{CpuPercent: new(uint32(91)), SpacePercent: new(uint32(0))}
		}
		big.Info.Nodes[1].Utilization.DiskPercent = new(uint32(97))
		gateway := &kringv1.Utilization{CpuPercent: new(uint32(42))}
		big.Info.Gateways = []*kringv1.GatewayInfo{{Id: "g1", Utilization: gateway}}
	}), browser.Open(t)
	p.Navigate("http://" + h.address)
	p.UntilText(".capacity", "n001 needs 91% of its CPU")
	p.UntilText("td.scarcest", "91% CPU")
	p.UntilText(".nodes table", "97% disk time")
	p.UntilText(".members", "42% CPU")
	p.Eval(`document.querySelector('.nodes tbody .name').click()`, nil)
	p.UntilText(".nodes .facts", "Disk time")
	require.Regexp(t, `CPU\s+91%\s+Disk time\s+\?\s+Space\s+0%`, p.Text(".nodes .facts"))
	requireFits(t, p, "capacity")
	require.Empty(t, p.Faults())
}
