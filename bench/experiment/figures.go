package experiment

import (
	"fmt"
	"slices"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/internal/stats"
	"github.com/kringdb/kring/internal/wording"
)

// Speed holds the figures that all experiments have. Times are in microseconds.
type Speed struct {
	Throughput float64 `json:"operations_per_second"`
	P50        float64 `json:"p50_us"` // an open loop measures from the intended start
	P99        float64 `json:"p99_us"`
	P999       float64 `json:"p999_us"`
	Failed     uint64  `json:"failed"`
	// Unserved is the number of slots of an open loop that were skipped or not sent. Above 0, the rate was not held and
	// the percentiles are lower bounds.
	Unserved uint64 `json:"unserved"`
}

func speedOf(r *bench.Result) Speed {
	return Speed{
		Throughput: r.Throughput, P50: r.Latency.P50, P99: r.Latency.P99, P999: r.Latency.P999, Failed: r.Failed,
		Unserved: r.Dropped(),
	}
}

// progressLine returns a progress message. cpu is the servers' CPU seconds for a million operations.
func (f Speed) progressLine(cpu float64) string {
	text := fmt.Sprintf("%8.0f/s  p50 %6.2f ms  p99 %7.2f ms  servers %5.0f CPU s/M", f.Throughput, f.P50/1e3, f.P99/1e3, cpu)
	if f.Failed > 0 {
		text += fmt.Sprintf("  %d FAILED", f.Failed)
	}
	if f.Unserved > 0 {
		text += fmt.Sprintf("  %d not served in time", f.Unserved)
	}
	return text
}

// Figures holds the figures of one step on a cluster of Kring.
type Figures struct {
	Speed
	// CPU is the number of CPU seconds for one million operations, by role, including the generator. Memory is the sum
	// of the peak resident memory of a role's processes, in bytes. A role that was not measured is absent.
	CPU    map[string]float64 `json:"cpu_seconds_per_million"`
	Memory map[string]uint64  `json:"peak_memory_bytes"`
	// Disk is the number of bytes that all processes wrote to disk for each byte of keys and values. It is 0 if nothing
	// was written, or if it is not known.
	Disk float64 `json:"disk_bytes_per_user_byte,omitempty"`
	// Bottleneck is true if the generator, not the cluster, limited the figures. Notes gives the reasons.
	Bottleneck bool     `json:"generator_was_bottleneck,omitempty"`
	Notes      []string `json:"notes,omitempty"`
}

func newFigures(c *Cluster, r *bench.Result) Figures {
	f := Figures{
		Speed: speedOf(r), Disk: r.DiskPerUserByte, Notes: r.Generator.Notes, Bottleneck: r.Generator.Bottleneck,
		CPU: map[string]float64{}, Memory: map[string]uint64{},
	}
	for _, p := range r.Processes {
		role := c.Roles[p.Name]
		f.CPU[role] += p.PerMillion
		f.Memory[role] += p.PeakMemory
	}
	if r.Operations > 0 {
		f.CPU[Generator] = r.Generator.CPUSeconds / float64(r.Operations) * 1e6
	}
	return f
}

// serverCPU returns the CPU seconds of all processes except the generator.
func (f *Figures) serverCPU() float64 { return f.CPU[Node] + f.CPU[Coordinator] + f.CPU[Gateway] }

func (f *Figures) String() string {
	text := f.progressLine(f.serverCPU())
	if f.Bottleneck {
		text += "  GENERATOR WAS THE BOTTLENECK"
	}
	return text
}

// Spread summarizes a figure over the rounds of a run.
type Spread struct {
	Median  float64 `json:"median"`
	Lowest  float64 `json:"lowest"`
	Highest float64 `json:"highest"`
}

// spreadOf returns the spread of v, which must not be empty.
func spreadOf(v []float64) Spread {
	return Spread{Median: stats.Median(v), Lowest: slices.Min(v), Highest: slices.Max(v)}
}

// roundsText says what the figures of a page are. The median of fewer than stats.MinRounds rounds is just their mean.
func roundsText(rounds int) string {
	if rounds < stats.MinRounds {
		return "Means of only " + wording.Plural(rounds, "round")
	}
	return fmt.Sprintf("Medians of %d rounds", rounds)
}

// Text returns the median, the lowest and the highest value, or "-" if all are zero.
func (s Spread) Text(digits int) string {
	if s.Highest == 0 {
		return "-"
	}
	return fmt.Sprintf("%.*f (%.*f–%.*f)", digits, s.Median, digits, s.Lowest, digits, s.Highest)
}

// spreadBy returns the spread of one figure of the rounds.
func spreadBy[T any](rounds []T, of func(*T) float64) Spread {
	all := make([]float64, len(rounds))
	for i := range rounds {
		all[i] = of(&rounds[i])
	}
	return spreadOf(all)
}
