package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/wording"
)

// durationText returns d, rounded for display.
func durationText(d time.Duration) string {
	switch {
	case d < time.Second:
		return d.Round(10 * time.Millisecond).String()
	case d < time.Minute:
		return d.Round(time.Second).String()
	}
	text := d.Round(time.Second).String()
	if strings.HasSuffix(text, "m0s") {
		return strings.TrimSuffix(text, "0s")
	}
	return text
}

// stateText returns the summary of an operation: its outcome and, if clients sent requests, a line for each period.
func stateText(op *api.Operation) string {
	if !hasRequests(op.Clients) {
		return outcomeText(op)
	}
	return outcomeText(op) + "\n" + impactText(op.Clients)
}

// outcomeText returns the state of an operation with its message.
func outcomeText(op *api.Operation) string {
	text := op.State
	if op.Ended != nil && op.State == "done" {
		text += " after " + durationText(op.Ended.Sub(op.Started))
	}
	if op.Ended != nil && op.Moved != nil && op.Moved.Copies > 0 {
		text += ", moved " + amountText(op.Moved)
		if op.Minimum != nil {
			text += "; an ideal plan moves " + minimumText(op.Minimum)
		}
	}
	if op.Message != "" {
		text += ", " + op.Message
	}
	return output.Escape(text)
}

// amountText returns a number of copies with their size.
func amountText(a *api.Work) string {
	return fmt.Sprintf("%s (%s)", wording.Plural(a.Copies, "copy"), output.Size(a.Bytes))
}

func minimumText(a *api.Work) string {
	if a.DurationMillis == 0 {
		return amountText(a)
	}
	return amountText(a) + " in " + durationText(time.Duration(a.DurationMillis)*time.Millisecond)
}

const barWidth = 30

// awaitOperation shows the progress of op on standard error until op has ended: as a bar on a terminal, otherwise as lines
// from time to time. It continues while gateways or coordinators are unreachable.
func (f *operateFlags) awaitOperation(ctx context.Context, cmd *cobra.Command, c *rest.Client, op *api.Operation) (*api.Operation, error) {
	b := progressBar{w: cmd.ErrOrStderr(), isTerminal: cli.IsTerminal(cmd.ErrOrStderr())}
	ticker := time.NewTicker(cli.RedrawInterval)
	defer ticker.Stop()
	for id := op.ID; ; {
		now, err := cli.CallWithTimeout(ctx, f.Timeout, func(ctx context.Context) (*api.Operation, error) { return c.Operation(ctx, id) })
		switch {
		case err == nil:
			op = now
			b.show(op.Whole(), "")
		case ctx.Err() != nil:
			b.end()
			return nil, fmt.Errorf("%s; operation %d continues (to undo it: kring operation cancel %d)",
				waitEndText(ctx), id, id)
		case rest.ExitCode(err) == exit.NotFound, rest.IsDenied(err):
			b.end()
			return nil, err
		default:
			b.show(op.Whole(), err.Error())
		}
		if op.Ended != nil {
			b.end()
			op = awaitImpact(ctx, c, op)
			if op.State != "done" || !hasRequests(op.Clients) { // otherwise the summary has it
				fmt.Fprintln(b.w, impactText(op.Clients))
			}
			if op.State != "done" {
				return nil, fmt.Errorf("%s: %s", operationText(&op.OperationRequest), outcomeText(op))
			}
			return op, nil
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
		}
	}
}

// waitEndText says why the context of a wait has ended.
func waitEndText(ctx context.Context) string {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return "--timeout has passed"
	}
	return "interrupted"
}

// progressBar shows an operation's progress.
type progressBar struct {
	w             io.Writer
	isTerminal    bool
	lastLine      string
	lastPrintTime time.Time
}

func (b *progressBar) show(op *api.Operation, trouble string) {
	text := b.text(op, trouble)
	if b.isTerminal {
		// A write error is ignored: the terminal is gone.
		fmt.Fprintf(b.w, "\r\x1b[K%s", text)
		return
	}
	if text != b.lastLine && (b.lastLine == "" || time.Since(b.lastPrintTime) >= cli.LineInterval || op.Ended != nil) {
		fmt.Fprintln(b.w, text)
		b.lastLine, b.lastPrintTime = text, time.Now()
	}
}

func (b *progressBar) end() {
	if b.isTerminal {
		fmt.Fprintln(b.w)
	}
}

// text returns the progress as one line. It has at most 80 columns unless it contains an error.
func (b *progressBar) text(op *api.Operation, trouble string) string {
	left := 0
	if op.Progress != nil {
		left = op.Progress.CopiesLeft
	}
	total, done := max(op.CopiesTotal, left), op.Fraction()
	parts := []string{fmt.Sprintf("%3d%%", op.Percent()), fmt.Sprintf("%d of %s", total-left, wording.Plural(total, "copy"))}
	if op.Ended == nil && left == 0 && op.Message != "" {
		parts, done = nil, 0 // the operation waits, so there is no plan and no progress yet
	}
	if p := op.Progress; p != nil && left > 0 {
		if p.BytesPerSecond > 0 {
			parts = append(parts, output.Size(p.BytesPerSecond)+"/s")
		}
		if p.EtaMillis > 0 {
			parts = append(parts, durationText(time.Duration(p.EtaMillis)*time.Millisecond)+" left")
		}
	}
	if op.State == "paused" || op.Ended != nil {
		parts = append(parts, op.State)
	}
	if trouble != "" {
		parts = append(parts, trouble)
	} else if op.Message != "" {
		parts = append(parts, op.Message)
	}
	text := operationText(&op.OperationRequest) + "  "
	if b.isTerminal {
		filled := int(done * barWidth)
		text += "[" + strings.Repeat("#", filled) + strings.Repeat(".", barWidth-filled) + "] "
	}
	return output.Escape(text + strings.Join(parts, ", "))
}
