package sweep

import (
	"context"
	"iter"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// headless is a cluster with one anchor, whose head has expired. It notes the sweeper's verdict.
type headless struct {
	Cluster
	fence, afterScan ring.Fence
	condemned        bool
}

func (*headless) Level() (uint32, bool) { return ring.NewestLevel, true }
func (c *headless) Fence() ring.Fence   { return c.fence }

func (c *headless) Scan(context.Context, client.Range) iter.Seq2[client.Item, error] {
	return func(yield func(client.Item, error) bool) {
		c.fence = c.afterScan
		yield(client.Item{Key: []byte(tree.NewName("k").AnchorKey()), Value: tree.Anchor{Key: "k"}.Encode()}, nil)
	}
}

func (*headless) Get(context.Context, []byte, ...client.Option) (client.Value, error) {
	return client.Value{}, client.ErrNotFound
}

func (c *headless) Put(context.Context, []byte, []byte, ...client.Option) (client.Result, error) {
	c.condemned = true
	return client.Result{}, client.ErrPreconditionFailed
}

// In a standby, the renewal of the head may still be in transfer.
func TestStandbyKeepsThePagesOfAnExpiredHead(t *testing.T) {
	standby := ring.Fence{Mode: ring.FenceStandby}
	for _, c := range []*headless{{}, {fence: standby}, {afterScan: standby}} {
		open := *c == headless{}
		_, err := New(c, func(float64) {}).Sweep(t.Context(), "")
		require.NoError(t, err)
		require.Equal(t, open, c.condemned)
	}
}
