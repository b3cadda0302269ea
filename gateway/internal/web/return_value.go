package web

import (
	"context"
	"net/http"
	"time"

	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// With return_value, a delete or a touch answers like a read. It needs no further right, because the right to write a
// key includes the right to read it.

const returnValueParameter = "return_value"

var (
	headerValueNoStore   = []string{"no-store"}
	errReturnIfCondition = kverr.New(kverr.BadRequest, "return_value takes no condition: leave out one of them")
)

// mutateAndReturn runs a write that returns the value, and sends that value as GET does. The client charges the value
// before it writes, so a wait for memory never repeats a write.
func (srv *Server) mutateAndReturn(
	x *exchange.Exchange, m *mutation, write func(context.Context) (client.Value, error),
) error {
	if !m.conditions.IsZero() {
		return errReturnIfCondition
	}
	v, err := exchange.AdmitAndRead(x, m.timeout, 1, func(ctx context.Context) (client.Value, int, error) {
		v, err := write(ctx)
		x.ClusterLatency = time.Since(x.Started)
		return v, len(v.Value), err
	})
	x.SetServedBy(&v.Result)
	if err != nil {
		return err
	}
	x.SetETag(v.Version)
	if v.TTL > 0 {
		x.SetSecondsHeader("Kring-Ttl", v.TTL)
	}
	header := x.Header()
	header["Cache-Control"] = headerValueNoStore
	header["Content-Security-Policy"] = headerValueSandbox
	setAttributes(header, &v.Attributes)
	x.Answer(http.StatusOK, v.Value)
	return nil
}
