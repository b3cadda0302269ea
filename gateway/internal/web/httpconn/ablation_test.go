package httpconn

import (
	"context"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/testkit/ablation"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

func TestAblations(t *testing.T) {
	slowtest.Mark(t)
	ablation.Run(t, "server.go", []ablation.Case{
		{Factor: "idleTurns", Off: ablation.Set(&idleTurns, 1), Load: closedWhileOthersMakeRoom},
		{Factor: "firstProbe", Off: ablation.Set(&firstProbe, 0), Load: probesWithin(400 * time.Millisecond)},
		{Factor: "probeGrowth", Off: ablation.Set(&probeGrowth, 1), Load: probesWithin(2 * time.Second)},
	})
}

// countedConn counts what the gateway does to it.
type countedConn struct {
	net.Conn
	written, closed float64
}

func (c *countedConn) Write(p []byte) (int, error) {
	c.written += float64(len(p))
	return len(p), nil
}

func (c *countedConn) Close() error {
	c.closed = 1
	return nil
}

// probesWithin counts the bytes that a waiting upload uses up. Without a byte, the gateway cannot see its client leave.
func probesWithin(wait time.Duration) func(*testing.T) float64 {
	return func(*testing.T) float64 {
		counted, began := &countedConn{}, time.Now()
		for gone := (&Conn{Conn: counted}).ClientGoneDuringUpload(began); time.Since(began) < wait; synctest.Wait() {
			<-time.After(50 * time.Millisecond)
			gone()
		}
		return counted.written
	}
}

// closedWhileOthersMakeRoom has a connection that its pool does not use for 3 s.
func closedWhileOthersMakeRoom(t *testing.T) float64 {
	slots, idle := core.NewSlots(1, 1), &countedConn{}
	p := &connEntry{slot: slots.TryAcquire("pool")}
	p.state.Store(int32(http.StateIdle))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	pending, err := slots.Enqueue(ctx, "pool", nil)
	require.NoError(t, err)
	go func() {
		_, err := pending.AwaitSlot("pool", nil)
		assert.ErrorIs(t, err, context.Canceled)
	}()
	l := &listener{ctx: ctx, Server: &Server{core: &core.Core{ConnSlots: slots}, openConns: map[net.Conn]*connEntry{idle: p}}}
	go l.closeIdleLoop()
	for range 30 {
		l.yieldedSlots.Add(1)
		<-time.After(100 * time.Millisecond)
		synctest.Wait()
	}
	return idle.closed
}
