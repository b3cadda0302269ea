package client

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/proto/codec"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// TestTransactionsOfAttributesFitIntoFrames: attributes can make up nearly all of a transaction. A frame above the limit of
// gRPC would break the stream for all its requests.
func TestTransactionsOfAttributesFitIntoFrames(t *testing.T) {
	attributes := WithAttributes(Attributes{Metadata: map[string]string{"name": strings.Repeat("x", 8<<10)}})
	ops := make([]Op, 1024)
	for i := range ops {
		ops[i] = Op{Key: fmt.Appendf(nil, "key-%d", i), Options: []Option{attributes}}
	}
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t)
		for range 3 {
			q, w := &call{op: kringv1.Op_OP_TRANSACT}, &waiter{done: make(chan struct{}, 1), deadline: time.Now().Add(time.Hour)}
			require.NoError(t, q.addParts(ops))
			new(Client).initRequest(w, q)
			go s.stream.do(t.Context(), w)
		}
		synctest.Wait()
		require.LessOrEqual(t, (<-s.next().frames).SizeVT(), codec.MaxMessageBytes)
	})
}
