package top

import (
	"fmt"
	"strings"

	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/gateway/api"
)

// header returns the lines that are always on the screen.
func header(s *Snapshot, o *Options) []line {
	lines := title(s, o)
	for i := range s.Gateways {
		if g := &s.Gateways[i]; g.Error != "" {
			away := clean(g.Address) + " away for " + output.Span(s.Now.Sub(g.Since))
			lines = append(lines, append(field("gateway"), span{away, bad}, span{": " + clean(g.Error), normal}).cutTo(o.Width))
		}
	}
	if s.Cluster.Value == nil {
		return lines
	}
	lines = append(append(lines, noticeLines(s, o)...), membersLine(s, o), clientsLine(s, o), movesLine(s, o))
	if r := s.Rebalance.Value; r != nil && r.LimitedBy != "" {
		lines = append(lines, append(field(""), span{"Limited by " + clean(r.LimitedBy), accent}).cutTo(o.Width))
	}
	return append(lines, balanceLine(s, o))
}

// field returns the label of a header line.
func field(name string) line { return say(faint, pad(name, 8, false)) }

// title returns the cluster's name, its health and the time of day. It takes two lines if one is too short.
func title(s *Snapshot, o *Options) []line {
	name := span{"kring ", strong}
	clock := say(faint, s.Now.In(o.Location).Format("15:04:05"))
	one := func(look style, text string) []line { return []line{ends(o.Width, line{name, {text, look}}, clock)} }
	c := s.Cluster.Value
	switch {
	case c == nil && s.away():
		return one(bad, "no gateway answers")
	case c == nil:
		return one(faint, "asking "+clean(s.Gateways[s.Asked].Address))
	case s.away():
		return one(bad, "no gateway answers; this is of "+output.Span(s.Now.Sub(s.Cluster.At))+" ago")
	}
	look := warn
	switch c.Health {
	case api.HealthHealthy:
		look = good
	case "partial":
		look = bad
	}
	summary, id := clean(c.Summary()), clean(c.ClusterID)
	for _, cluster := range []string{id, cut(id, 8), ""} {
		begin := line{name}
		if cluster != "" {
			begin = append(begin, span{cluster + "  ", faint})
		}
		begin = append(begin, span{summary, look})
		if begin.width()+1+clock.width() <= o.Width {
			return []line{ends(o.Width, begin, clock)}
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
	return append(one(look, summary[:split-1]), append(field(""), span{summary[split:], look}).cutTo(o.Width))
}

func membersLine(s *Snapshot, o *Options) line {
	c := s.Cluster.Value
	all := []line{append(field("nodes"), span{text: countText(c.Nodes)}), say(normal, coordinatorsText(s))}
	if c.Gateways != nil {
		all = append(all, say(normal, fmt.Sprintf("gateways %d", *c.Gateways)))
	}
	all = append(all, silentMembers(s))
	if c.Formed {
		all = append(all, say(normal, fmt.Sprintf("partitions %d×%d", c.Partitions.Total, c.Settings.Replicas)))
	}
	all = append(all, stale(&s.Cluster, s.Now))
	if len(s.Gateways) > 1 {
		all = append(all, say(faint, "by "+clean(s.Gateways[s.Asked].Address)))
	}
	return parts(o.Width, "   ", all...)
}

func countText(c api.Count) string {
	return fmt.Sprintf("%d of %d", c.Up, max(c.Total, int(c.Expected)))
}

// silentMembers names the coordinators and gateways that do not respond.
func silentMembers(s *Snapshot) line {
	m := s.Members.Value
	if m == nil {
		return nil
	}
	var silent []string
	for i := range m.Coordinators {
		if !m.Coordinators[i].Alive {
			silent = append(silent, clean(m.Coordinators[i].ID))
		}
	}
	for i := range m.Gateways {
		if g := &m.Gateways[i]; g.Silent {
			silent = append(silent, clean(g.ID))
		}
	}
	if len(silent) == 0 {
		return nil
	}
	return say(bad, "not responding: "+strings.Join(silent, ", "))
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
				return text + ", " + clean(m.Coordinators[i].ID) + " leads"
			}
		}
	}
	return text
}

// clientsLine shows client latency, and how much the guard slows moves down because of it.
func clientsLine(s *Snapshot, o *Options) line {
	r := s.Rebalance.Value
	name := field("clients")
	if r == nil {
		return append(name, unknown(s.Rebalance.Error)...)
	}
	c := &r.Clients
	all := []line{append(name, span{text: output.Rate(c.RequestsPerSecond) + " req/s"})}
	if c.RequestsPerSecond > 0 {
		look := normal
		if r.GuardMicros > 0 && c.P99Micros > r.GuardMicros {
			look = warn
		}
		all = append(all, say(normal, "p50 "+output.Latency(c.P50Micros)), say(look, "p99 "+output.Latency(c.P99Micros)))
	}
	if c.ErrorsPerSecond > 0 {
		all = append(all, say(bad, errorsText(c.ErrorsPerSecond)+" errors/s"))
	}
	switch {
	case r.LimitedBy != "":
		return parts(o.Width, "   ", append(all, stale(&s.Rebalance, s.Now))...)
	case r.Settings.Guard.Off:
		return parts(o.Width, "   ", append(all, say(faint, "guard off"), stale(&s.Rebalance, s.Now))...)
	case len(r.Transfers) == 0 && r.MovesLeft == 0: // without moves, the guard's share has no meaning
		return parts(o.Width, "   ", append(all, say(faint, "guard on"), stale(&s.Rebalance, s.Now))...)
	}
	look := normal
	if r.GuardShare < 1 {
		look = warn
	}
	guard := line{{"guard ", normal}, {output.FinePercent(r.GuardShare), look}}
	if o.Width >= 100 {
		guard = line{{"guard ", normal}, {output.Bar(r.GuardShare, 10) + " " + output.FinePercent(r.GuardShare), look}}
	}
	all = append(all, guard, stale(&s.Rebalance, s.Now))
	if r.GuardMicros > 0 {
		all = append(all, say(faint, "from p99 "+output.Latency(r.GuardMicros)))
	}
	return parts(o.Width, "   ", all...)
}

// movesLine shows how much there is to move, and how fast it moves.
func movesLine(s *Snapshot, o *Options) line {
	r := s.Rebalance.Value
	name := field("moves")
	if r == nil {
		return append(name, unknown(s.Rebalance.Error)...)
	}
	var paused line
	if r.Settings.Paused {
		paused = say(warn, "PAUSED except for repair")
	}
	if len(r.Transfers) == 0 && r.MovesLeft == 0 {
		return parts(o.Width, "   ", append(name, span{"none", faint}), paused)
	}
	text := fmt.Sprintf("%d left, %d of them now", max(r.MovesLeft, len(r.Transfers)), len(r.Transfers))
	all := []line{append(name, span{text: text}), paused, say(normal, output.Size(r.BytesPerSecond)+"/s"),
		say(normal, output.Size(r.BytesLeft)+" left")}
	if r.EtaMillis > 0 {
		all = append(all, say(normal, "done in "+eta(r.EtaMillis)))
	}
	if r.LimitedBy == "" {
		all = append(all, say(faint, "limit "+output.Size(r.Settings.NodeBytesPerSecond)+"/s a node"))
	}
	return parts(o.Width, "   ", all...)
}
