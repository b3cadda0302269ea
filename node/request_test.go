package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// TestAnUnknownCommitPointStaysUnknown: 0 means that the client does not know the commit point, and must stay 0.
// Otherwise a repeat could be executed a second time, if the node no longer remembers the first attempt.
func TestAnUnknownCommitPointStaysUnknown(t *testing.T) {
	for _, known := range []uint64{0, 7} {
		r := &request{mutation: &mutation{}}
		p := r.proposal(&kringv1.Request{RequestId: make([]byte, len(entry.RequestID{})), Attempt: 2, KnownCommitted: known}, 0)
		require.Equal(t, known, p.KnownCommitted)
	}
}
