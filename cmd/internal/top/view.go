package top

import (
	"math"
	"time"

	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/gateway/api"
)

// Options control how a view looks.
type Options struct {
	Width, Height int  // cells
	Colour        bool // draws with ANSI escapes
	ASCII         bool // draws with ASCII only; names stay as they are
	Help          bool
	Location      *time.Location // the zone for times of day; nil: the local one
	// Prompt replaces the list of keys at the bottom: a question, or its result.
	Prompt string
}

// The smallest size for which View draws.
const (
	minWidth  = 20
	minHeight = 3
)

// View returns s as a screen: at most Height lines of at most Width cells, without a newline at the end.
func View(s *Snapshot, o Options) string {
	if o.Location == nil {
		o.Location = time.Local
	}
	cells, height := max(o.Width, 1), max(o.Height, 1)
	o.Width, o.Height = max(o.Width, minWidth), max(o.Height, minHeight)
	lines := headerLines(s, &o)
	room := max(0, o.Height-1-len(lines))
	if o.Help {
		lines = append(lines, fitLineCount(help(&o), room)...)
	} else {
		lines = append(lines, fitLineCount(layoutSections(bodySections(s, &o), room, o.Height >= 30), room)...)
	}
	lines = append(lines[:o.Height-1], footer(s, &o))
	o.Width = cells
	return render(lines[:min(len(lines), height)], &o)
}

// fitLineCount cuts or extends lines to count lines.
func fitLineCount(lines []line, count int) []line {
	count = max(count, 0)
	if len(lines) > count {
		return lines[:count]
	}
	return append(lines, make([]line, count-len(lines))...)
}

func footer(s *Snapshot, o *Options) line {
	if o.Prompt != "" {
		return styledLine(strong, sanitize(o.Prompt))
	}
	pause := "p pause rebalancing"
	if r := s.Rebalance.Value; r != nil && r.Settings.Paused {
		pause = "p resume rebalancing"
	}
	return joinFitting(o.Width, "   ", styledLine(faint, "q quit"), styledLine(faint, pause), styledLine(faint, "h help"))
}

// section is a heading and rows. There may not be enough room for all rows.
type section struct {
	head         line
	rows         []line
	minRows      int // rows without which it is not shown, if it has that many
	rowsPerRound int // rows it gets in each round, see layoutSections
	// overflowLine returns a line in place of n rows for which there is no room. nil: there is no such line.
	overflowLine func(n int) line
}

// layoutSections chooses what to show in room lines. Sections are in order of importance, which is also their order on the
// screen. If there is not enough room, the last sections are dropped first, then rows of all sections.
func layoutSections(sections []section, room int, airy bool) []line {
	gap := 0
	if airy {
		gap = 1
	}
	shown := make([]int, len(sections))
	left := room
	for i := range sections {
		s := &sections[i]
		if need := gap + 1 + min(s.minRows, len(s.rows)); need <= left {
			shown[i], left = min(s.minRows, len(s.rows)), left-need
			continue
		}
		sections, shown = sections[:i], shown[:i]
		break
	}
	for grown := true; grown && left > 0; {
		grown = false
		for i := range sections {
			for range sections[i].rowsPerRound {
				if left > 0 && shown[i] < len(sections[i].rows) {
					shown[i], left, grown = shown[i]+1, left-1, true
				}
			}
		}
	}
	var out []line
	for i := range sections {
		if airy {
			out = append(out, nil)
		}
		out = append(out, sections[i].visibleLines(shown[i])...)
	}
	return out
}

func (s *section) visibleLines(n int) []line {
	out := []line{s.head}
	if n >= len(s.rows) || s.overflowLine == nil || n < 2 {
		return append(out, s.rows[:min(n, len(s.rows))]...)
	}
	return append(append(out, s.rows[:n-1]...), s.overflowLine(len(s.rows)-n+1))
}

func bodySections(s *Snapshot, o *Options) []section {
	if s.Cluster.Value == nil && s.allGatewaysDown() {
		return []section{{head: styledLine(normal, "Asking again. --addr http://HOST:PORT,… names others.").truncate(o.Width)}}
	}
	var out []section
	for _, make := range []func(*Snapshot, *Options) (section, bool){operationSection, nodeSection, moveSection, nearSection, heavySection, busySection, eventSection} {
		if section, ok := make(s, o); ok {
			out = append(out, section)
		}
	}
	return out
}

var helpText = []string{
	"MOVES   copies in transfer to the node (+) and from it (-)",
	"COPIES  in sync or standing by, after + catching up; waiting: down or full",
	"LEADS   partitions of which the node is the primary",
	"BYTES   of the keys and values in its copies, before compression",
	"LOAD    requests a second as a primary; each 16 KiB counts as one more",
	"SHARE   the amount against the node's share, which │ marks in a bar",
	"NOTE    why it has few primaries (hot partitions, another zone is preferred)",
	"        or few copies (large partitions); HEAVY lists those partitions",
	"P99     latency on the node; FREE is space on its disk",
	"NEAR    share of a zone's reads that stayed in it, and why the others left",
	"BUSY    clients, prefixes and keys with the most load (admins only)",
	"balance the fullest and the busiest node against their shares: 1.00 is even;",
	"        a nearly empty or idle cluster counts copies or primaries instead",
	"guard   what copies may use now of their limit of bytes a second: it shrinks",
	"        while clients' p99 is above the time that is named",
	"q, Ctrl-C   quit        h, ?, Esc   this help, and back",
	"p           pause or resume transfers (asks first); repair continues",
}

func help(o *Options) []line {
	out := []line{nil}
	for _, text := range helpText {
		out = append(out, styledLine(normal, text).truncate(o.Width))
	}
	return out
}

// stalenessLine says how old a part is if its last request failed.
func stalenessLine[T any](p *Part[T], now time.Time) line {
	if p.Error == "" || p.Value == nil {
		return nil
	}
	return styledLine(warn, "as of "+output.Duration(now.Sub(p.FetchedAt))+" ago")
}

// noDataLine says why there is nothing to show.
func noDataLine(problem string) line {
	if problem == "" {
		return styledLine(faint, "asked for")
	}
	return styledLine(warn, "not known: "+sanitize(problem))
}

// moveCountsByNode counts the copies in transfer to and from every node.
func moveCountsByNode(r *api.Rebalance) (to, from map[string]int) {
	to, from = map[string]int{}, map[string]int{}
	if r != nil {
		for i := range r.Transfers {
			to[r.Transfers[i].To]++
			from[r.Transfers[i].From]++
		}
	}
	return to, from
}

// formatETA formats the remaining time. It is at least a second, because the estimate is not more precise.
func formatETA(millis uint64) string {
	return output.Duration(max(time.Duration(min(millis, math.MaxInt64/uint64(time.Millisecond)))*time.Millisecond, time.Second))
}
