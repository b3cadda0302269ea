package top

import (
	"fmt"
	"strings"

	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/gateway/api"
)

// headerLines returns the lines that are always on the screen.
func headerLines(s *Snapshot, o *Options) []line {
	lines := titleLines(s, o)
	for i := range s.Gateways {
		if g := &s.Gateways[i]; g.Error != "" {
			away := sanitize(g.Address) + " away for " + output.Duration(s.Now.Sub(g.FailingSince))
			lines = append(lines, append(headerLabel("gateway"), span{away, bad}, span{": " + sanitize(g.Error), normal}).truncate(o.Width))
		}
	}
	if s.Cluster.Value == nil {
		return lines
	}
	lines = append(append(lines, noticeLines(s, o)...), membersLine(s, o), clientsLine(s, o), movesLine(s, o))
	if r := s.Rebalance.Value; s.knowsMoves() && r.LimitedBy != "" {
		lines = append(lines, append(headerLabel(""), span{"Limited by " + sanitize(r.LimitedBy), accent}).truncate(o.Width))
	}
	if c := s.Cluster.Value.Capacity; c != nil {
		var clauses []line
		for clause := range strings.SplitSeq(sanitize(c.Text()), "; ") {
			clauses = append(clauses, styledLine(normal, clause))
		}
		clauses[0] = append(headerLabel("busiest"), clauses[0]...)
		lines = append(lines, joinFitting(o.Width, "; ", clauses...))
	}
	return append(lines, balanceLine(s, o))
}

// knowsMoves reports whether the figures of moves and clients are as new as the title. If no gateway answers, the title
// gives the age of the whole screen.
func (s *Snapshot) knowsMoves() bool {
	return s.Rebalance.Value != nil && (s.Rebalance.Error == "" || s.allGatewaysDown())
}

// headerLabel returns the label of a header line.
func headerLabel(name string) line { return styledLine(faint, pad(name, 8, false)) }

// titleLines returns the cluster's name, its health and the time of day. It takes two lines if one is too short.
func titleLines(s *Snapshot, o *Options) []line {
	name := span{"kring ", strong}
	clock := styledLine(faint, s.Now.In(o.Location).Format("15:04:05"))
	one := func(look style, text string) []line {
		return []line{alignLeftRight(o.Width, line{name, {text, look}}, clock)}
	}
	c := s.Cluster.Value
	switch {
	case c == nil && s.allGatewaysDown():
		return one(bad, "no gateway answers")
	case c == nil:
		return one(faint, "asking "+sanitize(s.Gateways[s.CurrentGateway].Address))
	case s.allGatewaysDown():
		return one(bad, "no gateway answers; this is of "+output.Duration(s.Now.Sub(s.Cluster.FetchedAt))+" ago")
	}
	look := warn
	switch c.Health {
	case api.HealthHealthy:
		look = good
	case "partial":
		look = bad
	}
	summary, id := sanitize(c.Summary()), sanitize(c.ClusterID)
	for _, cluster := range []string{id, truncate(id, 8), ""} {
		begin := line{name}
		if cluster != "" {
			begin = append(begin, span{cluster + "  ", faint})
		}
		begin = append(begin, span{summary, look})
		if begin.width()+1+clock.width() <= o.Width {
			return []line{alignLeftRight(o.Width, begin, clock)}
		}
	}
	room := o.Width - width(name.text) - 1 - clock.width()
	split := 0
	for i := range summary {
		if strings.HasPrefix(summary[i:], ", ") && width(summary[:i+1]) <= room {
			split = i + 2
		}
	}
	if split == 0 {
		return one(look, summary)
	}
	return append(one(look, summary[:split-1]), append(headerLabel(""), span{summary[split:], look}).truncate(o.Width))
}

func membersLine(s *Snapshot, o *Options) line {
	c := s.Cluster.Value
	nodes := countText(c.Nodes)
	if c.Health == api.HealthUnknown {
		nodes = "not known"
	}
	all := []line{append(headerLabel("nodes"), span{text: nodes}), styledLine(normal, coordinatorsText(s))}
	if c.Gateways != nil {
		all = append(all, styledLine(normal, fmt.Sprintf("gateways %d", *c.Gateways)))
	}
	all = append(all, unresponsiveMembersLine(s))
	if c.Formed {
		all = append(all, styledLine(normal, fmt.Sprintf("partitions %d×%d", c.Partitions.Total, c.Settings.Replicas)))
	}
	all = append(all, stalenessLine(&s.Cluster, s.Now))
	if len(s.Gateways) > 1 {
		all = append(all, styledLine(faint, "by "+sanitize(s.Gateways[s.CurrentGateway].Address)))
	}
	return joinFitting(o.Width, "   ", all...)
}

func countText(c api.Count) string {
	return fmt.Sprintf("%d of %d", c.Up, max(c.Total, int(c.Expected)))
}

// unresponsiveMembersLine names the coordinators and gateways that do not respond.
func unresponsiveMembersLine(s *Snapshot) line {
	m := s.Members.Value
	if m == nil {
		return nil
	}
	var silent []string
	for i := range m.Coordinators {
		if !m.Coordinators[i].Alive {
			silent = append(silent, sanitize(m.Coordinators[i].ID))
		}
	}
	for i := range m.Gateways {
		if g := &m.Gateways[i]; g.Silent {
			silent = append(silent, sanitize(g.ID))
		}
	}
	if len(silent) == 0 {
		return nil
	}
	return styledLine(bad, "not responding: "+strings.Join(silent, ", "))
}

// coordinatorsText returns the number of coordinators and the name of their leader.
func coordinatorsText(s *Snapshot) string {
	c := s.Cluster.Value.Coordinators
	if c == nil {
		return "no coordinator answers"
	}
	text := "coordinators " + countText(*c)
	if m := s.Members.Value; m != nil {
		for i := range m.Coordinators {
			if m.Coordinators[i].Leader {
				return text + ", " + sanitize(m.Coordinators[i].ID) + " leads"
			}
		}
	}
	return text
}

// clientsLine shows client latency, and how much the throttle slows moves down because of it.
func clientsLine(s *Snapshot, o *Options) line {
	r := s.Rebalance.Value
	name := headerLabel("clients")
	if !s.knowsMoves() {
		return append(name, noDataLine(s.Rebalance.Error)...).truncate(o.Width)
	}
	c := &r.Clients
	all := []line{append(name, span{text: output.Rate(c.RequestsPerSecond) + " req/s"})}
	if c.Unknown {
		all = []line{append(name, span{text: "not known yet"})}
	}
	if c.P99Micros > 0 {
		look := normal
		if r.GuardMicros > 0 && c.P99Micros > r.GuardMicros {
			look = warn
		}
		all = append(all, styledLine(normal, "p50 "+output.Latency(c.P50Micros)), styledLine(look, "p99 "+output.Latency(c.P99Micros)))
	}
	if c.ErrorsPerSecond > 0 {
		all = append(all, styledLine(bad, errorsText(c.ErrorsPerSecond)+" errors/s"))
	}
	switch {
	case r.LimitedBy != "":
		return joinFitting(o.Width, "   ", append(all, stalenessLine(&s.Rebalance, s.Now))...)
	case r.Settings.Guard.Off:
		return joinFitting(o.Width, "   ", append(all, styledLine(faint, "guard off"), stalenessLine(&s.Rebalance, s.Now))...)
	case len(r.Transfers) == 0 && r.MovesLeft == 0: // without moves, the throttle's share has no meaning
		return joinFitting(o.Width, "   ", append(all, styledLine(faint, "guard on"), stalenessLine(&s.Rebalance, s.Now))...)
	}
	look := normal
	if r.GuardShare < 1 {
		look = warn
	}
	guard := line{{"guard ", normal}, {output.FinePercent(r.GuardShare), look}}
	if o.Width >= 100 {
		guard = line{{"guard ", normal}, {output.Bar(r.GuardShare, 10) + " " + output.FinePercent(r.GuardShare), look}}
	}
	all = append(all, guard, stalenessLine(&s.Rebalance, s.Now))
	if r.GuardMicros > 0 {
		all = append(all, styledLine(faint, "from p99 "+output.Latency(r.GuardMicros)))
	}
	return joinFitting(o.Width, "   ", all...)
}

// movesLine shows how much there is to move, and how fast it moves.
func movesLine(s *Snapshot, o *Options) line {
	r := s.Rebalance.Value
	name := headerLabel("moves")
	if !s.knowsMoves() {
		return append(name, noDataLine(s.Rebalance.Error)...).truncate(o.Width)
	}
	var paused line
	if r.Settings.Paused {
		paused = styledLine(warn, "PAUSED except for repair")
	}
	if len(r.Transfers) == 0 && r.MovesLeft == 0 {
		return joinFitting(o.Width, "   ", append(name, span{"none", faint}), paused)
	}
	text := fmt.Sprintf("%d left, %d of them now", max(r.MovesLeft, len(r.Transfers)), len(r.Transfers))
	all := []line{append(name, span{text: text}), paused, styledLine(normal, output.Size(r.BytesPerSecond)+"/s"),
		styledLine(normal, output.Size(r.BytesLeft)+" left")}
	if r.EtaMillis > 0 {
		all = append(all, styledLine(normal, "done in "+formatETA(r.EtaMillis)))
	}
	if r.LimitedBy == "" {
		all = append(all, styledLine(faint, "limit "+output.Size(r.Settings.NodeBytesPerSecond)+"/s a node"))
	}
	return joinFitting(o.Width, "   ", all...)
}
