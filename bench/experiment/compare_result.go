package experiment

import (
	"io"
	"slices"
	"time"

	"github.com/kringdb/kring/bench"
)

// CompareFormat increases when a field of Compare changes its meaning.
const CompareFormat = 1

// Compare is the result of a comparison: the output of --json.
type Compare struct {
	Format      int            `json:"format"`
	Started     time.Time      `json:"started"`
	Elapsed     float64        `json:"elapsed_seconds"`
	Rounds      int            `json:"rounds"`
	Keys        uint64         `json:"keys"`
	ValueSize   int            `json:"value_size_bytes"`
	Seed        uint64         `json:"seed"`
	Duration    float64        `json:"duration_seconds"`
	WarmUp      float64        `json:"warm_up_seconds"`
	Machine     bench.Machine  `json:"machine"`
	Versions    bench.Versions `json:"versions"`
	Systems     []*Measured    `json:"systems"`
	Comparisons []Comparison   `json:"comparisons"`
}

// Measured holds the figures of one system.
type Measured struct {
	Name string `json:"name"`
	Info
	LoadedPerSecond []float64       `json:"loaded_per_second"` // one for each turn
	Steps           []*MeasuredStep `json:"steps"`
}

// MeasuredStep holds the figures of one step, by round.
type MeasuredStep struct {
	Name    string        `json:"name"`
	Rate    float64       `json:"rate,omitempty"` // 0 in a closed loop
	Figures []TurnFigures `json:"figures"`
}

// TurnFigures holds the figures of one step in one turn.
type TurnFigures struct {
	Round int `json:"round"`
	Speed
	// CPU is the number of CPU seconds that the servers used for one million operations. Memory is the sum of their
	// peak resident memory in bytes. Disk is the number of bytes that they wrote to disk for each byte of keys and
	// values. 0 means not known.
	CPU       float64  `json:"servers_cpu_seconds_per_million"`
	Memory    uint64   `json:"servers_peak_memory_bytes"`
	Disk      float64  `json:"disk_bytes_per_user_byte,omitempty"`
	Generator float64  `json:"generator_cpu_share"`
	Notes     []string `json:"notes,omitempty"`
	// Longest is the latency of the slowest operation, in microseconds. FewestOfAWorker is that of bench.Result.
	Longest         float64 `json:"longest_us,omitempty"`
	FewestOfAWorker uint64  `json:"fewest_of_a_worker,omitempty"`
	// LoadAverage is the machine's load average after the step. It shows whether other work has disturbed the run.
	LoadAverage float64 `json:"load_average,omitempty"`
}

func newTurnFigures(round int, r *bench.Result) TurnFigures {
	f := TurnFigures{
		Round: round, Speed: speedOf(r), Disk: r.DiskPerUserByte, Generator: r.Generator.CPUShare, Notes: r.Generator.Notes,
		LoadAverage: bench.LoadAverage(), Longest: max(r.Latency.Max, r.FailedAfter.Max), FewestOfAWorker: r.FewestOfAWorker,
	}
	for _, p := range r.Processes {
		f.CPU += p.PerMillion
		f.Memory += p.PeakMemory
	}
	return f
}

func (f TurnFigures) valueOf(what Figure) float64 {
	switch what {
	case P50:
		return f.P50
	case P99:
		return f.P99
	case CPU:
		return f.CPU
	default:
		return f.Throughput
	}
}

func newCompare(c *CompareConfig) *Compare {
	r := &Compare{
		Format: CompareFormat, Started: time.Now().UTC(), Rounds: c.Rounds, Keys: c.Keys, ValueSize: c.ValueSize, Seed: c.Seed,
		Duration: c.Duration.Seconds(), WarmUp: c.WarmUp.Seconds(), Comparisons: []Comparison{},
	}
	for _, s := range c.Systems {
		r.Systems = append(r.Systems, &Measured{Name: s.Name})
	}
	return r
}

func (r *Compare) findSystem(name string) *Measured {
	i := slices.IndexFunc(r.Systems, func(m *Measured) bool { return m.Name == name })
	if i < 0 {
		return nil
	}
	return r.Systems[i]
}

func (m *Measured) findStep(name string) *MeasuredStep {
	i := slices.IndexFunc(m.Steps, func(s *MeasuredStep) bool { return s.Name == name })
	if i < 0 {
		return nil
	}
	return m.Steps[i]
}

func (r *Compare) recordOpened(s System, o *Opened) {
	m := r.findSystem(s.Name)
	m.Info = o.Info
	m.LoadedPerSecond = append(m.LoadedPerSecond, o.LoadedPerSecond)
}

func (r *Compare) recordStep(s System, step Step, f TurnFigures, result *bench.Result) {
	if s.Name != Baseline {
		r.Machine, r.Versions = result.Machine, result.Versions
	}
	m := r.findSystem(s.Name)
	measured := m.findStep(step.Name)
	if measured == nil {
		measured = &MeasuredStep{Name: step.Name, Rate: step.Rate}
		m.Steps = append(m.Steps, measured)
	}
	measured.Figures = append(measured.Figures, f)
}

// halfOfPeak returns half of the highest throughput that the reference reached in the first round, in the steps that
// s.peakRateSteps names. All systems get that rate in all rounds. halfOfPeak returns 0 if the reference was not
// measured.
func (r *Compare) halfOfPeak(s Step) float64 {
	m := r.findSystem(referenceSystem)
	if m == nil {
		return 0
	}
	peak := 0.0
	for _, name := range s.peakRateSteps {
		if measured := m.findStep(name); measured != nil {
			peak = max(peak, measured.Figures[0].Throughput)
		}
	}
	return peak / 2
}

// WriteJSON writes the report as indented JSON.
func (r *Compare) WriteJSON(w io.Writer) error {
	return writeJSON(w, r)
}
