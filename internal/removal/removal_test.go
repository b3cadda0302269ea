package removal

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/proto/kverr"
)

func TestOnlyARemovalIsARefusal(t *testing.T) {
	received := kverr.FromGRPC(kverr.ToGRPC(Refusal("n4")))
	require.True(t, IsRefusal(errors.Join(fmt.Errorf("node: %w", received), errors.New("close"))))
	require.True(t, IsRefusal(kverr.New(kverr.WrongStore,
		"node n4 was removed from the cluster, and this data directory (store 1f) with it")), "from 0.13.0")
	require.False(t, IsRefusal(kverr.New(kverr.WrongStore, "this data directory is node n1's")))
	require.False(t, IsRefusal(nil))
}
