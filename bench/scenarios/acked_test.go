package scenarios

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/proto/kverr"
)

func TestAuditAllowsOnlyDeletedAndExpiringKeysToBeAbsent(t *testing.T) {
	writes := newAckedWrites()
	for _, o := range []bench.Observation{
		{Kind: bench.OpPut, Key: []byte("lost"), Version: 1},
		{Kind: bench.OpPut, Key: []byte("deleted"), Version: 2},
		{Kind: bench.OpDelete, Key: []byte("deleted"), Err: kverr.New(kverr.OutcomeUnknown, "")},
		{Kind: bench.OpPutTTL, Key: []byte("expired"), Version: 3},
	} {
		writes.observe(o)
	}
	lost, findings, err := writes.audit(t.Context(), bench.NewMemory(), nil)
	require.NoError(t, err)
	require.EqualValues(t, 1, lost)
	require.Contains(t, findings[0], "lost")
}
