package view

import (
	"github.com/kringdb/kring/gateway/api"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func viewUtilization(u *kringv1.Utilization) *api.Utilization {
	if u == nil {
		return nil
	}
	return &api.Utilization{CPUPercent: u.CpuPercent, DiskPercent: u.DiskPercent, SpacePercent: u.SpacePercent}
}

func viewBottleneck(b *kringv1.Bottleneck) *api.Bottleneck {
	if b == nil {
		return nil
	}
	return &api.Bottleneck{
		Node: b.GetNodeId(), Resource: b.GetResource(), Percent: b.GetPercent(),
		SharedWith: int(b.GetSharedWith()), Waiting: b.GetWaiting(),
	}
}

func viewCapacity(c *kringv1.Capacity) *api.Capacity {
	if c == nil {
		return nil
	}
	v := &api.Capacity{
		Busiest: viewBottleneck(c.GetBusiest()), AfterLoss: viewBottleneck(c.GetAfterLoss()), LostNode: c.GetLostNode(),
		NodesToAdd: int(c.GetNodesToAdd()), UnknownNodes: int(c.GetUnknownNodes()),
		Gateway: viewBottleneck(c.GetGateway()),
	}
	v.Summary = v.Text()
	return v
}

// Preview returns the answer to a dry run.
func Preview(op *kringv1.Operation, p *kringv1.OperationPlan) api.Preview {
	v := api.Preview{Plan: Plan(op, p), Overload: p.GetVerdict().GetOverload()}
	for _, n := range p.GetNodes() {
		v.Utilization = append(v.Utilization, api.UtilizationChange{
			Node:   n.GetNodeId(),
			Before: viewUtilization(n.GetUtilizationBefore()),
			After:  viewUtilization(n.GetUtilizationAfter()),
		})
	}
	return v
}
