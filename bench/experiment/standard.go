package experiment

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/kringdb/kring/bench"
)

// StandardStep is one measurement of the standard set.
type StandardStep struct {
	Name     string `json:"name"`
	Title    string `json:"title"`
	Workload string `json:"workload"` // one of bench.WorkloadNames
	REST     bool   `json:"rest"`     // use the gateway instead of the Go client
	Workers  int    `json:"workers"`  // 0 for an open loop
	// Rate is the number of operations a second in an open loop. It is half of the highest throughput that the steps in
	// HalfOf reached in the first round.
	Rate   float64  `json:"rate,omitempty"`
	HalfOf []string `json:"half_of,omitempty"`
}

// restConnections is the number of connections that REST steps use.
const restConnections = 64

// StandardSteps returns the steps of the standard set, in the order of odd rounds.
func StandardSteps() []StandardStep {
	return []StandardStep{
		{Name: "put-1", Title: "PUT", Workload: "put", Workers: 1},
		{Name: "put-64", Title: "PUT", Workload: "put", Workers: 64},
		{Name: "put-256", Title: "PUT", Workload: "put", Workers: 256},
		{Name: "get-64", Title: "GET", Workload: "get", Workers: 64},
		{Name: "get-256", Title: "GET", Workload: "get", Workers: 256},
		{Name: "a-64", Title: "YCSB A, zipfian", Workload: "a", Workers: 64},
		{Name: "b-64", Title: "YCSB B, zipfian", Workload: "b", Workers: 64},
		{Name: "put-half", Title: "PUT, half of the peak", Workload: "put", HalfOf: []string{"put-1", "put-64", "put-256"}},
		{Name: "get-half", Title: "GET, half of the peak", Workload: "get", HalfOf: []string{"get-64", "get-256"}},
		{Name: "rest-get-64", Title: "GET", Workload: "get", REST: true, Workers: restConnections},
		{Name: "rest-put-64", Title: "PUT", Workload: "put", REST: true, Workers: restConnections},
	}
}

// standardNodes is the number of nodes in the cluster.
const standardNodes = 3

// StandardConfig describes a run of the standard set.
type StandardConfig struct {
	Data
	Rounds int
	Start  Start
	Progress
}

// Validate returns an error that names the wrong setting and the allowed values.
func (c *StandardConfig) Validate() error {
	if c.Rounds < 1 {
		return errors.New("there must be 1 round or more")
	}
	return c.Data.Validate()
}

// StandardFormat increases when a field of Standard changes its meaning.
const StandardFormat = 1

// Standard is the result of the standard set: the output of --json.
type Standard struct {
	Format  int       `json:"format"`
	Started time.Time `json:"started"`
	Elapsed float64   `json:"elapsed_seconds"`
	Data
	Rounds          int                `json:"rounds"`
	LoadedPerSecond float64            `json:"loaded_per_second"`
	Machine         bench.Machine      `json:"machine"`
	Versions        bench.Versions     `json:"versions"`
	Steps           []*StandardFigures `json:"standard_steps"`
	// REST compares the gateway (a) with a bare handler of net/http and chi (b). Both are read over 64 connections.
	REST bench.Ratios `json:"rest_get_to_bare_handler"`
}

// StandardFigures holds the figures of one step, by round.
type StandardFigures struct {
	StandardStep
	Figures []Figures `json:"figures"`
}

// RunStandard starts a cluster of three nodes, loads it, and measures all steps in every round. Odd rounds use the
// order of the steps, even rounds the reverse. Then RunStandard measures the ratio to the bare handler and stops the
// cluster. It ends at the first failure.
func RunStandard(ctx context.Context, c StandardConfig) (r *Standard, err error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	r = &Standard{Format: StandardFormat, Started: time.Now().UTC(), Data: c.Data, Rounds: c.Rounds}
	for _, s := range StandardSteps() {
		r.Steps = append(r.Steps, &StandardFigures{StandardStep: s})
	}
	cluster, err := c.Start(ctx, Spec{Nodes: standardNodes, BareValue: c.ValueSize})
	if err != nil {
		return nil, fmt.Errorf("start the cluster: %w", err)
	}
	defer func() { err = errors.Join(err, cluster.Close()) }()
	if r.LoadedPerSecond, err = c.loadKeys(ctx, cluster.Client, loadWorkers, nil); err != nil {
		return nil, err
	}
	c.printf("the cluster runs, %.0f keys loaded a second", r.LoadedPerSecond)
	for round := 1; round <= c.Rounds; round++ {
		if err := c.runRound(ctx, cluster, r, round); err != nil {
			return nil, err
		}
	}
	if err := c.compareWithBareHandler(ctx, cluster, r); err != nil {
		return nil, err
	}
	r.Elapsed = time.Since(r.Started).Seconds()
	return r, nil
}

func (c *StandardConfig) runRound(ctx context.Context, cluster *Cluster, r *Standard, round int) error {
	for _, s := range orderForRound(round, r.Steps) {
		if len(s.HalfOf) > 0 && round == 1 {
			s.Rate = r.halfOfPeak(s.HalfOf)
		}
		pace := bench.Pace{Workers: s.Workers, Rate: s.Rate}
		if s.Workers == 0 && s.Rate == 0 {
			return fmt.Errorf("%s: no operation ended in time in the steps before: give them a longer --duration", s.Name)
		}
		target := cluster.Client
		if s.REST {
			target = cluster.REST
		}
		result, err := c.measure(ctx, cluster, target, s.Workload, pace)
		if err != nil {
			return fmt.Errorf("round %d, %s: %w", round, s.Name, err)
		}
		f := newFigures(cluster, result)
		s.Figures = append(s.Figures, f)
		r.Machine, r.Versions = result.Machine, result.Versions
		c.printf("round %d of %d: %-12s %s", round, c.Rounds, s.Name, &f)
	}
	return nil
}

// halfOfPeak returns half of the highest throughput that the named steps reached in the first round.
func (r *Standard) halfOfPeak(names []string) float64 {
	peak := 0.0
	for _, s := range r.Steps {
		if slices.Contains(names, s.Name) && len(s.Figures) > 0 {
			peak = max(peak, s.Figures[0].Throughput)
		}
	}
	return peak / 2
}

func (c *StandardConfig) compareWithBareHandler(ctx context.Context, cluster *Cluster, r *Standard) error {
	mix, err := bench.NewMix(bench.MixConfig{Workload: "get", Keys: c.keys(), Seed: c.Seed})
	if err != nil {
		return err
	}
	r.REST, err = bench.Ratio(ctx, bench.RatioConfig{
		A: cluster.REST, B: cluster.Bare, Workload: mix, Workers: restConnections, Duration: c.Duration, WarmUp: c.WarmUp, Rounds: c.Rounds,
		OnRound: func(n bench.Round) {
			c.printf("round %d of %d: REST GET %.0f/s, bare handler %.0f/s, ratio %.2f", n.Number, c.Rounds, n.A, n.B, n.Ratio)
		},
	})
	if err != nil {
		return fmt.Errorf("REST GET beside the bare handler: %w", err)
	}
	return nil
}

// WriteJSON writes the figures as indented JSON.
func (r *Standard) WriteJSON(w io.Writer) error { return writeJSON(w, r) }
