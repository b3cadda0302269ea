package bench

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Change is a change of the cluster during a run, with what the run measured around it. Changes of one kind that
// begin together, such as the joins of three nodes, are one change.
type Change struct {
	// Kind is "failover", "failure", "stop", "restart", "return", "sideline", or the kind of an operation as the REST
	// API names it, such as "join" or "remove".
	Kind  string   `json:"kind"`
	Nodes []string `json:"nodes,omitempty"` // or coordinators, or gateways
	// State is "done", "canceled" or "failed". It is "running" if the run did not see the end.
	State string `json:"state"`
	// At is the start, in seconds since the measured part began; negative if the change began earlier.
	At float64 `json:"at_seconds"`
	// Duration is in seconds. That of a running change ends with the run.
	Duration float64 `json:"duration_seconds"`
	// During has the seconds that overlap the change. Before and After have up to a minute each, and stop where
	// another change or a stage begins or ends. A period is nil if the run has measured no such second.
	Before *Period `json:"before"`
	During *Period `json:"during"`
	After  *Period `json:"after"`
}

// Period describes the operations that ended in consecutive seconds of a run.
type Period struct {
	From       float64 `json:"from_seconds"`
	To         float64 `json:"to_seconds"`
	Operations uint64  `json:"operations"` // successful operations
	PerSecond  float64 `json:"operations_per_second"`
	// P50 and P99 are those of all successful operations of the period, within 1%; 0 if there are none.
	P50     float64 `json:"p50_us"`
	P99     float64 `json:"p99_us"`
	Failed  uint64  `json:"failed"`
	Skipped uint64  `json:"skipped"` // slots of an open loop that were never started
}

const (
	kindFailover = "failover"
	kindFailure  = "failure" // without a failover
	kindStop     = "stop"
	kindRestart  = "restart"
	kindReturn   = "return" // after a failure, without a restart
	kindSideline = "sideline"

	stateRunning = "running"
	stateDone    = "done"

	maxPeriodSeconds = 60  // bounds Before and After
	minPeriodSeconds = 0.5 // the rate of a shorter time means nothing
	maxSecondDelay   = 0.1 // by how much a second may overlap the next stage, because timers are late
)

// clusterChange is a change with times of the generator's clock.
type clusterChange struct {
	kind, state string
	nodes       []string
	begin, end  time.Time // end is zero while it runs
}

// maxSimultaneousGap is how far apart the starts of simultaneous changes may be.
const maxSimultaneousGap = 5 * time.Second

// isSimultaneous reports whether a later change is a part of c. An overlap does not suffice: an operation that only
// waits overlaps all later ones.
func (c *clusterChange) isSimultaneous(later *clusterChange) bool {
	together := later.begin.Sub(c.begin) <= maxSimultaneousGap
	if c.kind == kindRestart { // the polls make those of a quick rolling restart overlap
		together = together && later.end.Equal(c.end)
	}
	return together && c.kind == later.kind && c.state == later.state && !c.end.Before(later.begin)
}

func (c *clusterChange) overlapsAtSameNodes(other *clusterChange) bool {
	return slices.Equal(c.nodes, other.nodes) && !other.end.Before(c.begin) && !other.begin.After(c.end)
}

// mergeSimultaneous returns the changes in the order of their starts, with simultaneous ones joined.
func mergeSimultaneous(changes []clusterChange) (merged []clusterChange) {
	slices.SortStableFunc(changes, func(a, b clusterChange) int { return a.begin.Compare(b.begin) })
	for _, c := range changes {
		i := slices.IndexFunc(merged, func(m clusterChange) bool { return m.isSimultaneous(&c) })
		if i < 0 {
			merged = append(merged, c)
			continue
		}
		m := &merged[i]
		m.nodes = slices.Compact(slices.Sorted(slices.Values(slices.Concat(m.nodes, c.nodes))))
		m.end = latest(m.end, c.end)
	}
	return merged
}

func latest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// measureChanges returns the changes that overlap the measured part, with their periods. The caller holds mu.
func (r *Recorder) measureChanges(
	seen []clusterChange, stages []StageResult, stopped time.Time,
) (changes []Change, err error) {
	seen = slices.DeleteFunc(seen, func(c clusterChange) bool {
		return c.begin.After(stopped) || !c.end.IsZero() && !c.end.After(r.measureStart)
	})
	for i := range seen {
		switch c := &seen[i]; {
		case c.kind == kindFailover || c.kind == kindFailure || c.kind == kindSideline:
			c.begin, c.end = r.extendToStall(c.begin, c.end)
		case c.end.IsZero():
			c.end = stopped
		}
	}
	for i := range seen { // a restart after a crash begins with its failover, so that both have a period before them
		for _, f := range seen {
			if c := &seen[i]; c.kind == kindRestart && f.kind == kindFailover && c.overlapsAtSameNodes(&f) {
				c.begin = f.begin
			}
		}
	}
	var borders []float64
	for _, c := range mergeSimultaneous(seen) {
		at, duration := c.begin.Sub(r.measureStart).Seconds(), c.end.Sub(c.begin).Seconds()
		changes = append(changes, Change{Kind: c.kind, Nodes: c.nodes, State: c.state, At: at, Duration: duration})
		borders = append(borders, at, at+duration)
	}
	for i := range changes {
		if err := r.measurePeriods(&changes[i], borders, stages); err != nil {
			return nil, err
		}
	}
	return changes, nil
}

// measurePeriods sets the periods of c. borders has the starts and the ends of all changes.
func (r *Recorder) measurePeriods(c *Change, borders []float64, stages []StageResult) (err error) {
	begin, end := c.At, c.At+max(c.Duration, time.Millisecond.Seconds()) // even a moment has its second
	earliest, last := begin-maxPeriodSeconds-1, end+maxPeriodSeconds+1   // with the seconds of the change's borders
	for _, border := range borders {
		if border < begin {
			earliest = max(earliest, border)
		} else if border > end {
			last = min(last, border)
		}
	}
	for _, stage := range stages { // another rate would be taken for an effect of the change
		if stage.At <= begin {
			earliest = max(earliest, stage.At-maxSecondDelay)
		} else if stage.At >= end {
			last = min(last, stage.At+maxSecondDelay)
		}
	}
	within := func(from, to float64) func(*Second) bool {
		return func(s *Second) bool { return s.At-s.Length >= from && s.At <= to }
	}
	if c.Before, err = r.period(within(earliest, begin)); err != nil {
		return err
	}
	if c.During, err = r.period(func(s *Second) bool { return s.At > begin && s.At-s.Length < end }); err != nil {
		return err
	}
	c.After, err = r.period(within(end, last))
	return err
}

// ChangeTable returns the changes of the run as a header and rows of text, with a row for each period.
func (r *Result) ChangeTable() (header []string, rows [][]string) {
	for _, c := range r.Changes {
		name := c.String()
		for i, p := range []*Period{c.Before, c.During, c.After} {
			rows = append(rows, append([]string{name, [...]string{"before", "during", "after"}[i]}, p.cells()...))
			name = ""
		}
	}
	return []string{"change", "period", "seconds", "ops/s", "p50", "p99", "failed"}, rows
}

func (p *Period) cells() []string {
	if p == nil {
		return []string{"not measured", "-", "-", "-", "-"}
	}
	failed := formatCount(float64(p.Failed))
	if p.Skipped > 0 {
		failed += "; " + formatCount(float64(p.Skipped)) + " not sent"
	}
	seconds := fmt.Sprintf("%.0f to %.0f", p.From, p.To)
	return []string{seconds, formatCount(p.PerSecond), formatMicros(p.P50), formatMicros(p.P99), failed}
}

// changeNouns has the kinds whose names in the REST API are no nouns.
var changeNouns = map[string]string{
	"remove": "removal", "replace": "replacement", "set_weight": "new weight", "set_zone": "new zone",
	"set_replication": "new replication", "set_groups": "new groups", kindSideline: "sidelining",
}

// String names the change and its duration, as in "join of n4, 3.2 s".
func (c Change) String() string {
	const maxNamedNodes = 4
	text := cmp.Or(changeNouns[c.Kind], c.Kind)
	switch n := len(c.Nodes); {
	case n > maxNamedNodes:
		text += fmt.Sprintf(" of %d nodes", n)
	case n > 0:
		text += " of " + strings.Join(c.Nodes, ", ")
	}
	switch c.State {
	case stateDone:
		return fmt.Sprintf("%s, %.1f s", text, c.Duration)
	case stateRunning:
		return fmt.Sprintf("%s, not done after %.1f s", text, c.Duration)
	}
	return fmt.Sprintf("%s, %s after %.1f s", text, c.State, c.Duration)
}
