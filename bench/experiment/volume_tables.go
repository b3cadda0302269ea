package experiment

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/internal/sheet"
	"github.com/kringdb/kring/internal/table"
)

// VolumeFormat increases when a field of Volume changes its meaning.
const VolumeFormat = 1

// VolumePlace is the place for the table in a page.
const VolumePlace Place = "kring-measure volume"

// Volume is the result of RunVolume: the output of --json.
type Volume struct {
	Format    int             `json:"format"`
	Started   time.Time       `json:"started"`
	Elapsed   float64         `json:"elapsed_seconds"`
	ValueSize int             `json:"value_size_bytes"`
	Machine   bench.Machine   `json:"machine"`
	Versions  bench.Versions  `json:"versions"`
	Volumes   []VolumeFigures `json:"volumes"`
}

// VolumeFigures holds the figures of one volume.
type VolumeFigures struct {
	Bytes          int64   `json:"bytes"`
	Load           Writes  `json:"load"`
	Get            Speed   `json:"get"`
	RestartSeconds float64 `json:"restart_seconds"`
	Overwrite      Writes  `json:"overwrite"`
	Deleted        Space   `json:"space_after_deleting"`
}

// Writes holds the node's figures for writing every key once.
type Writes struct {
	PerSecond float64 `json:"values_per_second"`
	Disk      float64 `json:"disk_bytes_per_byte"` // 0: not known
	CPU       float64 `json:"cpu_seconds_per_gigabyte"`
	Memory    uint64  `json:"peak_memory_bytes"`
	Space     Space   `json:"space"`
}

// Space is what a node takes on its disk, some seconds after the last write.
type Space struct {
	Data     float64 `json:"data_per_live_byte"` // excludes the log
	LogBytes int64   `json:"log_bytes"`
	Seconds  float64 `json:"seconds"`
}

func formatGigabytes(bytes int64) string { return fmt.Sprintf("%g GB", float64(bytes)/1e9) }

// volumeRows are the rows of the table. Rows with a ratio compare the last volume with the first.
var volumeRows = []struct {
	title  string
	digits int
	of     func(*VolumeFigures) float64
	ratio  bool
	// The goal bounds the ratio, or else the figure of each volume. 0: no bound.
	least, most float64
}{
	{"load: values/s", 0, func(f *VolumeFigures) float64 { return f.Load.PerSecond }, true, 0.67, 0},
	{"load: write amplification", 2, func(f *VolumeFigures) float64 { return f.Load.Disk }, false, 0, 2.5},
	{"load: CPU s a GB", 1, func(f *VolumeFigures) float64 { return f.Load.CPU }, true, 0, 0},
	{"load: peak memory, MiB", 0, func(f *VolumeFigures) float64 { return float64(f.Load.Memory >> 20) }, true, 0, 1.5},
	{"GET: operations/s", 0, func(f *VolumeFigures) float64 { return f.Get.Throughput }, true, 0, 0},
	{"GET: p99, ms", 2, func(f *VolumeFigures) float64 { return f.Get.P99 / 1e3 }, true, 0, 0},
	{"restart after a kill, s", 1, func(f *VolumeFigures) float64 { return f.RestartSeconds }, true, 0, 1.5},
	{"overwrite: values/s", 0, func(f *VolumeFigures) float64 { return f.Overwrite.PerSecond }, true, 0, 0},
	{"overwrite: write amplification", 2, func(f *VolumeFigures) float64 { return f.Overwrite.Disk }, false, 0, 2.5},
	{"overwritten: data a live byte", 2, func(f *VolumeFigures) float64 { return f.Overwrite.Space.Data }, false, 0, 1.5},
	{"overwritten: seconds until then", 0, func(f *VolumeFigures) float64 { return f.Overwrite.Space.Seconds }, false, 0, 600},
	{"90% deleted: data a live byte", 2, func(f *VolumeFigures) float64 { return f.Deleted.Data }, false, 0, 1.5},
	{"90% deleted: seconds until then", 0, func(f *VolumeFigures) float64 { return f.Deleted.Seconds }, false, 0, 600},
	{"log, MiB", 0, func(f *VolumeFigures) float64 { return float64(f.Deleted.LogBytes >> 20) }, false, 0, 0},
}

func (v *Volume) tables() []table.Table {
	t := table.Table{Header: []string{""}}
	for i := range v.Volumes {
		t.Header = append(t.Header, formatGigabytes(v.Volumes[i].Bytes))
	}
	t.Header = append(t.Header, "ratio", "goal", "met")
	for _, row := range volumeRows {
		cells, ratio, evaluated := []string{row.title}, "-", []float64(nil)
		for i := range v.Volumes {
			figure, first := row.of(&v.Volumes[i]), row.of(&v.Volumes[0])
			cells = append(cells, fmt.Sprintf("%.*f", row.digits, figure))
			if row.ratio && i > 0 && first > 0 {
				ratio, evaluated = fmt.Sprintf("%.2f", figure/first), []float64{figure / first}
			} else if !row.ratio {
				evaluated = append(evaluated, figure)
			}
		}
		goal, met := evaluateGoal(evaluated, row.least, row.most)
		if row.ratio && goal != "-" {
			goal = "ratio " + goal
		}
		t.Rows = append(t.Rows, append(cells, ratio, goal, met))
	}
	return []table.Table{t}
}

// evaluateGoal returns the cells for a goal, and for whether all figures meet it.
func evaluateGoal(figures []float64, least, most float64) (goal, met string) {
	switch {
	case len(figures) > 0 && least > 0:
		return fmt.Sprintf("≥ %g", least), sheet.SingleRunCell(slices.Min(figures) >= least)
	case len(figures) > 0 && most > 0:
		return fmt.Sprintf("≤ %g", most), sheet.SingleRunCell(slices.Max(figures) <= most)
	}
	return "-", "-"
}

// WriteMarkdown writes the table for a page. command is the command that measured it.
func (v *Volume) WriteMarkdown(w io.Writer, command string) error {
	heading := fmt.Sprintf("%s One node, values of %d bytes, %d callers.", describeEnvironment(v.Started, v.Elapsed, v.Machine, v.Versions), v.ValueSize, volumeWorkers)
	return writeMarkdown(w, heading, command, v.tables())
}

// WriteText writes the table for a terminal.
func (v *Volume) WriteText(w io.Writer) error { return writeText(w, v.tables()) }

// WriteJSON writes the report as indented JSON.
func (v *Volume) WriteJSON(w io.Writer) error { return writeJSON(w, v) }
