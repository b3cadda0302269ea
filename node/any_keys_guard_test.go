package node

import (
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/node/internal/entry"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// transaction returns a first attempt for the home's primary. The first part must have the key c.a.
func (c *trapped) transaction(parts ...*kringv1.Request_Part) *kringv1.Request {
	return &kringv1.Request{
		Op: kringv1.Op_OP_TRANSACT, Key: c.a, Parts: parts, RequestId: []byte("request 12345678"), Attempt: 1,
		Partition: uint32(homePartition), Epoch: uint64(c.coordinator.current().Partitions[homePartition].Epoch),
	}
}

func partOf(op kringv1.Op, key []byte, condition *kringv1.Condition) *kringv1.Request_Part {
	return &kringv1.Request_Part{Op: op, Key: key, Condition: condition}
}

// TestVirtualTransactionBeforeThePartitionMap: a session reads the number of partitions once for each frame. If the first
// partition map arrives after that, the node must not store all keys of a transaction in its home.
func TestVirtualTransactionBeforeThePartitionMap(t *testing.T) {
	withTraps(t, anyKeys, func(t *testing.T, c *trapped) {
		s, r := &session{node: c.primary(homePartition).node}, &request{mutation: new(mutation)}
		refusal := s.admit(r, c.transaction(partOf(kringv1.Op_OP_PUT, c.a, nil), partOf(kringv1.Op_OP_PUT, c.b,
			nil)), 0)
		s.node.releaseInFlight(r)
		require.NotNil(t, refusal, "the entry of the home has %d keys", len(r.mutation.entry.Parts))
		require.Equal(t, kverr.Unavailable, refusal.Code)
	})
}

// TestVirtualRetryWithOtherKeys: a faulty client uses the ID of a running request for another transaction. The node survives.
func TestVirtualRetryWithOtherKeys(t *testing.T) {
	withTraps(t, anyKeys, func(t *testing.T, c *trapped) {
		const put = kringv1.Op_OP_PUT
		absent := &kringv1.Condition{IfAbsent: true}
		first := c.transaction(partOf(put, c.a, absent), partOf(put, c.b, absent))
		second := c.transaction(partOf(put, c.a, nil), partOf(put, c.b, nil))
		second.Attempt = 2

		stopped, resume := c.stopAt(entry.OpPrepare)
		answers := make(chan kverr.Code, 2)
		for _, req := range []*kringv1.Request{first, second} {
			go func() {
				resp, err := c.primary(homePartition).node.Single(t.Context(), req)
				answers <- max(resp.GetCode(), kverr.CodeOf(err))
			}()
			<-stopped
		}
		require.Equal(t, kverr.OutcomeUnknown, <-answers)
		written := inBackground(func() error { // the condition on c.a now fails
			_, err := c.cl.Put(t.Context(), c.a, nil)
			return err
		})
		require.NoError(t, <-written)
		resume()
		require.Equal(t, kverr.PreconditionFailed, <-answers)
		c.nothingPending()
	})
}

// TestVirtualUnreadReadsUnderLocks: the values of other partitions arrive after the session has accepted the whole frame. If
// the client does not read its answers, the node keeps only a limited amount of them.
func TestVirtualUnreadReadsUnderLocks(t *testing.T) {
	withTraps(t, anyKeys, func(t *testing.T, c *trapped) {
		const size = 4 << 20
		_, err := c.cl.Put(t.Context(), c.b, make([]byte, size))
		require.NoError(t, err)
		n, frame := c.primary(homePartition).node, new(kringv1.BatchRequest)
		for range n.cfg.MaxInFlightBytes/size + 4 {
			frame.Requests = append(frame.Requests, c.transaction(partOf(kringv1.Op_OP_GET, c.a, nil), partOf(kringv1.Op_OP_GET, c.b, nil)))
		}
		s := &session{node: n, sending: true} // as if the client had blocked a send
		s.sentCond.L = &s.mu
		var handling sync.WaitGroup
		handling.Go(func() { s.handleFrame(frame) })
		defer handling.Wait()
		defer s.close()
		kept, last := 0, kverr.Code(0)
		await.Until(t, "all requests are answered", func() bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			if len(s.sendQueue) < len(frame.Requests) {
				return false
			}
			kept, last = s.sendQueueBytes, s.sendQueue[len(s.sendQueue)-1].response.GetCode()
			return true
		})
		require.Less(t, kept, n.cfg.MaxInFlightBytes+2*size)
		require.Equal(t, kverr.Busy, last)
	})
}

// TestSizeOfTransaction: attributes and conditions can make up nearly all of a transaction.
func TestSizeOfTransaction(t *testing.T) {
	const size = 8 << 10
	for _, part := range []*kringv1.Request_Part{
		{Value: make([]byte, size)},
		{Attributes: &kringv1.Attributes{Metadata: map[string]string{"name": strings.Repeat("x", size)}}},
		{Condition: &kringv1.Condition{IfNotVersions: make([]uint64, size)}},
	} {
		require.GreaterOrEqual(t, requestBytes(&kringv1.Request{Parts: []*kringv1.Request_Part{part}}), size)
	}
}
