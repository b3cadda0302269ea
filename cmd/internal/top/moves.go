package top

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/wording"
)

// endedOperationRetention is how long operations that have ended are shown, if there is room.
const endedOperationRetention = 10 * time.Minute

// maxEndedOperationRows is the most rows that operations which have ended may fill up.
const maxEndedOperationRows = 3

// operationSection lists the running operations and those that have ended recently.
func operationSection(s *Snapshot, o *Options) (section, bool) {
	v := s.Operations.Value
	if v == nil {
		if s.Cluster.Value == nil || s.Operations.Error == "" {
			return section{}, false
		}
		return section{head: joinFitting(o.Width, " ", styledLine(faint, "OPERATIONS"), noDataLine(s.Operations.Error))}, true
	}
	var operations []api.Operation
	going := 0
	for _, op := range s.groupedOperations() {
		if op.Ended == nil {
			operations = slices.Insert(operations, going, op)
			going++
		} else if s.Now.Sub(*op.Ended) < endedOperationRetention {
			operations = append(operations, op)
		}
	}
	operations = operations[:min(len(operations), max(going, maxEndedOperationRows))]
	if len(operations) == 0 {
		return section{}, false
	}
	head, rows := layoutTable(o.Width, operationColumns(s, operations, shortNodeNames(s, o))...)
	ended := len(operations) - going
	for i := len(rows) - 1; i >= 0; i-- {
		message := styledLine(warn, sanitize(operations[i].Message))
		switch room := o.Width - rows[i].width() - columnGap; {
		case operations[i].Message == "":
		case message.width() <= room:
			rows[i] = joinFitting(o.Width, "  ", rows[i], message)
		case i < going: // a line of its own
			rows = slices.Insert(rows, i+1, append(line{{text: "          "}}, message...).truncate(o.Width))
		}
	}
	return section{head: head, rows: rows, minRows: min(max(len(rows)-ended, 1), 4), rowsPerRound: 1, overflowLine: func(n int) line {
		return styledLine(faint, fmt.Sprintf("… %s more", wording.Plural(n, "line")))
	}}, true
}

var operationStyles = map[string]style{"running": accent, "paused": warn, "waits": warn, "done": good, "failed": bad, "canceled": warn}

func operationColumns(s *Snapshot, operations []api.Operation, names shortNames) [][]*column {
	id, what := &column{title: "OPERATION", alignRight: true}, &column{title: ""}
	state, bar := &column{title: "STATE"}, &column{bars: []gauge{}}
	done, left := &column{title: "", alignRight: true}, &column{title: "COPIES LEFT", alignRight: true}
	size, speed, time := &column{title: "LEFT", alignRight: true}, &column{title: "RATE", alignRight: true}, &column{title: "ETA", alignRight: true}
	for i := range operations {
		op := &operations[i]
		look := operationStyles[op.Label()]
		id.add(strong, strconv.FormatUint(op.ID, 10))
		what.add(strong, sanitize(describeOperation(op, names)))
		what.fullNameCells = append(what.fullNameCells, span{sanitize(describeOperation(op, nil)), strong})
		bar.bars = append(bar.bars, gauge{fraction: op.Fraction(), style: look})
		done.add(normal, fmt.Sprintf("%d%%", op.Percent()))
		if op.Ended != nil || op.Progress == nil {
			text := sanitize(op.State)
			if op.Ended != nil {
				text += " " + output.Duration(s.Now.Sub(*op.Ended)) + " ago"
			}
			state.add(look, text)
			for _, c := range []*column{left, size, speed, time} {
				c.add(faint, "")
			}
			continue
		}
		p := op.Progress
		state.add(look, sanitize(op.Label()))
		left.add(normal, fmt.Sprintf("%d of %d", p.CopiesLeft, op.CopiesTotal))
		size.add(normal, output.Size(p.BytesLeft))
		speed.add(normal, output.Size(p.BytesPerSecond)+"/s")
		text := ""
		if p.EtaMillis > 0 {
			text = formatETA(p.EtaMillis)
		}
		time.add(normal, text)
	}
	return [][]*column{
		{id, what, state, bar, done, left, size, speed, time},
		{id, what, state, bar, done, left, speed, time},
		{id, what, state, bar, done, left, time},
		{id, what, state, done, left, time},
		{id, what, state, done, time},
		{what, done, time},
		{what, done},
	}
}

// maxOperationNamesWidth is the room for the names of an operation's nodes. Otherwise the list of nodes has them at its top.
const maxOperationNamesWidth = 16

// describeOperation names an operation in as few words as possible.
func describeOperation(op *api.Operation, names shortNames) string {
	node := names.displayName(op.Node)
	switch op.Kind {
	case "replace":
		return "replace " + node + " → " + names.displayName(op.By)
	case "set_weight":
		return fmt.Sprintf("weight %s %d", node, op.Weight)
	case "set_zone":
		switch {
		case op.None:
			return "zone " + node + " none"
		case op.Zone == "":
			return "zone " + node + " default"
		}
		return "zone " + node + " " + op.Zone
	case "set_replication":
		return fmt.Sprintf("replicas %d", op.Replicas)
	case "set_groups":
		return fmt.Sprintf("groups %d", op.GroupSize)
	}
	var nodes []string
	for _, name := range op.Subjects() {
		nodes = append(nodes, names.displayName(name))
	}
	if len(nodes) < 2 || width(strings.Join(op.Subjects(), " ")) <= maxOperationNamesWidth {
		return op.Kind + " " + strings.Join(nodes, " ")
	}
	return op.Kind + " " + wording.Plural(len(nodes), "node")
}

// moveSection has a row for every copy in transfer.
func moveSection(s *Snapshot, o *Options) (section, bool) {
	r := s.Rebalance.Value
	if r == nil || len(r.Transfers) == 0 {
		return section{}, false
	}
	transfers := slices.Clone(r.Transfers)
	slices.SortStableFunc(transfers, func(a, b api.Transfer) int {
		return cmp.Or(cmp.Compare(oneIf(a.Phase == "waits"), oneIf(b.Phase == "waits")), cmp.Compare(a.Partition, b.Partition))
	})
	head, rows := layoutTable(o.Width, moveColumns(transfers, shortNodeNames(s, o))...)
	return section{head: head, rows: rows, minRows: 2, rowsPerRound: 1, overflowLine: func(n int) line {
		return styledLine(faint, fmt.Sprintf("… %d more", n))
	}}, true
}

func moveColumns(transfers []api.Transfer, names shortNames) [][]*column {
	partition, way := &column{title: "MOVE", alignRight: true}, &column{title: "FROM → TO"}
	reason, phase := &column{title: "FOR"}, &column{title: "PHASE"}
	bar, done := &column{bars: []gauge{}}, &column{title: "", alignRight: true}
	size, speed, time := &column{title: "SIZE", alignRight: true}, &column{title: "RATE", alignRight: true}, &column{title: "ETA", alignRight: true}
	for i := range transfers {
		t := &transfers[i]
		partition.add(strong, strconv.FormatUint(uint64(t.Partition), 10))
		way.addNames(normal, names, " → ", t.From, t.To)
		reason.add(normal, sanitize(t.Reason))
		look := accent
		if t.Phase == "waits" {
			look = faint
		}
		phase.add(look, sanitize(t.Phase))
		share, percent, total, left := 0.0, "", "", ""
		if t.BytesTotal > 0 {
			share = min(1, float64(t.BytesDone)/float64(t.BytesTotal))
			percent, total = output.Percent(share), output.Size(t.BytesTotal)
			if rest := t.BytesTotal - min(t.BytesTotal, t.BytesDone); rest > 0 && t.BytesPerSecond > 0 {
				left = formatETA(rest * 1000 / t.BytesPerSecond)
			}
		}
		bar.bars = append(bar.bars, gauge{fraction: share, style: look})
		done.add(normal, percent)
		size.add(normal, total)
		speed.add(normal, output.Size(t.BytesPerSecond)+"/s")
		time.add(normal, left)
	}
	return [][]*column{
		{partition, way, reason, phase, bar, done, size, speed, time},
		{partition, way, reason, phase, bar, done, size, speed},
		{partition, way, reason, phase, bar, done, speed},
		{partition, way, reason, phase, bar, done},
		{partition, way, bar, done},
		{partition, way, done},
		{partition, done},
	}
}

var eventStyles = map[string]style{
	"node_down": bad, "failover": warn, "recovered": warn, "node_removed": warn, "node_replaced": warn, "lost": warn,
	"node_up": good, "node_joined": good, "formed": good, "operation": accent, "rebalance": accent, "settings": accent,
	"sidelined": warn, "returned": good,
}

// eventSection lists the events, newest first, without the single moves.
func eventSection(s *Snapshot, o *Options) (section, bool) {
	head := joinFitting(o.Width, "   ", styledLine(faint, "EVENTS"))
	if s.EventsError != "" {
		head = joinFitting(o.Width, "   ", styledLine(faint, "EVENTS"), noDataLine(s.EventsError))
	}
	rows := make([]line, 0, len(s.Events))
	at := func(t time.Time) string {
		if s.Now.Sub(t) >= 24*time.Hour {
			return t.In(o.Location).Format("Jan _2  ")
		}
		return t.In(o.Location).Format("15:04:05")
	}
	for i := len(s.Events) - 1; i >= 0; i-- {
		if e := &s.Events[i]; !e.IsStep() {
			rows = append(rows, line{{at(e.Time) + "  ", faint}, {e.text(at), eventStyles[e.Type]}}.truncate(o.Width))
		}
	}
	return section{head: head, rows: rows, minRows: 2, rowsPerRound: 1}, len(rows) > 0 || s.EventsError != ""
}
