package admission

import "context"

type (
	admittedKey  struct{}
	callerKey    struct{}
	turnKey      struct{}
	meterKey     struct{}
	readAheadKey struct{}
	costlyKey    struct{}
)

// WithAdmitted returns a context for the calls of a server that has gates of its own. The Go client lets those calls
// pass.
func WithAdmitted(ctx context.Context) context.Context {
	return context.WithValue(ctx, admittedKey{}, true)
}

// Admitted reports whether ctx comes from WithAdmitted.
func Admitted(ctx context.Context) bool { return ctx.Value(admittedKey{}) != nil }

// WithTurn returns a context whose calls tell t what the nodes grant, and end it if they must wait.
func WithTurn(ctx context.Context, t *Turn) context.Context {
	return context.WithValue(ctx, turnKey{}, t)
}

// TurnOf returns the turn of WithTurn, or nil.
func TurnOf(ctx context.Context) *Turn {
	t, _ := ctx.Value(turnKey{}).(*Turn)
	return t
}

// callerContext takes one allocation, where context.WithValue would take two.
type callerContext struct {
	context.Context //nolint:containedctx // it is a context
	caller          Caller
}

func (c *callerContext) Value(key any) any {
	if key == (callerKey{}) {
		return &c.caller
	}
	return c.Context.Value(key)
}

// WithCaller returns a context whose calls use the shares of caller.
func WithCaller(ctx context.Context, caller Caller) context.Context {
	return &callerContext{ctx, caller}
}

// CallerOf returns the caller of WithCaller, or the zero Caller.
func CallerOf(ctx context.Context) Caller {
	if caller, ok := ctx.Value(callerKey{}).(*Caller); ok {
		return *caller
	}
	return Caller{}
}

// ShareHeader is the gRPC metadata with which a gateway tells its clients apart for a node's queues.
const ShareHeader = "kring-share"

// WithMeter returns a context whose reads report the bytes of their values to fits. If that returns false, the read
// fails. A negative number returns bytes that were reported before. fits must be safe for concurrent use.
func WithMeter(ctx context.Context, fits func(bytes int) bool) context.Context {
	return context.WithValue(ctx, meterKey{}, fits)
}

// ChargeBytes counts bytes with the meter of ctx, if it has one. It reports whether the read may continue.
func ChargeBytes(ctx context.Context, bytes int) bool {
	fits, ok := ctx.Value(meterKey{}).(func(int) bool)
	return !ok || fits(bytes)
}

// CanFitBytes reports whether a value of this size may be requested. A meter keeps the memory for it.
func CanFitBytes(ctx context.Context, bytes int) bool {
	return ChargeBytes(ctx, bytes) && ChargeBytes(ctx, -bytes)
}

// WithReadAhead returns a context whose listings charge the answers of nodes to b. They never wait for it.
func WithReadAhead(ctx context.Context, b *Budget) context.Context {
	return context.WithValue(ctx, readAheadKey{}, b)
}

// ReadAheadOf returns the budget of WithReadAhead, or nil.
func ReadAheadOf(ctx context.Context) *Budget {
	b, _ := ctx.Value(readAheadKey{}).(*Budget)
	return b
}

// WithCostlyScanWait returns a context whose listings call wait once a node has found them costly, before it reads their keys.
func WithCostlyScanWait(ctx context.Context, wait func() bool) context.Context {
	return context.WithValue(ctx, costlyKey{}, wait)
}

// QueuesCostly reports whether ctx comes from WithCostlyScanWait.
func QueuesCostly(ctx context.Context) bool { return ctx.Value(costlyKey{}) != nil }

// AwaitCostlyScan reports whether a costly listing may continue.
func AwaitCostlyScan(ctx context.Context) bool {
	wait, ok := ctx.Value(costlyKey{}).(func() bool)
	return !ok || wait()
}
