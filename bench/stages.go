package bench

import (
	"fmt"
	"math"
	"slices"
	"sort"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/parse"
	"github.com/kringdb/kring/internal/wording"
)

// Stage is a part of an open loop whose rate changes evenly between From and To, in operations a second.
type Stage struct {
	Duration time.Duration
	From, To float64
}

// Stages follow each other without a pause, so the backlog of one delays the next.
type Stages []Stage

const (
	maxStages        = 100
	maxStageDuration = 1000 * time.Hour
)

// ParseStages reads a list such as "30s:0-1000,2m:1000,10s:5000".
func ParseStages(text string) (stages Stages, err error) {
	for _, item := range parse.List(text) {
		duration, rates, _ := strings.Cut(item, ":")
		from, to, isRamp := strings.Cut(rates, "-")
		if !isRamp {
			to = from
		}
		d, err := parse.Duration(duration)
		s := Stage{Duration: d, From: parseRate(from), To: parseRate(to)}
		if err != nil || d <= 0 || d > maxStageDuration || math.IsNaN(s.From+s.To) {
			return nil, fmt.Errorf("the stage %q: write DURATION:RATE, such as 30s:1000, or a ramp such as 30s:0-1000",
				item)
		}
		stages = append(stages, s)
	}
	if n := len(stages); n == 0 || n > maxStages || stages[n-1].slots() == 0 {
		return nil, fmt.Errorf("write 1 to %d stages, of which the last has a rate above 0", maxStages)
	}
	return stages, nil
}

// parseRate returns NaN unless text is a rate that a run accepts.
func parseRate(text string) float64 {
	rate, err := parse.Float(strings.TrimSuffix(text, "/s"))
	if err != nil || rate < 0 || rate > maxRate {
		return math.NaN()
	}
	return rate
}

// String returns the form that ParseStages reads.
func (s Stage) String() string {
	text := fmt.Sprintf("%v:%s", s.Duration, strconv.FormatFloat(s.From, 'f', -1, 64))
	if s.To != s.From {
		text += "-" + strconv.FormatFloat(s.To, 'f', -1, 64)
	}
	return text
}

// String returns the form that ParseStages reads.
func (s Stages) String() string {
	var parts []string
	for _, stage := range s {
		parts = append(parts, stage.String())
	}
	return strings.Join(parts, ",")
}

func (s Stage) slots() float64 { return (s.From + s.To) / 2 * s.Duration.Seconds() }

// slope returns by how much the rate grows in a second.
func (s Stage) slope() float64 { return (s.To - s.From) / s.Duration.Seconds() }

func (s Stages) duration() (sum time.Duration) {
	for _, stage := range s {
		sum += stage.Duration
	}
	return sum
}

// MeanRate returns the operations a second over all stages.
func (s Stages) MeanRate() (rate float64) {
	for _, stage := range s {
		rate += stage.slots()
	}
	return rate / s.duration().Seconds()
}

// stageSchedule maps the slots of a run to times, and keeps the figures of each stage.
type stageSchedule struct {
	start  time.Time
	stages []*scheduledStage // the first is the warm-up, if there is one
}

type scheduledStage struct {
	Stage
	begin, end time.Time
	firstSlot  float64

	mu              sync.Mutex
	latency         histogram
	afterEnd        histogram // latency of the answers that came after the end of the stage
	failed, waiting uint64
	cutOff          uint64 // the waiting operations, and those that the interruption found without a connection
}

// newStageSchedule returns nil if there are no stages. The warm-up has the mean rate of the first one.
func newStageSchedule(stages Stages, p *runPeriod) *stageSchedule {
	if len(stages) == 0 {
		return nil
	}
	if warmUp := p.measureStart.Sub(p.warmUpStart); warmUp > 0 {
		rate := stages[:1].MeanRate()
		stages = append(Stages{{warmUp, rate, rate}}, stages...)
	}
	s, at, slots := &stageSchedule{start: p.warmUpStart}, p.warmUpStart, 0.0
	for _, stage := range stages {
		end := at.Add(stage.Duration)
		s.stages = append(s.stages, &scheduledStage{Stage: stage, begin: at, end: end, firstSlot: slots})
		at, slots = end, slots+stage.slots()
	}
	return s
}

// secondsUntil returns the time of a slot since the start, or infinity if the stages end before it.
func (s *stageSchedule) secondsUntil(slot float64) float64 {
	i := sort.Search(len(s.stages), func(i int) bool { return slot < s.stages[i].firstSlot+s.stages[i].slots() })
	if i == len(s.stages) {
		return math.Inf(1)
	}
	stage := s.stages[i]
	seconds := stage.begin.Sub(s.start).Seconds()
	if n := slot - stage.firstSlot; n > 0 { // solves n = From×t + slope×t²/2, in a form that allows a slope of 0
		seconds += 2 * n / (stage.From + math.Sqrt(max(0, stage.From*stage.From+2*stage.slope()*n)))
	}
	return seconds
}

// stageAt returns the stage that has t, or else the last one.
func (s *stageSchedule) stageAt(t time.Time) *scheduledStage {
	return s.stages[sort.Search(len(s.stages)-1, func(i int) bool { return t.Before(s.stages[i].end) })]
}

// slotsUntil is the inverse of secondsUntil.
func (s *stageSchedule) slotsUntil(t time.Time) float64 {
	stage := s.stageAt(t)
	seconds := max(0, min(t.Sub(stage.begin), stage.Duration).Seconds())
	return stage.firstSlot + (stage.From+stage.slope()*seconds/2)*seconds
}

// record adds an operation to the stage in which it was due. s may be nil.
func (s *stageSchedule) record(e *opRecord) {
	if s == nil {
		return
	}
	stage := s.stageAt(e.scheduledAt)
	stage.mu.Lock()
	defer stage.mu.Unlock()
	switch e.outcome {
	case outcomeAnswered:
		ensureHistogram(&stage.latency).record(e.latency())
		if e.endedAt.After(stage.end) {
			ensureHistogram(&stage.afterEnd).record(e.latency())
		}
	case outcomeFailed:
		stage.failed++
	case outcomeInterrupted:
		stage.waiting++
		stage.cutOff++
	case outcomeInterruptedUnsent:
		stage.cutOff++
	case outcomeSkipped:
	}
}

// StageResult describes the operations that were due in one stage, whenever they ended. As in Account, Answered,
// Failed, Waiting and Unsent add up to Due.
type StageResult struct {
	Stage    string  `json:"stage"`      // the form that ParseStages reads
	At       float64 `json:"at_seconds"` // its start, since the measured part began
	Due      uint64  `json:"due"`
	Answered uint64  `json:"answered"`
	Failed   uint64  `json:"failed"`
	Waiting  uint64  `json:"waiting"`
	Unsent   uint64  `json:"unsent"`
	// PerSecond counts the operations that succeeded in time, as Account does for a whole run.
	PerSecond float64 `json:"operations_per_second"`
	Latency   Summary `json:"latency"`
	Held      bool    `json:"held"`
}

// stageResults evaluates each stage as if the run had ended with it. All workers have ended.
func (r *Runner) stageResults(b *runTotals, a *Account) (results []StageResult) {
	if r.stages == nil {
		return nil
	}
	for _, s := range r.stages.stages {
		length := min(b.scheduleEnd.Sub(s.begin), s.Duration)
		if s.begin.Before(r.measureStart) || length <= 0 {
			continue
		}
		res := StageResult{
			Stage: s.String(), At: s.begin.Sub(r.measureStart).Seconds(), Answered: uint64(s.latency.count()),
			Due:    r.opsScheduledBefore(s.begin.Add(length)) - r.opsScheduledBefore(s.begin),
			Failed: s.failed, Waiting: s.waiting, Latency: s.latency.summarize(),
		}
		res.Unsent = res.Due - min(res.Due, res.Answered+res.Failed+res.Waiting)
		maxLatency := max(b.baselineLatency, b.minLatency) + time.Duration((1-minInTimeShare)*float64(length))
		inTime := float64(res.Answered - s.afterEnd.countAbove(maxLatency))
		decided := res.Due
		if a.Hanging == 0 { // otherwise the interruption has found a backlog
			decided -= min(decided, s.cutOff)
		}
		res.PerSecond, res.Held = inTime/length.Seconds(), inTime >= minInTimeShare*float64(decided)
		results = append(results, res)
	}
	return results
}

// firstMissedStage returns the index of the first stage that was not held, or -1.
func (r *Result) firstMissedStage() int {
	return slices.IndexFunc(r.Stages, func(s StageResult) bool { return !s.Held })
}

// stagesVerdict returns the start of a verdict, which the figures of the whole run follow.
func (r *Result) stagesVerdict() string {
	if i := r.firstMissedStage(); i >= 0 {
		s := &r.Stages[i]
		return fmt.Sprintf("stage %d (%s) not held: %s/s in time, p99 %s, %s failed%s; whole run:", i+1, s.Stage,
			formatCount(s.PerSecond), formatMicros(s.Latency.P99), formatCount(float64(s.Failed)), s.missingText())
	}
	return wording.Plural(len(r.Stages), "stage") + " held,"
}

// missingText continues the number of failures with the operations that have neither an answer nor an error.
func (s *StageResult) missingText() (text string) {
	if s.Waiting > 0 {
		text += ", " + formatCount(float64(s.Waiting)) + " waiting"
	}
	if s.Unsent > 0 {
		text += ", " + formatCount(float64(s.Unsent)) + " not sent"
	}
	return text
}

// StageTable returns the stages of the run as a header and rows of text.
func (r *Result) StageTable() (header []string, rows [][]string) {
	for i := range r.Stages {
		s, held := &r.Stages[i], "yes"
		if !s.Held {
			held = "no"
		}
		rows = append(rows, []string{
			s.Stage, formatCount(float64(s.Due)), formatCount(s.PerSecond), formatMicros(s.Latency.P50),
			formatMicros(s.Latency.P99), formatCount(float64(s.Failed)) + s.missingText(), held,
		})
	}
	return []string{"stage", "due", "in time/s", "p50", "p99", "failed", "held"}, rows
}
