package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// TestUnknownLevelIsNoLowLevel checks that a client retries at a node that has no partition map yet.
func TestUnknownLevelIsNoLowLevel(t *testing.T) {
	n, touch := &Node{}, &kringv1.Request{Op: kringv1.Op_OP_TOUCH}
	require.Equal(t, kverr.Unavailable, n.checkClusterLevel(&request{}, touch).Code)
	n.table.Store(&ring.Table{})
	require.Equal(t, kverr.UpgradeFirst, n.checkClusterLevel(&request{}, touch).Code)
}
