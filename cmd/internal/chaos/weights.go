package chaos

import (
	"context"
	"crypto/rand"
	"slices"

	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/gateway/api"
)

var _ faults.Weights = (*Cluster)(nil)

// SetWeight implements faults.Weights.
func (c *Cluster) SetWeight(ctx context.Context, id string, weight uint32) error {
	_, err := c.rest.StartOperation(ctx, api.OperationRequest{Kind: "set_weight", Node: id, Weight: weight}, rand.Text())
	return err
}

// Moving implements faults.Weights.
func (c *Cluster) Moving(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	all, err := c.rest.Operations(ctx)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(all.Operations, func(o api.Operation) bool { return o.Kind == "set_weight" && o.Ended == nil }), nil
}
