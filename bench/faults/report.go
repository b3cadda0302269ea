package faults

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/table"
)

// Fault is a fault of the run with its results. Times count from the start of the run.
type Fault struct {
	Planned
	Targets     []string      `json:"targets"`
	Begin       time.Duration `json:"begin_ns"`
	Begun       time.Duration `json:"begun_ns"` // the fault is fully in place
	End         time.Duration `json:"end_ns"`   // all members run and are connected again
	Whole       time.Duration `json:"whole_ns"` // every partition has all its copies again
	Effective   bool          `json:"effective"`
	Healed      bool          `json:"healed"` // the cluster was whole again, and every hot key was written
	Evidence    []string      `json:"evidence,omitempty"`
	Detected    time.Duration `json:"detected_ns,omitempty"` // time from Begin until the cluster was seen not whole
	WasDetected bool          `json:"was_detected"`
	// Written is the time from Begun until every hot key had an acknowledged write that was sent after Begun. 0: never.
	Written time.Duration `json:"written_ns,omitempty"`
	// Gaps are measured from Begin until Whole and until every hot key was written.
	Gaps         GapReport `json:"gaps"`
	Acknowledged uint64    `json:"acknowledged"` // acknowledged writes in the same time
	// FailedRequests counts requests sent in the same time, including reads, that returned an error. Unknown counts
	// those of unknown outcome. FirstFailed is the text of the first error.
	FailedRequests uint64   `json:"failed_requests"`
	Unknown        uint64   `json:"unknown"`
	FirstFailed    string   `json:"first_failed,omitempty"`
	Errors         []string `json:"errors,omitempty"`
}

func (f Fault) String() string {
	effect := "NO EFFECT"
	if f.Effective {
		effect = "effective"
	}
	text := fmt.Sprintf("#%d %s of %s: %s; written again after %v, longest gap %v, whole %v after its end",
		f.Number, f.Kind, strings.Join(f.Targets, ", "), effect, roundToMillis(f.Written), roundToMillis(f.Gaps.Longest), roundToMillis(f.Whole-f.End))
	for _, e := range f.Errors {
		text += "\n\tERROR " + e
	}
	return text
}

func roundToMillis(d time.Duration) time.Duration { return d.Round(time.Millisecond) }

// KindCount counts the faults of one kind, those that took effect, and those after which the cluster healed.
type KindCount struct {
	Faults    int `json:"faults"`
	Effective int `json:"effective"`
	Healed    int `json:"healed"`
}

// Report is the complete result of a run.
type Report struct {
	Seed              uint64             `json:"seed"`
	Began             time.Time          `json:"began"`
	Took              time.Duration      `json:"took_ns"`
	LeastEffective    int                `json:"least_effective"`
	LeastAcknowledged uint64             `json:"least_acknowledged"`
	Effective         int                `json:"effective"`
	EffectiveKinds    int                `json:"effective_kinds"`
	Kinds             map[Kind]KindCount `json:"kinds"`
	Faults            []Fault            `json:"faults"`
	LeftOut           []string           `json:"left_out,omitempty"` // skipped kinds, with the reason
	Counts            Counts             `json:"counts"`
	Gaps              GapReport          `json:"gaps"` // covers the whole run
	Verdicts          []Verdict          `json:"verdicts"`
	Violations        uint64             `json:"violations"`
	Void              []string           `json:"void,omitempty"` // why the run proves nothing
}

// Err returns an error if the run found violations. It returns nil for a void run without violations.
func (r *Report) Err() error {
	if r.Violations == 0 {
		return nil
	}
	var failed []string
	for _, v := range r.Verdicts {
		if v.Violations > 0 {
			failed = append(failed, fmt.Sprintf("%s: %d of %d, the first: %s", v.Check, v.Violations, v.Checked, v.Findings[0]))
		}
	}
	return fmt.Errorf("seed %d: %d violations: %s", r.Seed, r.Violations, strings.Join(failed, "; "))
}

// audit reads back the data and compares the copies. It returns the verdicts of all checks. The cluster must be whole.
func (r *runner) audit(ctx context.Context) []Verdict {
	r.load.Audit(ctx)
	copies := newCheckRecorder("copies are equal to the byte", "partitions")
	unequal, equal, err := r.awaitEqualCopies(ctx)
	copies.addChecked(uint64(equal + len(unequal)))
	if err != nil {
		copies.addViolation("they could not be compared: %v", err)
	}
	for _, u := range unequal {
		copies.addViolation("%s", u)
	}
	r.checkStoreIDs(ctx, "the comparison of the copies")
	verdicts := append(r.load.Verdicts(), copies.result(), r.storeIDs.check.result(), r.faultCheck.result())
	if r.config.Locks != nil {
		verdicts = append(verdicts, r.checkLocks(ctx))
	}
	return verdicts
}

func (r *runner) finishReport(verdicts []Verdict) {
	p := r.report
	p.Took, p.Counts, p.Verdicts = r.clock.Now(), r.load.Counts(), verdicts
	p.countKinds()
	for _, v := range p.Verdicts {
		p.Violations += v.Violations
		if v.Checked == 0 && !v.MayBeEmpty {
			p.Void = append(p.Void, "nothing was checked: "+v.Check)
		}
	}
	if p.Effective < p.LeastEffective {
		p.Void = append(p.Void, fmt.Sprintf("%d faults were effective, at least %d were to be", p.Effective, p.LeastEffective))
	}
	if n := p.Counts.Acknowledged(); n < p.LeastAcknowledged {
		p.Void = append(p.Void, fmt.Sprintf("%d writes were acknowledged, at least %d were to be", n, p.LeastAcknowledged))
	}
}

func (r *Report) countKinds() {
	r.Kinds = make(map[Kind]KindCount)
	for i := range r.Faults {
		f := &r.Faults[i]
		c := r.Kinds[f.Kind]
		c.Faults++
		if f.Effective {
			c.Effective++
			r.Effective++
		}
		if f.Healed {
			c.Healed++
		}
		r.Kinds[f.Kind] = c
	}
	for _, c := range r.Kinds {
		if c.Effective > 0 {
			r.EffectiveKinds++
		}
	}
}

// awaitEqualCopies compares the copies until they are equal, because backups apply the last writes a little later.
func (r *runner) awaitEqualCopies(ctx context.Context) (unequal []string, equal int, err error) {
	until, remind := r.clock.Now()+r.config.RecoverWithin, r.newWaitLogger("equal copies")
	for {
		unequal, equal, err = r.config.Cluster.Unequal(ctx)
		if err == nil && len(unequal) == 0 || r.clock.Now() >= until || !backoff.Sleep(ctx, confirmPollInterval) {
			return unequal, equal, err
		}
		if err != nil {
			remind(err.Error())
		} else {
			remind(unequal[0])
		}
	}
}

// Text writes the report as readable text.
func (r *Report) Text(w io.Writer) error {
	t := table.Columns(w)
	fmt.Fprintf(t, "seed %d, %s, %v\n", r.Seed, r.Began.UTC().Format(time.RFC3339), r.Took.Round(time.Second))
	fmt.Fprintf(t, "%d faults, %d effective, of %d kinds; %d writes acknowledged, %d of unknown outcome\n",
		len(r.Faults), r.Effective, r.EffectiveKinds, r.Counts.Acknowledged(), r.Counts.Unknown())
	for _, why := range r.LeftOut {
		fmt.Fprintf(t, "left out: %s\n", why)
	}
	r.printFaults(t)
	r.printKinds(t)
	r.printCounts(t)
	fmt.Fprintf(t, "\nlongest time without an acknowledged write: of any one hot key %v, of all %v\n\n",
		roundToMillis(r.Gaps.Longest), roundToMillis(r.Gaps.Overall))
	for _, v := range r.Verdicts {
		word := "ok"
		if v.Violations > 0 {
			word = fmt.Sprintf("VIOLATED %d times", v.Violations)
		}
		fmt.Fprintf(t, "%s\t%d %s\t%s\t%s\n", v.Check, v.Checked, v.Unit, word, v.Note)
	}
	for _, v := range r.Verdicts {
		for _, f := range v.Findings {
			fmt.Fprintf(t, "\n%s:\n  %s\n", v.Check, f)
		}
	}
	switch {
	case r.Violations > 0:
		fmt.Fprintf(t, "\nVIOLATED: %d findings\n", r.Violations)
	case len(r.Void) > 0:
		fmt.Fprintf(t, "\nVOID: %s\n", strings.Join(r.Void, "; "))
	default:
		fmt.Fprintln(t, "\nno violation")
	}
	return t.Flush()
}

func (r *Report) printFaults(w io.Writer) {
	fmt.Fprintln(w, "\n#\tbegan\tfault\tof\tlasted\teffect\tnoticed\twritten again\tlongest gap\twhole after end\tacked\tfailed\tof them unknown")
	for _, f := range r.Faults {
		effect, noticed := "none", "-"
		if f.Effective {
			effect = "yes"
		}
		if f.WasDetected {
			noticed = roundToMillis(f.Detected).String()
		}
		targets := strings.Join(f.Targets, " ")
		if len(f.Targets) > 4 {
			targets = fmt.Sprintf("%s … (%d)", strings.Join(f.Targets[:3], " "), len(f.Targets))
		}
		fmt.Fprintf(w, "%d\t%v\t%s\t%s\t%v\t%s\t%s\t%v\t%v\t%v\t%d\t%d\t%d\n", f.Number, roundToMillis(f.Begin), f.Kind, targets,
			roundToMillis(f.End-f.Begin), effect, noticed, roundToMillis(f.Written), roundToMillis(f.Gaps.Longest), roundToMillis(f.Whole-f.End), f.Acknowledged, f.FailedRequests, f.Unknown)
	}
	fmt.Fprintln(w, "\n#\tevidence")
	for _, f := range r.Faults {
		fmt.Fprintf(w, "%d\t%s\n", f.Number, strings.Join(append(slices.Clone(f.Evidence), f.Errors...), "; "))
	}
}

func (r *Report) printKinds(w io.Writer) {
	fmt.Fprintln(w, "\nkind\tfaults\teffective\thealed")
	for _, kind := range slices.Sorted(maps.Keys(r.Kinds)) {
		c := r.Kinds[kind]
		fmt.Fprintf(w, "%s\t%d\t%d\t%d\n", kind, c.Faults, c.Effective, c.Healed)
	}
}

func (r *Report) printCounts(w io.Writer) {
	fmt.Fprintln(w, "\noperation\tok\tfailed\tunknown")
	for _, kind := range slices.Sorted(maps.Keys(r.Counts.Operations)) {
		by := r.Counts.Operations[kind]
		fmt.Fprintf(w, "%s\t%d\t%d\t%d\n", kind, by[OK], by[Failed], by[Unknown])
	}
	for _, name := range slices.Sorted(maps.Keys(r.Counts.Errors)) {
		fmt.Fprintf(w, "error %s\t%d\t\t\t%s\n", name, r.Counts.Errors[name], r.Counts.Samples[name])
	}
}

// Save writes the report into dir, as NAME.json and NAME.txt.
func (r *Report) Save(dir, name string) error {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return fmt.Errorf("directory for the report: %w", err)
	}
	document, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return fmt.Errorf("report: %w", err)
	}
	var text strings.Builder
	if err := r.Text(&text); err != nil {
		return fmt.Errorf("report: %w", err)
	}
	for ending, content := range map[string][]byte{".json": append(document, '\n'), ".txt": []byte(text.String())} {
		if err := os.WriteFile(filepath.Join(dir, name+ending), content, 0o600); err != nil {
			return fmt.Errorf("report: %w", err)
		}
	}
	return nil
}
