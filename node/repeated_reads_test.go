package node

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/access"
)

func TestARepeatedReadCountsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n Node // it has no meter, so observe must not count the first try
		token := &kringv1.Token{Name: "anonymous", Write: [][]byte{[]byte("k")}, RequestsPerSecond: 1}
		access.Learn(&n.accessList, &kringv1.HeartbeatResponse{Access: &kringv1.AccessList{Version: 1, Tokens: []*kringv1.Token{token}}})
		s := &session{node: &n, caller: &caller{node: &n}}
		repeat := func(op kringv1.Op) kverr.Code {
			return kverr.CodeOf(s.caller.authorize(&kringv1.Request{Op: op, Key: []byte("k"), RepeatsRead: true}))
		}
		first := &request{req: &kringv1.Request{Op: kringv1.Op_OP_GET, Key: []byte("k"), ReadLimit: 1}}
		require.NoError(t, s.caller.authorize(first.req))
		first.response.Code = kverr.ValueTooLarge
		s.recordTraffic(first)
		require.Equal(t, kverr.RateLimited, repeat(kringv1.Op_OP_PUT))
		require.Zero(t, repeat(kringv1.Op_OP_GET))
		require.Equal(t, kverr.RateLimited, repeat(kringv1.Op_OP_GET))
	})
}
