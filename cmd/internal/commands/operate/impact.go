package operate

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
)

// The summary of a wait needs minAfterMillis of the time after an operation, and waits up to impactTimeout for them.
const (
	minAfterMillis = 1000
	impactTimeout  = 3 * time.Second
)

// periodsOf returns the periods before, during and after an operation. Each is nil if it is not known.
func periodsOf(impact *api.ClientImpact) []*api.ClientPeriod {
	if impact == nil {
		return make([]*api.ClientPeriod, 3)
	}
	return []*api.ClientPeriod{impact.Before, impact.During, impact.After}
}

// hasRequests reports whether clients are known to have sent requests in any period.
func hasRequests(impact *api.ClientImpact) bool {
	return slices.ContainsFunc(periodsOf(impact), func(p *api.ClientPeriod) bool {
		return p != nil && (p.RequestsPerSecond > 0 || p.Failed > 0)
	})
}

// isIdle reports whether clients are known to have sent no requests around an operation.
func isIdle(impact *api.ClientImpact) bool {
	return !hasRequests(impact) && impact != nil && impact.During != nil && !impact.During.Partial
}

// expectsFigures reports whether the summary of an operation that has just ended is worth a short wait. Without
// clients, the time after it is of no interest.
func expectsFigures(impact *api.ClientImpact) bool {
	if hasRequests(impact) {
		return impact.After == nil || impact.After.MeasuredMillis < minAfterMillis
	}
	return impact != nil && impact.During == nil
}

// awaitImpact returns an operation that has ended with the figures for its summary. The outcome is known already, so
// after an error or a timeout it returns the figures that it has.
func awaitImpact(ctx context.Context, c *rest.Client, op *api.Operation) *api.Operation {
	ctx, cancel := context.WithTimeout(ctx, impactTimeout)
	defer cancel()
	ticker := time.NewTicker(cli.RedrawInterval)
	defer ticker.Stop()
	for expectsFigures(op.Clients) {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return op
		}
		newer, err := c.Operation(ctx, op.ID)
		if err != nil {
			return op
		}
		op = newer
	}
	return op
}

func rateText(p *api.ClientPeriod) string {
	if p.RequestsPerSecond > 0 && p.RequestsPerSecond < 10 {
		return fmt.Sprintf("%.2g", p.RequestsPerSecond)
	}
	return fmt.Sprintf("%.0f", p.RequestsPerSecond)
}

func p99Text(p *api.ClientPeriod) string {
	if p.P99Micros == 0 {
		return "-"
	}
	return microsText(p.P99Micros)
}

func failedText(p *api.ClientPeriod) string {
	if p.Partial {
		return fmt.Sprintf("%d or more", p.Failed)
	}
	return strconv.FormatUint(p.Failed, 10)
}

// impactText returns the lines about clients for the summary of an operation.
func impactText(impact *api.ClientImpact) string {
	switch {
	case isIdle(impact):
		return "clients: no requests"
	case !hasRequests(impact):
		return "clients: not known"
	}
	var lines []string
	for i, p := range periodsOf(impact) {
		text := "not known"
		if p != nil {
			text = fmt.Sprintf("%s requests/s, p99 %s, %s failed", rateText(p), p99Text(p), failedText(p))
		}
		if p != nil && p.Partial {
			text += " (measured in part)"
		}
		lines = append(lines, "  clients "+[]string{"before: ", "during: ", "after:  "}[i]+text)
	}
	return strings.Join(lines, "\n")
}

// printImpacts prints a table of what clients saw of the operations. It omits those without requests.
func printImpacts(w io.Writer, operations []api.Operation) error {
	var rows [][]string
	for i := range operations {
		op := &operations[i]
		if isIdle(op.Clients) {
			continue
		}
		periods := periodsOf(op.Clients)
		if op.Ended == nil {
			periods = periods[:2]
		}
		cell := func(text func(*api.ClientPeriod) string) string {
			parts := slices.Repeat([]string{"?"}, len(periods))
			for i, p := range periods {
				if p != nil {
					parts[i] = text(p)
				}
			}
			return strings.Join(parts, " / ")
		}
		row := []string{strconv.FormatUint(op.ID, 10), operationText(&op.OperationRequest)}
		rows = append(rows, append(row, cell(rateText), cell(p99Text), cell(failedText)))
	}
	if len(rows) == 0 {
		return nil
	}
	if _, err := fmt.Fprintln(w, "\nClients before / during / after:"); err != nil {
		return err
	}
	return output.WriteTable(w, []string{"ID", "OPERATION", "REQUESTS/S", "P99", "FAILED"}, rows)
}
