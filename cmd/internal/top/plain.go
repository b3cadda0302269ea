package top

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/gateway/api"
)

// Plain returns s as lines for a log or a pipe. The first word of every line names its subject, and there are no
// drawings. Plain includes the events with an ID above after.
func Plain(s *Snapshot, after uint64) string {
	var b strings.Builder
	add := func(format string, args ...any) {
		fmt.Fprintln(&b, strings.TrimRight(fmt.Sprintf(format, args...), " "))
	}
	at := s.Now.UTC().Format(time.RFC3339)
	for i := range s.Gateways {
		if g := &s.Gateways[i]; g.Error != "" {
			add("gateway %s away for %s: %s", sanitize(g.Address), output.Duration(s.Now.Sub(g.FailingSince)), sanitize(g.Error))
		}
	}
	c := s.Cluster.Value
	switch {
	case c == nil:
		add("cluster %s not known: no gateway answers", at)
		return b.String()
	case s.allGatewaysDown():
		add("cluster %s no gateway answers, as of %s ago: %s", at, output.Duration(s.Now.Sub(s.Cluster.FetchedAt)), sanitize(c.Summary()))
		return b.String()
	}
	add("cluster %s %s", at, sanitize(c.Summary()))
	for _, n := range notices(s) {
		add("%s %s", n.name, n.text)
	}
	if c.Capacity != nil {
		add("capacity %s", sanitize(c.Capacity.Text()))
	}
	if m := s.Members.Value; m != nil {
		for i := range m.Nodes {
			add("%s", plainNode(&m.Nodes[i]))
		}
		b.WriteString(plainBalance(s))
		b.WriteString(plainNear(m))
	}
	if r := s.Rebalance.Value; r == nil || s.Rebalance.Error != "" {
		add("moves not known: %s", sanitize(s.Rebalance.Error))
	} else {
		add("clients %s", plainClients(&r.Clients))
		left := max(r.MovesLeft, len(r.Transfers))
		add("moves %d left %d now %s left %s/s%s%s", left, len(r.Transfers), output.Size(r.BytesLeft),
			output.Size(r.BytesPerSecond), plainThrottle(s), plainETA(r.EtaMillis))
		if r.LimitedBy != "" {
			add("limited by %s", sanitize(r.LimitedBy))
		}
	}
	if s.Operations.Error == "" {
		for _, op := range s.groupedOperations() {
			if p := op.Progress; op.Ended == nil && p != nil {
				text := fmt.Sprintf("operation %d %s %s %d%% %d of %d copies left%s", op.ID, strings.ReplaceAll(sanitize(describeOperation(&op, nil)), "→", "by"),
					sanitize(op.State), op.Percent(), p.CopiesLeft, op.CopiesTotal, plainETA(p.EtaMillis))
				if op.Message != "" {
					text += " " + sanitize(op.Message)
				}
				add("%s", text)
			}
		}
	}
	for _, b := range busiestRows(s) {
		reads, writes := output.Rate(b.ReadsPerSecond), output.Rate(b.WritesPerSecond)
		if b.partition == nil {
			add("busy %s reads/s %s writes/s %s bytes/s %.0f %s", b.kind, reads, writes, b.BytesPerSecond, b.name)
		} else {
			add("busy partition %d node %s reads/s %s writes/s %s %s", b.partition.Partition, sanitize(b.partition.Node), reads, writes, b.name)
		}
	}
	for i := range s.Events {
		if e := &s.Events[i]; e.ID > after {
			add("event %s %s", e.Time.UTC().Format(time.RFC3339), e.text(func(t time.Time) string { return t.UTC().Format(time.RFC3339) }))
		}
	}
	return b.String()
}

func plainNode(n *api.Node) string {
	text := fmt.Sprintf("node %s %s weight %d copies %s leads %d", sanitize(n.Node), n.Label, n.Weight, plainCopies(n), n.Primaries)
	if n.Zone != "" {
		text += " zone " + sanitize(n.Zone)
	}
	if n.Report != nil && n.Report.Load != nil {
		l := n.Report.Load
		text += fmt.Sprintf(" disk %s reads/s %s writes/s %s", output.Size(l.BytesOnDisk), output.Rate(l.ReadsPerSecond), output.Rate(l.WritesPerSecond))
		if l.DiskFreeBytes > 0 {
			text += " free " + output.Size(l.DiskFreeBytes)
		}
		if l.P99Micros > 0 {
			text += " p99 " + output.Latency(l.P99Micros)
		}
		text += plainErrors(l.ErrorsPerSecond)
	}
	if a := n.Amounts; a != nil {
		text += fmt.Sprintf(" bytes %s of %s load %s of %s", output.Size(a.Bytes), output.Size(a.BytesShare), output.Rate(a.Load), output.Rate(a.LoadShare))
	}
	if n.Group > 0 {
		text += " group " + output.Group(n.Group)
	}
	if n.WaitingCopies > 0 {
		text += fmt.Sprintf(" waiting %d", n.WaitingCopies)
	}
	if n.Utilization != nil {
		cpu, diskTime, space := n.Utilization.Cells()
		text += fmt.Sprintf(" cpu %s disk-time %s space %s", cpu, diskTime, space)
	}
	return text
}

// plainCopies returns the copies of a node as one word, so that scripts find the later fields in their places.
func plainCopies(n *api.Node) string {
	if n.WaitingCopies > 0 {
		return strconv.Itoa(n.Copies)
	}
	return copiesText(n)
}

// plainBalance returns the line of the balance, and one for each heavy partition. Scripts read the counts, so these always come first.
func plainBalance(s *Snapshot) string {
	copies, primaries := countImbalance(s)
	if copies == 0 {
		return ""
	}
	var b strings.Builder
	fmt.Fprintf(&b, "balance copies %.2f leads %.2f", copies, primaries)
	for _, f := range imbalances(s) {
		if f.node != "" {
			fmt.Fprintf(&b, " %s %.2f", f.name, f.ratio)
		}
	}
	b.WriteByte('\n')
	for _, h := range s.measuredBalance().Heavy {
		fmt.Fprintf(&b, "heavy partition %d %s node %s load %s bytes %s\n", h.Partition, heavyKind(&h), sanitize(h.Primary), output.Rate(h.Load), output.Size(h.Bytes))
	}
	return b.String()
}

func plainThrottle(s *Snapshot) string {
	r := s.Rebalance.Value
	text := ""
	if r.Settings.Paused {
		text = " paused"
	}
	if r.Settings.Guard.Off {
		return text + " guard off"
	}
	return text + " guard " + output.Percent(r.GuardShare)
}

func plainErrors(perSecond float64) string {
	if perSecond == 0 {
		return ""
	}
	return " errors/s " + errorsText(perSecond)
}

func plainETA(millis uint64) string {
	if millis == 0 {
		return ""
	}
	return " eta " + formatETA(millis)
}

// Print writes a block of lines every interval, with an empty line between blocks. It stops after count blocks (0: no
// limit), or when ctx ends. If no gateway answers for the last of count blocks, Print returns an error.
func Print(ctx context.Context, w *Watcher, out io.Writer, interval time.Duration, count int) error {
	select {
	case <-w.Ready():
	case <-ctx.Done():
		return nil
	}
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	told := uint64(0)
	for i := 0; ; i++ {
		s := w.Snapshot()
		text := Plain(s, told)
		if i == 0 { // omit the events from before the start
			text = Plain(s, ^uint64(0))
		} else {
			text = "\n" + text
		}
		told = s.newestEventID()
		if _, err := io.WriteString(out, text); err != nil {
			return err
		}
		if count > 0 && i+1 >= count {
			return s.noGatewayError()
		}
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
	}
}

func (s *Snapshot) newestEventID() uint64 {
	newest := uint64(0)
	for i := range s.Events {
		newest = max(newest, s.Events[i].ID)
	}
	return newest
}

// noGatewayError returns an error if no gateway answers.
func (s *Snapshot) noGatewayError() error {
	if !s.allGatewaysDown() {
		return nil
	}
	return fmt.Errorf("no gateway answers: %s: %s", s.Gateways[s.CurrentGateway].Address, s.Gateways[s.CurrentGateway].Error)
}

func plainClients(c *api.Clients) string {
	p50, p99 := output.Latency(c.P50Micros), output.Latency(c.P99Micros)
	switch {
	case c.Unknown:
		return "not known yet"
	case c.P99Micros == 0:
		p50, p99 = "-", "-"
	}
	return fmt.Sprintf("req/s %s p50 %s p99 %s%s", output.Rate(c.RequestsPerSecond), p50, p99,
		plainErrors(c.ErrorsPerSecond))
}
