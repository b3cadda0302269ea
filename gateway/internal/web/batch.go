package web

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/gateway/internal/web/httpconn"
	"github.com/kringdb/kring/gateway/internal/web/jsonout"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/inorder"
	"github.com/kringdb/kring/internal/parse"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

const (
	maxBatchLinesInFlight = 256                  // operations of one request in progress; more delay other clients
	maxBatchBytesInFlight = 4 << 20              // what they hold, unless the gateway has little memory
	lineOverheadBytes     = core.SmallValueBytes // the goroutine of a line in progress, and later its small answer
	maxLineNumberDigits   = 20                   // length of a line number in an idempotency key
	// batchTickInterval is how often a batch that waits sends its answers, and checks its client.
	batchTickInterval = 250 * time.Millisecond
)

var errBatchStopping = kverr.New(kverr.Unavailable, "this gateway is stopping: send the rest to another one")

// batch is one request of POST /v1/batch. One goroutine reads lines and starts their operations. The handler's goroutine
// writes the answers, in the order of the lines.
//
// No answer leaves while lines are still arriving: see mayAnswer.
type batch struct {
	server           *Server
	exchange         *exchange.Exchange
	caller           *core.Caller
	admissionCaller  admission.Caller
	control          *http.ResponseController
	lines            *lineReader
	maxBytesInFlight int64 // bytes that operations in progress may hold
	timeout          time.Duration
	idempotencyKey   string
	duplex           bool // the client has sent api.DuplexHeader
	answerOptions

	lineMemory      core.MemoryCharge // charged to Core.BodyMemory: the lineCost of each line in progress
	readAheadMemory core.MemoryCharge // charged to Core.ReadAheadMemory: values that wait for the answers of earlier lines
	heldMemory      core.MemoryCharge // charged to Core.HeldMemory: all that waits for the end of the upload
	liveness        clientLiveness
	upload          *upload
	startedLines    atomic.Uint64
	readErr         error            // why reading stopped early; set before the last answer is due
	failures        inorder.Failures // is used only with an idempotency key

	heldAnswers    spool        // answers that wait for the end of the upload
	pendingAnswers jsonout.Text // answers that follow heldAnswers
	total          api.BatchTotal
}

// answerOptions says which lines the answer to a batch or a transaction has.
type answerOptions struct {
	quiet             bool // only the failed lines
	summary           bool // the last line has the totals
	withCurrentValues bool // a 412 has the values
}

// batchAnswer is the encoded answer to one line.
type batchAnswer struct {
	text      []byte
	err       *kverr.Error       // nil: the line has succeeded
	value     []byte             // the result of a get; text has its placeholder
	charge    *core.MemoryCharge // has core.ChargedBytes(len(value)) for it
	lineCost  int                // its part of batch.lineMemory
	delivered chan struct{}      // closed by appendAnswer
}

// postBatch serves POST of /v1/batch.
func (srv *Server) postBatch(x *exchange.Exchange, r *http.Request) error {
	q, err := exchange.ParseQuery(r.URL.RawQuery, "atomic", "quiet", "summary", "timeout", "current")
	if err != nil {
		return err
	}
	atomic, atomicErr := q.Bool("atomic")
	quiet, quietErr := q.Bool("quiet")
	summary, summaryErr := q.Bool("summary")
	current, currentErr := q.Bool("current")
	if err := cmp.Or(atomicErr, quietErr, summaryErr, currentErr); err != nil {
		return err
	}
	form := answerOptions{quiet: quiet, summary: summary || quiet, withCurrentValues: current}
	if atomic {
		return srv.postAtomic(x, r, q, form)
	}
	if current {
		return kverr.New(kverr.BadRequest, "current= is for single writes and transactions: add atomic=true")
	}
	b := &batch{
		server: srv, exchange: x, answerOptions: form, caller: srv.core.Caller(exchange.TokenOf(r)), control: http.NewResponseController(x.ResponseWriter),
	}
	if b.timeout, err = x.Timeout(q); err != nil {
		return err
	}
	if err := exchange.CheckIdempotencyKey(r.Header["Idempotency-Key"]); err != nil {
		return err
	}
	if text := r.Header.Get(api.DuplexHeader); text != "" {
		if b.duplex, err = parse.Bool(text); err != nil {
			return kverr.Newf(kverr.BadRequest, "%s must be true or false", api.DuplexHeader)
		}
	}
	b.idempotencyKey = r.Header.Get("Idempotency-Key")
	if len(b.idempotencyKey) > client.MaxIdempotencyKeyBytes-maxLineNumberDigits-1 {
		return kverr.Newf(kverr.BadRequest, "Idempotency-Key has %d bytes: for a batch at most %d, because the line number is added",
			len(b.idempotencyKey), client.MaxIdempotencyKeyBytes-maxLineNumberDigits-1)
	}
	if r.ContentLength == 0 {
		return kverr.Newf(kverr.BadRequest, "the body is empty: send one JSON object on each line, such as %s", exampleLine)
	}
	b.maxBytesInFlight = min(maxBatchBytesInFlight, max(srv.core.Limits.MaxBodyBytes/4, 1))
	b.admissionCaller = admission.Caller{Client: x.Caller.Client, Backpressured: true}
	b.lineMemory = core.MemoryCharge{Memory: srv.core.BodyMemory, Caller: b.admissionCaller}
	b.readAheadMemory = core.MemoryCharge{Memory: srv.core.ReadAheadMemory, Caller: b.admissionCaller}
	b.heldMemory = core.MemoryCharge{Memory: srv.core.HeldMemory, Caller: b.admissionCaller}
	defer b.heldMemory.Close()
	defer b.lineMemory.Close()
	defer b.readAheadMemory.Close()
	x.Memory.Caller, b.pendingAnswers.MaxInlineBytes = b.admissionCaller, streamWriteBytes
	b.heldAnswers.memory, b.failures.Reserve = &b.heldMemory, x.Memory.TryAdd
	x.ObservedPerLine = true
	return b.serve(r)
}

func (b *batch) serve(r *http.Request) error {
	// Otherwise, net/http would read the rest of the body, without a deadline, before it sends an early answer.
	if err := b.control.EnableFullDuplex(); err != nil && !errors.Is(err, http.ErrNotSupported) {
		return err
	}
	b.exchange.TakeOverBody()
	b.exchange.IsStreaming = true
	ctx := admission.WithCaller(context.WithoutCancel(r.Context()), b.admissionCaller)
	ctx, endLines := context.WithCancelCause(ctx)
	defer endLines(nil)
	reading, endReading := context.WithCancelCause(ctx)
	defer endReading(nil)
	b.upload, b.liveness = newUpload(r.Body, b.control, &b.heldMemory, endReading), newClientLiveness(r)
	b.lines = newLineReader(b.upload, maxLineBytes(&b.server.core.Limits))
	header := b.exchange.Header()
	header["Content-Type"] = []string{ndjson}
	header["Cache-Control"] = []string{"no-store"}
	header["X-Accel-Buffering"] = []string{"no"} // proxies must not buffer the stream

	// A gateway that stops takes no more lines. It ends those that it has while there is still time to answer them.
	over := make(chan struct{})
	var stopping sync.WaitGroup
	stopping.Go(func() {
		select {
		case <-b.server.core.ShuttingDown():
			b.upload.stop(errBatchStopping)
		case <-over:
			return
		}
		select {
		case <-time.After(b.server.core.Limits.StopTimeout / 2):
			endLines(errBatchStopping)
		case <-over:
		}
	})
	unwatch := sync.OnceFunc(func() { close(over); stopping.Wait() })
	defer unwatch()

	// The end of the body's time would cancel the context of the request. Lines that have arrived are carried out anyway,
	// until checkClient finds that the client has left.
	limit := inorder.Limit{Tasks: maxBatchLinesInFlight, Bytes: b.maxBytesInFlight, IdleInterval: batchTickInterval}
	err := inorder.Run(ctx, limit,
		func(yield func(inorder.Task[batchAnswer]) bool) {
			b.readErr = b.stopReadingOnError(b.yieldTasks(reading, yield))
		},
		func(a batchAnswer) error { return b.stopReadingOnError(b.appendAnswer(reading, &a)) },
		func() error { return b.stopReadingOnError(b.whileWaiting()) })
	b.upload.wait()
	//nolint:errorlint // only Run's own error says that it has delivered all answers
	if err == nil || err == ctx.Err() {
		err = b.finish()
	}
	if err != nil {
		b.server.exchanges.UnsentAnswers.Inc() // the client has disconnected, or does not read
		unwatch()                              // it sets deadlines, too
		httpconn.CloseIncomplete(b.exchange.Request)
		panic(http.ErrAbortHandler)
	}
	return nil
}

// awaitMemory waits for further bytes of a charge, at least as long as the client may pause.
func (b *batch) awaitMemory(ctx context.Context, c *core.MemoryCharge, bytes int) error {
	if err := c.WaitAdd(ctx, admission.Request{Cost: bytes, Deadline: time.Now().Add(max(b.timeout, batchIdleTimeout))}); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// stopReadingOnError ends the reading of the body after an error.
func (b *batch) stopReadingOnError(err error) error {
	if err != nil {
		b.upload.stop(err)
	}
	return err
}

// yieldTasks yields one task for each line. It returns why it has stopped before the end of the body.
func (b *batch) yieldTasks(ctx context.Context, yield func(inorder.Task[batchAnswer]) bool) error {
	var line *core.MemoryCharge
	defer func() { line.Close() }()
	b.lines.reserveMemory = func(size int) error { return b.awaitMemory(ctx, line, size-line.Used()) }
	first := make(chan struct{}) // closed once all earlier lines are answered
	for close(first); ; {
		line = &core.MemoryCharge{Memory: b.server.core.BodyMemory, Caller: b.admissionCaller}
		text, err := b.lines.next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		taken := make(chan struct{})
		task := b.taskOf(ctx, text, line, first, taken)
		if task.Run == nil {
			line.Close()
			continue
		}
		if cost := lineCost(len(text)); !b.lineMemory.TryAdd(cost) { // the lines then run one at a time
			select {
			case <-first:
			case <-ctx.Done():
			}
			b.lineMemory.Add(cost)
		}
		b.startedLines.Add(1)
		if !yield(task) {
			b.lines.number-- // the line has not run
			return context.Cause(ctx)
		}
		first = taken
	}
}

// lineCost returns the memory of a line in progress that its own charge does not cover. That charge ignores a short
// line, although its key or value is copied several times.
func lineCost(size int) int { return lineOverheadBytes + 3*min(size, core.SmallValueBytes) }

// taskOf returns the task of a line, which closes its memory. A malformed line fails alone. Run is nil for a line that
// gets no answer.
func (b *batch) taskOf(
	ctx context.Context, text []byte, memory *core.MemoryCharge, first, taken chan struct{},
) inorder.Task[batchAnswer] {
	number, task := b.lines.number, inorder.Task[batchAnswer]{Bytes: int64(len(text))}
	op, err := parseLine(text, b.exchange.Request, &b.server.core.Limits)
	switch {
	case err != nil:
	case op == nil:
		return task
	case op.kind == client.OpCheck:
		err = kverr.New(kverr.BadRequest, "check is for ?atomic=true only")
	case op.returnsValue && b.quiet:
		err = kverr.New(kverr.BadRequest, "quiet=true would drop the value that return_value asks for: leave out one")
	case op.kind == client.OpDeletePrefix && b.idempotencyKey != "":
		err = errPrefixOptions
	default:
		task.Key, task.Exclusive = string(op.key), op.kind == client.OpDeletePrefix
		task.Pipelined = op.isSingleWrite()
		op.countedAgainstRate = b.idempotencyKey != "" && b.awaitRate(ctx, first)
	}
	cost := lineCost(len(text))
	task.Run = func(ctx context.Context) (answer batchAnswer) {
		defer memory.Close()
		if err != nil {
			answer = failedLine(number, kverr.As(err), false)
		} else {
			answer = b.runLine(ctx, number, op, first)
		}
		answer.delivered, answer.lineCost = taken, cost
		return answer
	}
	return task
}

// awaitRate waits until the token's rate allows a line, and reports whether it has counted the line. A batch with an
// idempotency key can only be repeated as a whole, so if its lines failed instead, each retry would fail at the same
// line. first is closed once all earlier lines are answered, and those that were replayed have returned their share.
func (b *batch) awaitRate(ctx context.Context, first <-chan struct{}) bool {
	for {
		err := b.caller.CheckRate()
		if kverr.CodeOf(err) != kverr.RateLimited {
			return err == nil
		}
		var refilled <-chan time.Time
		if first == nil {
			refilled = time.After(kverr.As(err).RetryAfter)
		}
		select {
		case <-first:
			first = nil
		case <-refilled:
		case <-ctx.Done():
			return false
		}
	}
}

// isSingleWrite reports whether the line is one write of the client. A part of a tree takes several, and
// a write that returns the value reads first.
func (op *lineOp) isSingleWrite() bool {
	isPart := len(op.options) > 0 && tree.IsPart(client.AskedBy(op.options...).Attributes.ContentType)
	return op.kind != client.OpGet && op.kind != client.OpDeletePrefix && !isPart && !op.returnsValue
}

// runLine runs a line. first is closed once all earlier lines are answered.
func (b *batch) runLine(ctx context.Context, number uint64, op *lineOp, first <-chan struct{}) (answer batchAnswer) {
	defer b.observe(op, &answer, time.Now())
	if op.kind == client.OpGet {
		answer = b.runGet(ctx, number, op, first)
	} else {
		answer = b.runWrite(ctx, number, op, first)
	}
	if answer.err != nil && answer.err.Code == kverr.Canceled { // or the client has left, and reads no answer
		return failedLine(number, errBatchStopping, false)
	}
	return answer
}

// runWrite keeps the order of a key's writes also across the retries of a batch with an idempotency key.
func (b *batch) runWrite(ctx context.Context, number uint64, op *lineOp, first <-chan struct{}) batchAnswer {
	answer := inorder.Pipeline(ctx, func() batchAnswer {
		if err := b.failures.Check(ctx, op.key, number); err != nil {
			return failedLine(number, err, false)
		}
		if op.returnsValue {
			return b.runGet(ctx, number, op, first)
		}
		return b.admitAndRun(ctx, number, op)
	})
	if b.idempotencyKey == "" || answer.err == nil {
		return answer
	}
	// The last part of a tree is a transaction, whose refusal the cluster does not remember.
	if code := answer.err.Code; !inorder.IsRepeatable(code) || code == kverr.PreconditionFailed && !op.isSingleWrite() {
		b.failures.Record(op.key, number, answer.err)
	}
	return answer
}

// runGet reads ahead if the gateway can spare the memory, and otherwise once first is closed. It also runs the writes
// that return a value.
func (b *batch) runGet(ctx context.Context, number uint64, op *lineOp, first <-chan struct{}) batchAnswer {
	growStack(-1)
	read := func(ctx context.Context) (batchAnswer, int, error) {
		a := b.admitAndRun(ctx, number, op)
		if op.returnsValue { // the write is applied, so it must not run again for lack of memory
			return a, 0, nil
		}
		return a, core.ChargedBytes(len(a.value)), nil
	}
	hold := func(a batchAnswer, memory *core.MemoryCharge) batchAnswer {
		if op.returnsValue {
			memory.Add(core.ChargedBytes(len(a.value)))
		}
		a.charge = memory
		return a
	}
	early := &core.MemoryCharge{Memory: b.readAheadMemory.Memory, Caller: b.admissionCaller}
	answer, err := core.TryReadMetered(ctx, early, read)
	b.readAheadMemory.Add(early.Used())
	early.Close()
	if err == nil {
		return hold(answer, &b.readAheadMemory)
	}
	select {
	case <-first:
	case <-ctx.Done():
		return failedLine(number, kverr.As(ctx.Err()), true)
	}
	memory := &b.exchange.Memory
	if !b.duplex && !b.upload.hasEnded() { // the value may wait for its client, and must not take the room of answers
		memory = &b.heldMemory
	}
	answer, err = core.ReadMetered(ctx, memory, func(bytes int) error { return b.awaitMemory(ctx, memory, bytes) }, read)
	if err != nil {
		return failedLine(number, kverr.As(err), true)
	}
	return hold(answer, memory)
}

// growStack gives the new goroutine of a line the 16 KiB of stack that a read needs. Go would otherwise copy the stack
// deep within the client, at a quarter of the gateway's cost for the line. The index is always negative: it only keeps
// the compiler from dropping the frame.
//
//go:noinline
func growStack(index int) byte {
	if index < 0 {
		return 0
	}
	var frame [8 << 10]byte
	frame[0] = 1
	return frame[index]
}

// admitAndRun waits for the turn of a line, and runs it.
func (b *batch) admitAndRun(ctx context.Context, number uint64, op *lineOp) batchAnswer {
	r := admission.Request{Caller: b.admissionCaller, Cost: admission.Cost(1, len(op.value))}
	r.MaxStall = cmp.Or(b.timeout, b.server.core.Limits.DefaultTimeout, client.DefaultTimeout)
	key := op.key
	if op.kind == client.OpDeletePrefix {
		key = nil
	}
	turn, err := b.server.core.Admission.Enter(ctx, core.KindOf(op.kind != client.OpGet), key, r)
	if err != nil {
		return failedLine(number, inorder.Refusal(ctx, kverr.As(err)), op.kind == client.OpGet)
	}
	defer turn.End()
	answer := b.runOp(admission.WithTurn(ctx, turn), number, op)
	if inorder.Deferred(ctx) { // it may have taken no time, and would make an overloaded cluster look fast
		turn.Leave()
	}
	return answer
}

// runOp runs the operation of one line.
func (b *batch) runOp(ctx context.Context, number uint64, op *lineOp) batchAnswer {
	timeout := cmp.Or(b.timeout, b.server.core.Limits.DefaultTimeout)
	if op.kind == client.OpDeletePrefix {
		timeout = cmp.Or(b.timeout, b.server.core.Limits.MaxTimeout)
	}
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	if b.idempotencyKey != "" && op.kind != client.OpGet {
		op.options = append(op.options, client.Once(b.idempotencyKey+"/"+strconv.FormatUint(number, 10)))
	}
	if !op.authorized { // a second run does not count against the token's rate
		if err := authorizeBatchOp(b.caller, op); err != nil {
			return failedLine(number, kverr.As(err), false)
		}
	}
	op.authorized = true
	kv := b.server.core.Client
	answer := api.BatchAnswer{Line: number}
	var result client.Result
	var value client.Value
	var err error
	switch op.clientKind() {
	case client.OpGet:
		if value, err = b.server.store.Get(ctx, op.key); err != nil {
			return failedLine(number, kverr.As(err), true)
		}
		return valueAnswer(number, op.key, &value)
	case client.OpGetAndDelete:
		value, err = kv.GetAndDelete(ctx, op.key, op.options...)
		result = value.Result
	case client.OpGetAndTouch:
		value, err = kv.GetAndTouch(ctx, op.key, op.ttl, op.options...)
		result = value.Result
	case client.OpDelete:
		result, err = kv.Delete(ctx, op.key, op.options...)
		if op.allowAbsent && kverr.CodeOf(err) == kverr.PreconditionFailed && kverr.As(err).Version == 0 {
			result, err = client.Result{Replayed: result.Replayed}, nil
		}
	case client.OpIncr:
		var sum int64
		sum, result, err = kv.Incr(ctx, op.key, op.delta, op.options...)
		answer.Number = &sum
	case client.OpTouch:
		result, err = kv.Touch(ctx, op.key, op.ttl, op.options...)
	case client.OpDeletePrefix:
		var deleted uint64
		deleted, err = b.server.deletePrefix(ctx, b.exchange.Request, op.key, nil)
		answer.Deleted = &deleted
	default:
		result, err = b.server.store.Put(ctx, op.key, op.value, op.options...)
	}
	if result.Replayed { // so that a retry gets further than the attempt that the client has given up
		b.caller.RefundRate()
	}
	answer.Version, answer.Replayed = result.Version, result.Replayed
	if err != nil {
		e := kverr.As(err)
		line := newFailedLine(number, e, false)
		line.Replayed = result.Replayed
		return batchAnswer{text: encodeLine(line), err: e}
	}
	if op.returnsValue {
		return valueAnswer(number, op.key, &value)
	}
	return batchAnswer{text: encodeLine(&answer)}
}

func valueAnswer(number uint64, key []byte, v *client.Value) batchAnswer {
	item := client.Item{Key: key, Version: v.Version, Size: uint64(len(v.Value)), Value: v.Value, Attributes: v.Attributes}
	answer := api.BatchAnswer{Line: number, Version: v.Version, Replayed: v.Replayed}
	answer.Key = new(viewKeyWithPlaceholder(item, true))
	return batchAnswer{text: encodeLine(&answer), value: v.Value}
}
