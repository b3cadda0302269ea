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
	"github.com/kringdb/kring/internal/jsontext"
	"github.com/kringdb/kring/internal/tree"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

const (
	batchLines  = 256             // operations of one request that are in progress
	batchBytes  = 4 << 20         // what they hold, unless the gateway has little memory
	batchPause  = time.Minute     // longest silence of the client between two lines
	lineBytes   = core.SmallValue // the goroutine of a line in progress, and later its small answer
	batchDigits = 20              // of a line number in an idempotency key
	// batchSilence is how long the client must be silent before it gets answers ahead of the body's end. Some clients wait
	// for an answer before they send the next line.
	batchSilence = 500 * time.Millisecond
	// batchAnswers is how many bytes of answers wait for the body's end.
	batchAnswers = 8 << 20
)

// batch is one request of POST /v1/batch. One goroutine reads lines and starts their operations. The handler's goroutine
// writes the answers, in the order of the lines.
//
// The answers wait until the body has ended, up to a limit: many proxies forward nothing more of a request once its answer
// has begun.
type batch struct {
	server      *Server
	exchange    *exchange.Exchange
	caller      *core.Caller
	turns       admission.Caller
	control     *http.ResponseController
	lines       *lineReader
	window      int64 // bytes that operations in progress may hold
	timeout     time.Duration
	idempotency string
	answerForm

	slots  core.Charge // of Core.Bodies: lineBytes for each line in progress
	ahead  core.Charge // of Core.ReadAhead: values that wait for the answers of earlier lines
	client presence
	body   *patientBody
	ended  error // why reading stopped before the end of the body; set before the last answer is due

	text  jsonout.Text // answers that are not yet sent
	held  int          // of Exchange.Memory, for text
	total api.BatchTotal
}

// answerForm says which lines the answer to a batch or a transaction has.
type answerForm struct {
	quiet   bool // only the failed lines
	summary bool // the last line has the totals
	current bool // a 412 has the values
}

// batchAnswer is the encoded answer to one line.
type batchAnswer struct {
	text   []byte
	failed bool
	code   kringv1.ErrorCode // of a failed line
	outage bool              // see isOutage
	value  []byte            // of a get; text has its placeholder
	charge *core.Charge      // has core.Counted(len(value)) for it
	taken  chan struct{}     // closed by deliver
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
	form := answerForm{quiet: quiet, summary: summary || quiet, current: current}
	if atomic {
		return srv.postAtomic(x, r, q, form)
	}
	if current {
		return kverr.New(kverr.BadRequest, "current= is for single writes and transactions: add atomic=true")
	}
	b := &batch{
		server: srv, exchange: x, answerForm: form, caller: srv.core.Caller(exchange.TokenOf(r)), control: http.NewResponseController(x.ResponseWriter),
	}
	if b.timeout, err = x.Timeout(q); err != nil {
		return err
	}
	if err := exchange.CheckIdempotencyKey(r.Header["Idempotency-Key"]); err != nil {
		return err
	}
	b.idempotency = r.Header.Get("Idempotency-Key")
	if len(b.idempotency) > client.MaxIdempotencyKeyBytes-batchDigits-1 {
		return kverr.Newf(kverr.BadRequest, "Idempotency-Key has %d bytes: for a batch at most %d, because the line number is added",
			len(b.idempotency), client.MaxIdempotencyKeyBytes-batchDigits-1)
	}
	if r.ContentLength == 0 {
		return kverr.Newf(kverr.BadRequest, "the body is empty: send one JSON object on each line, such as %s", exampleLine)
	}
	b.window = min(batchBytes, max(srv.core.Limits.MaxBodyBytes/4, 1))
	b.turns = admission.Caller{Client: x.Caller.Client, Patient: true}
	b.slots = core.Charge{Memory: srv.core.Bodies, Caller: b.turns}
	b.ahead = core.Charge{Memory: srv.core.ReadAhead, Caller: b.turns}
	defer b.slots.Close()
	defer b.ahead.Close()
	x.Memory.Caller, b.text.Inline = b.turns, streamWrites
	x.InLines = true
	return b.serve(r)
}

func (b *batch) serve(r *http.Request) error {
	// The client may send and read at the same time. Otherwise, net/http would read the whole body before the first answer.
	if err := b.control.EnableFullDuplex(); err != nil && !errors.Is(err, http.ErrNotSupported) {
		return err
	}
	b.exchange.TakeBody()
	b.exchange.Streams = true
	ctx := admission.WithCaller(context.WithoutCancel(r.Context()), b.turns)
	reading, endReading := context.WithCancelCause(ctx)
	defer endReading(nil)
	source := &patientBody{body: r.Body, control: b.control, cancel: endReading}
	b.body, b.client = source, newPresence(r)
	b.lines = newLineReader(source, longestLine(&b.server.core.Limits))
	header := b.exchange.Header()
	header["Content-Type"] = []string{ndjson}
	header["Cache-Control"] = []string{"no-store"}
	header["X-Accel-Buffering"] = []string{"no"} // proxies must not buffer the stream

	// A gateway that stops takes no more lines, and answers those that it has.
	over := make(chan struct{})
	var stopping sync.WaitGroup
	stopping.Go(func() {
		select {
		case <-b.server.core.Ending():
			source.stop(kverr.New(kverr.Unavailable, "this gateway is stopping: send the rest to another one"))
		case <-over:
		}
	})
	unwatch := sync.OnceFunc(func() { close(over); stopping.Wait() })
	defer unwatch()

	// The end of the body's time would cancel the context of the request. Lines that have arrived are carried out anyway,
	// until checkClient finds that the client has left.
	limit := inorder.Limit{Tasks: batchLines, Bytes: b.window, Patience: batchSilence / 2}
	err := inorder.Run(ctx, limit,
		func(yield func(inorder.Task[batchAnswer]) bool) { b.ended = b.tasks(reading, yield) },
		func(a batchAnswer) error { return b.unblock(source, b.deliver(reading, &a)) },
		func() error {
			if err := b.checkClient(); err != nil || !source.silent(batchSilence) {
				return b.unblock(source, err)
			}
			return b.unblock(source, b.flush())
		})
	if err == nil {
		err = b.finish()
	}
	if err != nil {
		b.server.exchanges.Unsent.Inc() // the client has disconnected, or does not read
		unwatch()                       // it sets deadlines, too
		httpconn.Cut(b.exchange.Request)
		panic(http.ErrAbortHandler)
	}
	return nil
}

// await waits for further bytes of a charge, at least as long as the client may pause.
func (b *batch) await(ctx context.Context, c *core.Charge, bytes int) error {
	if err := c.Wait(ctx, admission.Request{Cost: bytes, Deadline: time.Now().Add(max(b.timeout, batchPause))}); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// unblock ends the reading of the body after an error.
func (b *batch) unblock(source *patientBody, err error) error {
	if err != nil {
		source.stop(err)
	}
	return err
}

// tasks yields one task for each line. It returns why it has stopped before the end of the body.
func (b *batch) tasks(ctx context.Context, yield func(inorder.Task[batchAnswer]) bool) error {
	var line *core.Charge
	defer func() { line.Close() }()
	b.lines.grow = func(size int) error { return b.await(ctx, line, size-line.Used()) }
	first := make(chan struct{}) // closed once all earlier lines are answered
	for close(first); ; {
		line = &core.Charge{Memory: b.server.core.Bodies, Caller: b.turns}
		text, err := b.lines.next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		taken := make(chan struct{})
		task := b.taskOf(text, line, first, taken)
		if task.Run == nil {
			line.Close()
			continue
		}
		if !b.slots.Try(lineBytes) { // the lines then run one at a time
			select {
			case <-first:
			case <-ctx.Done():
			}
			b.slots.Add(lineBytes)
		}
		if !yield(task) {
			return nil
		}
		first = taken
	}
}

// taskOf returns the task of a line, which closes its memory. A malformed line fails alone. Run is nil for a line that
// gets no answer.
func (b *batch) taskOf(text []byte, memory *core.Charge, first, taken chan struct{}) inorder.Task[batchAnswer] {
	number, task := b.lines.number, inorder.Task[batchAnswer]{Bytes: int64(len(text))}
	op, err := parseLine(text, b.exchange.Request, &b.server.core.Limits)
	switch {
	case err != nil:
	case op == nil:
		return task
	case op.kind == client.OpCheck:
		err = kverr.New(kverr.BadRequest, "check is for ?atomic=true only")
	case op.kind == client.OpDeletePrefix && b.idempotency != "":
		err = errPrefixOptions
	default:
		task.Key, task.Alone = string(op.key), op.kind == client.OpDeletePrefix
		task.Pipelined = op.isSingleWrite()
	}
	task.Run = func(ctx context.Context) (answer batchAnswer) {
		defer memory.Close()
		if err != nil {
			answer = failedLine(number, kverr.As(err), false)
		} else {
			answer = b.runLine(ctx, number, op, first)
		}
		answer.taken = taken
		return answer
	}
	return task
}

// isSingleWrite reports whether the line is one write of the client. A part of a tree takes several.
func (op *lineOp) isSingleWrite() bool {
	isPart := len(op.options) > 0 && tree.IsPart(client.AskedBy(op.options...).Attributes.ContentType)
	return op.kind != client.OpGet && op.kind != client.OpDeletePrefix && !isPart
}

// runLine runs a line. A get reads ahead if the gateway can spare the memory, and otherwise once first is closed.
func (b *batch) runLine(ctx context.Context, number uint64, op *lineOp, first <-chan struct{}) (answer batchAnswer) {
	defer b.observe(op, &answer, time.Now())
	if op.kind != client.OpGet {
		return inorder.Pipeline(ctx, func() batchAnswer { return b.runInTurn(ctx, number, op) })
	}
	read := func(ctx context.Context) (batchAnswer, int, error) {
		a := b.runInTurn(ctx, number, op)
		return a, core.Counted(len(a.value)), nil
	}
	early := &core.Charge{Memory: b.ahead.Memory, Caller: b.turns}
	answer, err := core.TryRead(ctx, early, read)
	b.ahead.Add(early.Used())
	early.Close()
	if err == nil {
		answer.charge = &b.ahead
		return answer
	}
	select {
	case <-first:
	case <-ctx.Done():
		return failedLine(number, kverr.As(ctx.Err()), true)
	}
	memory := &b.exchange.Memory
	answer, err = core.Read(ctx, memory, func(bytes int) error { return b.await(ctx, memory, bytes) }, read)
	if err != nil {
		return failedLine(number, kverr.As(err), true)
	}
	answer.charge = memory
	return answer
}

// runInTurn waits for the turn of a line, and runs it.
func (b *batch) runInTurn(ctx context.Context, number uint64, op *lineOp) batchAnswer {
	r := admission.Request{Caller: b.turns, Cost: admission.Cost(1, len(op.value))}
	ticket, err := b.server.core.Admission.Enter(ctx, op.kind != client.OpGet, r)
	if err != nil {
		return failedLine(number, inorder.Refusal(ctx, kverr.As(err)), op.kind == client.OpGet)
	}
	defer ticket.Leave()
	return b.run(ctx, number, op)
}

// run runs the operation of one line.
func (b *batch) run(ctx context.Context, number uint64, op *lineOp) batchAnswer {
	timeout := cmp.Or(b.timeout, b.server.core.Limits.DefaultTimeout)
	if op.kind == client.OpDeletePrefix {
		timeout = cmp.Or(b.timeout, b.server.core.Limits.MaxTimeout)
	}
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	if b.idempotency != "" && op.kind != client.OpGet {
		op.options = append(op.options, client.Once(b.idempotency+"/"+strconv.FormatUint(number, 10)))
	}
	if !op.allowed { // a second run does not count against the token's rate
		if err := mayRunNext(b.caller, op); err != nil {
			return failedLine(number, kverr.As(err), false)
		}
	}
	op.allowed = true
	kv := b.server.core.Client
	answer := api.BatchAnswer{Line: number}
	var result client.Result
	var err error
	switch op.kind {
	case client.OpGet:
		return b.get(ctx, number, op.key)
	case client.OpDelete:
		result, err = kv.Delete(ctx, op.key, op.options...)
		if op.mayBeGone && kverr.CodeOf(err) == kverr.PreconditionFailed && kverr.As(err).Version == 0 {
			result, err = client.Result{}, nil
		}
	case client.OpIncr:
		var sum int64
		sum, result, err = kv.Incr(ctx, op.key, op.delta, op.options...)
		answer.Number = &sum
	case client.OpTouch:
		result, err = kv.Touch(ctx, op.key, op.ttl, op.options...)
	case client.OpDeletePrefix:
		var deleted uint64
		deleted, err = b.server.deleteFor(ctx, b.exchange.Request, op.key, nil)
		answer.Deleted = &deleted
	default:
		result, err = b.server.keys.Put(ctx, op.key, op.value, op.options...)
	}
	if err != nil {
		return failedLine(number, kverr.As(err), false)
	}
	answer.Version, answer.Replayed = result.Version, result.Replayed
	return batchAnswer{text: encodeLine(&answer)}
}

func (b *batch) get(ctx context.Context, number uint64, key []byte) batchAnswer {
	v, err := b.server.keys.Get(ctx, key)
	if err != nil {
		return failedLine(number, kverr.As(err), true)
	}
	item := client.Item{Key: key, Version: v.Version, Size: uint64(len(v.Value)), Value: v.Value, Attributes: v.Attributes}
	answer := api.BatchAnswer{Line: number, Version: v.Version, Key: new(outlineKey(item, true))}
	return batchAnswer{text: encodeLine(&answer), value: v.Value}
}

// failedLine returns the answer to a line that failed.
func failedLine(number uint64, e *kverr.Error, read bool) batchAnswer {
	answer := api.BatchAnswer{
		Line: number, Version: e.Version, Error: e.Message, Code: kverr.Name(e.Code),
		Retryable: kverr.Retryable(e.Code) || e.RetryAfter > 0, Outcome: kverr.OutcomeOf(e.Code),
	}
	if read {
		answer.Outcome = kverr.OutcomeNone
	}
	switch {
	case answer.Error != "":
	case e.Code == kverr.NotFound, e.Code == kverr.PreconditionFailed && e.Version == 0:
		answer.Error = "the key does not exist"
	case e.Code == kverr.PreconditionFailed:
		answer.Error = "the current version is " + strconv.FormatUint(e.Version, 10)
	default:
		answer.Error = e.Error()
	}
	return batchAnswer{text: encodeLine(&answer), failed: true, code: e.Code, outage: isOutage(e.Code)}
}

func encodeLine(v any) []byte {
	line, err := jsontext.Marshal(v)
	if err != nil { // strings, numbers and booleans always encode
		panic(err)
	}
	return append(line, '\n')
}

// deliver takes the answer to the next line.
func (b *batch) deliver(ctx context.Context, a *batchAnswer) error {
	defer close(a.taken)
	b.slots.Add(-lineBytes)
	b.total.Lines++
	if a.failed {
		b.total.Failed++
	}
	if a.failed || !b.quiet {
		b.text.Object(a.text, a.value, appendLineString)
	}
	memory, size := &b.exchange.Memory, core.Counted(len(a.value))
	if a.charge == memory {
		b.held += size
	} else {
		defer b.ahead.Add(-size)
	}
	b.client.outage = b.client.outage || a.outage
	if err := b.checkClient(); err != nil {
		return err
	}
	// A connection has memory for one write. Answers that find no further memory leave early as a last resort.
	more := max(b.text.Held()-streamWrites, 0) - b.held
	switch due := b.body.ended.Load() || b.text.Held() >= batchAnswers; {
	case b.text.Held() < streamWrites:
		memory.Add(more)
	case due || b.await(ctx, memory, more) != nil:
		return b.flush()
	}
	b.held += more
	return nil
}

// flush sends the collected answers.
func (b *batch) flush() error {
	if b.text.Held() == 0 {
		return nil
	}
	if err := b.write(); err != nil {
		return err
	}
	return b.control.Flush()
}

// write writes the collected answers. The last of them leave with the end of the answer.
func (b *batch) write() error {
	err := b.exchange.DrainWithin(streamPatient, &b.text)
	b.exchange.Memory.Add(-b.held)
	b.held = 0
	return err
}

// finish sends the last line.
func (b *batch) finish() error {
	if b.ended != nil {
		// The client must learn which lines had no effect, although it sent them.
		e := kverr.As(b.ended)
		e = &kverr.Error{Code: e.Code, Message: e.Message + "; this line and those after it had no effect", RetryAfter: e.RetryAfter}
		b.text.JSON = append(b.text.JSON, failedLine(b.lines.number+1, e, true).text...)
	} else if b.summary {
		b.text.JSON = append(b.text.JSON, encodeLine(b.total)...)
	}
	if b.ended != nil {
		return errors.Join(b.flush(), b.ended)
	}
	if b.exchange.Status == 0 {
		b.exchange.WriteHeader(http.StatusOK)
		if err := b.control.Flush(); err != nil { // so that all answers are streams, also short ones
			return err
		}
	}
	return b.write()
}

// patientBody reads a request's body, and waits for each part for batchPause.
type patientBody struct {
	body    io.Reader
	control *http.ResponseController
	cancel  context.CancelCauseFunc // ends the reader's wait for memory
	set     time.Time               // when the deadline was last set
	stopped atomic.Pointer[error]   // why nothing more may be read
	waiting atomic.Int64            // since when Read waits for the client, in Unix nanoseconds; 0: it does not
	ended   atomic.Bool             // all of the body has arrived
}

// silent reports whether the client has sent nothing for that long, or has sent everything.
func (p *patientBody) silent(least time.Duration) bool {
	since := p.waiting.Load()
	return p.ended.Load() || since != 0 && time.Now().UnixNano()-since >= int64(least)
}

func (p *patientBody) Read(into []byte) (int, error) {
	if now := time.Now(); now.Sub(p.set) > time.Second {
		if err := p.control.SetReadDeadline(now.Add(batchPause)); err != nil && !errors.Is(err, http.ErrNotSupported) {
			return 0, err
		}
		p.set = now
	}
	if why := p.stopped.Load(); why != nil {
		return 0, *why
	}
	p.waiting.Store(time.Now().UnixNano())
	n, err := p.body.Read(into)
	p.waiting.Store(0)
	if err == nil {
		return n, nil
	}
	if why := p.stopped.Load(); why != nil {
		return 0, *why
	}
	if errors.Is(err, io.EOF) {
		p.ended.Store(true)
		// If the deadline stayed, it would cancel the request's context while the cluster works.
		if err := p.control.SetReadDeadline(time.Time{}); err != nil && !errors.Is(err, http.ErrNotSupported) {
			return 0, err
		}
		return n, io.EOF
	}
	return 0, kverr.Newf(kverr.BadRequest, "the body ended early, or nothing arrived for %s", batchPause)
}

// stop makes this and every later Read return err.
func (p *patientBody) stop(err error) {
	p.stopped.Store(&err)
	p.cancel(err)
	_ = p.control.SetReadDeadline(time.Unix(1, 0)) // without a connection, nothing blocks
}
