package experiment

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/bench/report"
)

// The axes along which cost is measured.
const (
	ByNodes     = "nodes"
	ByValueSize = "value-size"
	ByKeys      = "keys"
)

// Axes returns the names of all axes.
func Axes() []string { return []string{ByNodes, ByValueSize, ByKeys} }

// Point describes a cluster that is measured once. Each point has its own cluster.
type Point struct {
	Axis      string `json:"axis"`
	Nodes     int    `json:"nodes"`
	ValueSize int    `json:"value_size_bytes"`
	Keys      uint64 `json:"keys"`
}

func (p Point) String() string {
	return fmt.Sprintf("%d nodes, values of %s, %s keys", p.Nodes, report.Bytes.Text(float64(p.ValueSize)), report.Count.Text(float64(p.Keys)))
}

// validate returns an error that names the wrong setting and the allowed values.
func (p Point) validate() error {
	switch {
	case p.Nodes < standardNodes:
		return fmt.Errorf("%d nodes cannot hold three copies: write %d or more", p.Nodes, standardNodes)
	case p.ValueSize < bench.MinValueSize || p.ValueSize > costMaxValueSize:
		return fmt.Errorf("values of %d bytes: write %d to %d", p.ValueSize, bench.MinValueSize, costMaxValueSize)
	case p.Keys < 1:
		return errors.New("there must be 1 key or more")
	}
	return nil
}

const (
	costMaxValueSize            = 1 << 20   // largest value that clusters accept by default
	costMaxTotalValueBytes      = 128 << 20 // maximum size of one copy of all values, along ByValueSize
	costMaxValueAxisKeys        = 10_000    // maximum number of keys, along ByValueSize
	costWorkers                 = 64        // callers of closed loops
	costMaxSmallValueSize       = 4096      // largest value in bytes that loadWorkers load; costWorkers load larger ones
	costProgressIntervalSeconds = 10
)

// ManyKeys is a number of keys that takes a long time to load.
const ManyKeys = 10_000_000

// CostAxes holds the values of each axis.
type CostAxes struct {
	Nodes      []int
	ValueSizes []int // bytes
	Keys       []uint
}

// DefaultCostAxes returns 3, 5 and 9 nodes, value sizes from 16 B to 1 MiB by factors of four, and 10^4 to 10^6 keys.
func DefaultCostAxes() CostAxes {
	a := CostAxes{Nodes: []int{3, 5, 9}, Keys: []uint{10_000, 100_000, 1_000_000}}
	for size := bench.MinValueSize; size <= costMaxValueSize; size *= 4 {
		a.ValueSizes = append(a.ValueSizes, size)
	}
	return a
}

// CostPoints returns the points of all axes, in the order of Axes. The other settings of a point are those of base,
// with standardNodes nodes. Along ByValueSize there are fewer keys, because large values would fill the disk.
func CostPoints(base Data, a CostAxes) []Point {
	var all []Point
	for _, n := range a.Nodes {
		all = append(all, Point{ByNodes, n, base.ValueSize, base.Keys})
	}
	for _, size := range a.ValueSizes {
		all = append(all, Point{ByValueSize, standardNodes, size, min(base.Keys, costMaxValueAxisKeys, uint64(costMaxTotalValueBytes/max(size, 1)))})
	}
	for _, n := range a.Keys {
		all = append(all, Point{ByKeys, standardNodes, base.ValueSize, uint64(n)})
	}
	return all
}

// CostConfig describes a measurement of cost against size.
type CostConfig struct {
	Data
	Points []Point
	// Rate is the number of operations a second in the open loops, along ByNodes.
	Rate  float64
	Start Start
	Progress
}

// Validate returns an error that names the wrong setting and the allowed values.
func (c *CostConfig) Validate() error {
	if c.Rate <= 0 {
		return errors.New("the rate must be above 0")
	}
	if len(c.Points) == 0 {
		return errors.New("there is no point to measure: give an axis a value")
	}
	for _, p := range c.Points {
		if err := p.validate(); err != nil {
			return fmt.Errorf("%s: %w", p.Axis, err)
		}
	}
	return c.Data.Validate()
}

// CostFormat increases when a field of Cost changes its meaning.
const CostFormat = 1

// Cost is the result of a cost measurement.
type Cost struct {
	Format  int       `json:"format"`
	Started time.Time `json:"started"`
	Elapsed float64   `json:"elapsed_seconds"`
	Data
	Rate     float64        `json:"rate"`
	Machine  bench.Machine  `json:"machine"`
	Versions bench.Versions `json:"versions"`
	Points   []CostPoint    `json:"cost_points"`
	// Incomplete says why points are missing. It is empty if no point is missing.
	Incomplete string `json:"incomplete,omitempty"`
}

// CostPoint holds the figures of one point.
type CostPoint struct {
	Point
	LoadedPerSecond float64    `json:"loaded_per_second"`
	Steps           []CostStep `json:"steps"`
}

// CostStep is one measurement of a point. Rate 0 means a closed loop of 64 callers.
type CostStep struct {
	Workload string  `json:"workload"`
	Rate     float64 `json:"rate,omitempty"`
	Figures  Figures `json:"figures"`
}

// RunCost starts a cluster for each point, loads it, measures PUT and GET, and stops it. It uses closed loops, and
// along ByNodes open loops too. RunCost ends at the first failure. It then returns the error with the earlier points,
// or nil if there are none.
func RunCost(ctx context.Context, c CostConfig) (r *Cost, err error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	r = &Cost{Format: CostFormat, Started: time.Now().UTC(), Data: c.Data, Rate: c.Rate}
	for i, p := range c.Points {
		c.printf("point %d of %d, after %s: %s", i+1, len(c.Points), time.Since(r.Started).Round(time.Second), p)
		if err = c.measurePoint(ctx, r, p); err != nil {
			err = fmt.Errorf("%s: %w", p, err)
			break
		}
	}
	r.Elapsed = time.Since(r.Started).Seconds()
	switch {
	case err == nil:
		return r, nil
	case len(r.Points) == 0:
		return nil, err
	}
	r.Incomplete = fmt.Sprintf("%d of %d points were measured, then: %v", len(r.Points), len(c.Points), err)
	return r, err
}

func (c *CostConfig) measurePoint(ctx context.Context, r *Cost, p Point) (err error) {
	cluster, err := c.Start(ctx, Spec{Nodes: p.Nodes})
	if err != nil {
		return fmt.Errorf("start the cluster: %w", err)
	}
	defer func() { err = errors.Join(err, cluster.Close()) }()
	data := c.Data
	data.Keys, data.ValueSize = p.Keys, p.ValueSize
	done := CostPoint{Point: p}
	if done.LoadedPerSecond, err = c.loadWithProgress(ctx, cluster, &data); err != nil {
		return err
	}
	steps := []CostStep{{Workload: "put"}, {Workload: "get"}}
	if p.Axis == ByNodes {
		steps = append(steps, CostStep{Workload: "put", Rate: c.Rate}, CostStep{Workload: "get", Rate: c.Rate})
	}
	for _, s := range steps {
		pace := bench.Pace{Workers: costWorkers}
		if s.Rate > 0 {
			pace = bench.Pace{Rate: s.Rate}
		}
		result, err := data.measure(ctx, cluster, cluster.Client, s.Workload, pace)
		if err != nil {
			return fmt.Errorf("%s: %w", s.Workload, err)
		}
		s.Figures = newFigures(cluster, result)
		r.Machine, r.Versions = result.Machine, result.Versions
		done.Steps = append(done.Steps, s)
		c.printf("  %-18s %s", s.name(), &s.Figures)
	}
	r.Points = append(r.Points, done)
	return nil
}

// loadWithProgress loads the cluster, and reports its progress every costProgressIntervalSeconds seconds.
func (c *CostConfig) loadWithProgress(ctx context.Context, cluster *Cluster, data *Data) (perSecond float64, err error) {
	workers, seconds := loadWorkers, 0
	if data.ValueSize > costMaxSmallValueSize {
		workers = costWorkers
	}
	return data.loadKeys(ctx, cluster.Client, workers, func(written uint64) {
		seconds++
		if seconds%costProgressIntervalSeconds == 0 {
			c.printf("  loaded %s of %s keys", report.Count.Text(float64(written)), report.Count.Text(float64(data.Keys)))
		}
	})
}

// WriteJSON writes the figures as indented JSON.
func (c *Cost) WriteJSON(w io.Writer) error { return writeJSON(w, c) }
