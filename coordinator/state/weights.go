package state

import (
	"cmp"
	"fmt"

	"github.com/kringdb/kring/internal/wording"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// setPartitionWeights applies the command. Only the planner needs the weights, so they are no part of the partition map.
func (s *State) setPartitionWeights(c *kringv1.Weights) error {
	for _, skew := range []*kringv1.Skew{c.GetLoad(), c.GetBytes()} {
		if len(skew.GetPartitions()) != len(skew.GetWeights()) {
			return kverr.Newf(kverr.BadRequest, "%d weights for %d partitions", len(skew.GetWeights()), len(skew.GetPartitions()))
		}
		if len(skew.GetNearNodes()) != len(skew.GetNearWeights()) {
			return kverr.Newf(kverr.BadRequest, "%d weights for %d nodes", len(skew.GetNearWeights()), len(skew.GetNearNodes()))
		}
	}
	s.Weights = &kringv1.Weights{Load: cmp.Or(c.GetLoad(), s.Weights.GetLoad()), Bytes: cmp.Or(c.GetBytes(), s.Weights.GetBytes())}
	s.recordSkewEvent(c.GetLoad(), "hot", "requests", "primaries")
	s.recordSkewEvent(c.GetBytes(), "large", "bytes", "copies")
	return nil
}

func (s *State) recordSkewEvent(skew *kringv1.Skew, heavy, quantity, follower string) {
	if skew == nil {
		return
	}
	var sum float64
	for _, weight := range skew.GetWeights() {
		sum += float64(weight)
	}
	count := len(skew.GetPartitions())
	text := fmt.Sprintf("%s are balanced by %s: %s with %.0f%% of them", follower, quantity, wording.Plural(count, heavy+" partition"), 100*sum/ring.WholeWeight)
	if count == 0 {
		text = fmt.Sprintf("%s are balanced by their number: no partition is %s", follower, heavy)
	}
	if len(skew.GetNearNodes()) > 0 {
		text += "; nodes with more near reads get fewer"
	}
	s.recordEvent(&kringv1.Event{Type: kringv1.Event_TYPE_REBALANCE, Count: uint32(count), Text: text})
}

// SetWeights returns the command that replaces the parts of the weights that w has.
func SetWeights(w *kringv1.Weights) *kringv1.CoordinatorCommand {
	return &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_SetWeights{SetWeights: w}}
}
