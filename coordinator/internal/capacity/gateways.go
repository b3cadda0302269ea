package capacity

import (
	"fmt"
	"math"
	"slices"

	"github.com/kringdb/kring/internal/wording"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/concern"
)

// GatewayUtilizations returns the figures of the gateways whose load is known, by ID. now is the result of Now.
func (m *Model) GatewayUtilizations(now *Forecast) map[string]*kringv1.Utilization {
	all := make(map[string]*kringv1.Utilization, len(m.gateways))
	for _, g := range m.gateways {
		all[g.id] = &kringv1.Utilization{CpuPercent: new(m.cpuLoad(g, now.demands).cpuPercent())}
	}
	return all
}

// busiestGateway returns the highest figure of the gateways, or nil. A gateway is not the bottleneck of a CPU of which
// another member needs more.
func (m *Model) busiestGateway(gateways []*member, demands []demand, needsEvidence bool) (b *kringv1.Bottleneck) {
	for _, g := range gateways {
		if l := m.cpuLoad(g, demands); !l.cpu.minor {
			b = higher(b, l.bottleneck(g.id, needsEvidence))
		}
	}
	return b
}

// gatewayWarning returns a warning if a gateway is nearly full, or if the others could not take over the clients of the
// busiest one. Otherwise it returns nil.
func (m *Model) gatewayWarning(now *Forecast) *kringv1.Concern {
	busiest := m.busiestGateway(m.gateways, now.demands, true)
	if busiest.GetPercent() > TargetPercent {
		return m.warnOfGateway(busiest, "needs "+Describe(busiest))
	}
	if busiest == nil || len(m.gateways) < 2 {
		return nil
	}
	peak := m.afterGatewayLoss(now, busiest.GetNodeId())
	if peak.GetPercent() <= OverloadPercent {
		return nil
	}
	return m.warnOfGateway(peak, fmt.Sprintf("would need %s without %s", Describe(peak), busiest.GetNodeId()))
}

func (m *Model) warnOfGateway(b *kringv1.Bottleneck, reason string) *kringv1.Concern {
	warning := concern.New(concern.Capacity, m.gatewayRemedy(b), "gateway %s %s", b.GetNodeId(), reason)
	warning.Member = "gateway " + b.GetNodeId()
	return warning
}

// afterGatewayLoss returns the highest load once the clients of a gateway have spread evenly over the others.
func (m *Model) afterGatewayLoss(now *Forecast, id string) *kringv1.Bottleneck {
	lost := m.gateways[slices.IndexFunc(m.gateways, func(g *member) bool { return g.id == id })]
	demands, gained := slices.Clone(now.demands), lost.cores/float64(len(m.gateways)-1)
	for _, i := range lost.pools {
		demands[i].total -= lost.cores
		demands[i].members--
	}
	var rest []*member
	for _, g := range m.gateways {
		if g == lost {
			continue
		}
		grown := *g
		grown.cores += gained
		rest = append(rest, &grown)
		for _, i := range g.pools {
			demands[i].total += gained
		}
	}
	return m.busiestGateway(rest, demands, true)
}

// gatewayRemedy says what relieves the gateway of b. New gateways are assumed to have the mean quota to themselves.
func (m *Model) gatewayRemedy(b *kringv1.Bottleneck) string {
	var needed, quota float64
	for _, g := range m.gateways {
		needed += g.cores
		quota += g.quotaCores / float64(len(m.gateways))
	}
	// One more gateway than the load needs leaves room for a loss.
	toAdd := int(math.Ceil(needed/quota*100/TargetPercent)) + 1 - len(m.gateways)
	switch {
	case b.GetSharedWith() > 0:
		return fmt.Sprintf("%s shares its CPU with %s: give it cores of its own, or add a gateway on another machine",
			b.GetNodeId(), wording.Plural(int(b.GetSharedWith()), "other member"))
	case toAdd > 0:
		return fmt.Sprintf("add %s and spread the clients over all of them, or give %s more CPU; more nodes would "+
			"not help", wording.Plural(toAdd, "gateway"), b.GetNodeId())
	}
	return fmt.Sprintf("send fewer clients to %s and more to the other gateways, or give it more CPU", b.GetNodeId())
}
