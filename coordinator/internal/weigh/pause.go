package weigh

import (
	"slices"

	"google.golang.org/protobuf/proto"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// EffectiveLimits returns the operator's limits as they apply to the plan now. A join or a new weight of a node moves copies for balance. So a
// pause of the balance holds such moves only while no operation runs.
func EffectiveLimits(set *kringv1.Rebalance, open []*kringv1.Operation) *kringv1.Rebalance {
	runs := func(op *kringv1.Operation) bool {
		return op.GetState() == kringv1.OperationState_OPERATION_STATE_RUNNING
	}
	if !set.GetBalancePaused() || !slices.ContainsFunc(open, runs) {
		return set
	}
	limits := proto.CloneOf(set)
	limits.BalancePaused = false
	return limits
}
