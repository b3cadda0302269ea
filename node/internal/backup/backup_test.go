package backup

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func TestPositionsWaitForTheStore(t *testing.T) {
	var applied uint64
	s := New(Config{Position: func(id ring.PartitionID) (replica.Position, bool) {
		if id == 0 {
			return replica.Position{}, false // another node has taken it over
		}
		applied++
		return replica.Position{Applied: applied}, true
	}})
	require.NoError(t, s.AwaitApplied(t.Context(), []*kringv1.BackupPosition{{Seq: 9}, {Partition: 1, Seq: 3}}))
	require.EqualValues(t, 3, applied)

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	require.Error(t, s.AwaitApplied(ended, []*kringv1.BackupPosition{{Partition: 1, Seq: 1 << 40}}))
}
