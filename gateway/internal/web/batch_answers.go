package web

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/jsontext"
	"github.com/kringdb/kring/proto/kverr"
)

// minHeldBytes is the lowest value of maxHeldBytes.
const minHeldBytes = 8 << 20

var errBatchTooLarge = kverr.New(kverr.ValueTooLarge,
	"the answers wait for the end of the upload, and this gateway has no room for more of them: "+
		"split the batch, or read while you send and set the header "+
		api.DuplexHeader+": true")

// mayAnswer reports whether the answer may begin.
//
// HTTP/1.1 does not promise that an upload survives the start of its answer. nginx stops forwarding it. Proxies that
// are built on Go's server, such as Caddy and Traefik, drop parts of it and end the rest properly, so the gateway could
// not even tell. The answer therefore begins only when no further line can arrive, or if the client vouches for the
// whole path.
func (b *batch) mayAnswer() bool { return b.duplex || b.upload.hasEnded() || b.liveness.peerClosed }

// maxHeldBytes returns how much memory the answers may take before the upload has ended. The rest of the upload may
// then take as much again.
func (b *batch) maxHeldBytes() int {
	return max(int(b.server.core.HeldMemory.Limit()/4), minHeldBytes)
}

// appendAnswer takes the answer to the next line.
func (b *batch) appendAnswer(ctx context.Context, a *batchAnswer) error {
	defer close(a.delivered)
	b.lineMemory.Add(-a.lineCost)
	b.total.Lines++
	if a.err != nil {
		b.total.Failed++
	}
	if a.err != nil || !b.quiet {
		b.pendingAnswers.AppendObject(a.text, a.value, appendLineString)
	}
	if size := core.ChargedBytes(len(a.value)); size > 0 {
		defer a.charge.Add(-size) // by then, the value is sent, is in heldAnswers, or is small
	}
	b.liveness.sawOutage = b.liveness.sawOutage || a.isOutage()
	if err := b.checkClient(); err != nil {
		return err
	}
	full := b.pendingAnswers.RetainedBytes() >= streamWriteBytes // a connection has memory for one write
	if full && !b.mayAnswer() {
		b.holdAnswers(ctx)
	}
	clientMayWait := b.duplex && b.total.Lines == b.startedLines.Load()
	if b.mayAnswer() && (full || clientMayWait) {
		return b.flush()
	}
	return nil
}

// holdAnswers moves the pending answers to those that wait. If too many wait, it makes the upload end: it reads the
// rest into memory, or else it interrupts the batch.
func (b *batch) holdAnswers(ctx context.Context) {
	reserve := func(bytes int) error { return b.awaitMemory(ctx, &b.heldMemory, bytes) }
	var blocks [][]byte
	for piece := range b.pendingAnswers.Pieces {
		blocks = append(blocks, compress(piece))
	}
	b.pendingAnswers.Reset()
	err := b.heldAnswers.push(reserve, blocks...)
	switch held, limit := b.heldAnswers.size(), b.maxHeldBytes(); {
	case err != nil:
	case held >= limit:
		err = b.upload.readAhead(limit, reserve)
	case int64(held) > b.upload.consumedBytes.Load(): // as with gets, the lines take less memory than their answers
		b.upload.readAheadInBackground(limit)
	}
	if err != nil && !b.mayAnswer() {
		b.upload.discard(err)
	}
}

// whileWaiting runs at each tick of a wait for the next answer.
func (b *batch) whileWaiting() error {
	if err := b.checkClient(); err != nil || !b.mayAnswer() {
		return err
	}
	return b.flush()
}

func (b *batch) hasAnswers() bool {
	return b.pendingAnswers.RetainedBytes() > 0 || b.heldAnswers.size() > 0
}

// flush sends the collected answers.
func (b *batch) flush() error {
	if !b.hasAnswers() {
		return nil
	}
	if err := b.write(); err != nil {
		return err
	}
	return b.control.Flush()
}

// write writes the collected answers. The last of them leave with the end of the answer.
func (b *batch) write() error {
	b.liveness.silentSince = time.Now()
	for {
		text, err := b.heldAnswers.pop()
		if text == nil {
			return errors.Join(err, b.exchange.DrainWithin(streamWriteTimeout, &b.pendingAnswers))
		}
		if err := b.exchange.WriteWithin(streamWriteTimeout, text); err != nil {
			return err
		}
	}
}

// finish sends the last line.
func (b *batch) finish() error {
	if b.readErr != nil {
		// The client must learn which lines had no effect, although it sent them.
		last := interruptionLine(b.lines.number+1, b.readErr)
		b.pendingAnswers.JSON = append(b.pendingAnswers.JSON, encodeLine(last)...)
		return errors.Join(b.flush(), b.readErr)
	}
	if b.summary {
		b.pendingAnswers.JSON = append(b.pendingAnswers.JSON, encodeLine(b.total)...)
	}
	if b.exchange.Status == 0 {
		b.exchange.WriteHeader(http.StatusOK)
		// The flush makes all answers streams, also short ones.
		if err := b.exchange.FlushWithin(streamWriteTimeout, nil); err != nil {
			return err
		}
	}
	return b.write()
}

// interruptionLine returns the answer to the first line that has not run. A retry can run it, unless the batch is too
// large.
func interruptionLine(number uint64, why error) *failedBatchLine {
	line := newFailedLine(number, kverr.As(why), true)
	switch {
	case errors.Is(why, errBodyIdle):
		line.Code = "slow_body"
	case errors.Is(why, errBodyCut):
		line.Code = "incomplete_body"
	}
	line.Error += "; this line and those after it had no effect"
	line.Retryable = !errors.Is(why, errBatchTooLarge)
	return line
}

// failedLine returns the answer to a line that failed.
func failedLine(number uint64, e *kverr.Error, read bool) batchAnswer {
	return batchAnswer{text: encodeLine(newFailedLine(number, e, read)), err: e}
}

// failedBatchLine is an api.BatchAnswer with all fields of a streamError.
type failedBatchLine struct {
	Line      uint64        `json:"line"`
	Version   uint64        `json:"version,omitempty"`
	Replayed  bool          `json:"replayed,omitempty"`
	Error     string        `json:"error"`
	Code      string        `json:"code"`
	Outcome   kverr.Outcome `json:"outcome"`
	Retryable bool          `json:"retryable"`
}

func newFailedLine(number uint64, e *kverr.Error, read bool) *failedBatchLine {
	s := newStreamError(e, e.Message)
	answer := &failedBatchLine{
		Line: number, Version: e.Version,
		Error: s.Error, Code: s.Code, Outcome: kverr.OutcomeOf(e.Code), Retryable: s.Retryable,
	}
	if read {
		answer.Outcome = kverr.OutcomeNone
	}
	switch {
	case e.Message != "":
	case e.Code == kverr.NotFound, e.Code == kverr.PreconditionFailed && e.Version == 0:
		answer.Error = "the key does not exist"
	case e.Code == kverr.PreconditionFailed:
		answer.Error = "the current version is " + strconv.FormatUint(e.Version, 10)
	}
	return answer
}

func encodeLine(v any) []byte {
	line, err := jsontext.Marshal(v)
	if err != nil { // strings, numbers and booleans always encode
		panic(err)
	}
	return append(line, '\n')
}
