package experiment

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/internal/table"
)

const (
	// hotKeyCount is the number of keys on which callers conflict.
	hotKeyCount = 10
	// hotCallers is the number of callers that write the hot keys beside a step.
	hotCallers = 64
	// maxFailoverLatency is how long a transaction may take while a server fails.
	maxFailoverLatency = 3 * time.Second
)

// startInterference starts what runs beside a step. end stops it, and returns its error.
func (r *Running) startInterference(ctx context.Context, d *Data, s Step) (end func() error) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() {
		switch {
		case s.HotWrites:
			ended <- r.writeHotKeys(ctx, *d)
		case s.Kill:
			ended <- r.killAfter(ctx, d.WarmUp+d.Duration/3)
		default:
			ended <- nil
		}
	}()
	return func() error {
		cancel()
		return <-ended
	}
}

// writeHotKeys puts the first keys until ctx ends.
func (r *Running) writeHotKeys(ctx context.Context, d Data) error {
	d.Keys = hotKeyCount
	mix, err := d.newMix("put")
	if err != nil {
		return err
	}
	runner, err := bench.NewRunner(bench.Config{Target: r.Target, Workload: mix, Pace: bench.Pace{Workers: hotCallers}})
	if err != nil {
		return err
	}
	result, err := runner.Run(ctx)
	if err == nil && result.Failed > 0 {
		err = fmt.Errorf("%d writes of hot keys failed: %v", result.Failed, result.Errors)
	}
	return err
}

func (r *Running) killAfter(ctx context.Context, wait time.Duration) error {
	if r.Kill == nil {
		return errors.New("this system has no server to kill")
	}
	select {
	case <-time.After(wait):
		return r.Kill()
	case <-ctx.Done():
		return errors.New("the step ended before a server was killed")
	}
}

// progressGoal is a goal of a step that is no ratio. In addition, no operation may fail, and every caller must complete one.
type progressGoal struct {
	step, title, goal string
	maxLatency        time.Duration // 0: any
}

var progressGoals = []progressGoal{
	{TransferHot, "transfers, 64 callers on 10 keys", "every caller makes progress", 0},
	{WideHot, "writes of 1,024 keys, beside 64 callers on 10 of them", "they finish", 0},
	{TransferKill, "transfers, 64 callers, while a node is killed", "none takes over 3 s", maxFailoverLatency},
}

// progressTable shows the worst round of the steps in progressGoals.
func (r *Compare) progressTable() table.Table {
	t := table.Table{Header: []string{"", "of", "operations/s", "fewest of a caller", "longest ms", "failed", "goal", "met"}}
	for _, g := range progressGoals {
		for _, m := range r.Systems {
			s := m.findStep(g.step)
			if s == nil {
				continue
			}
			fewest := spreadBy(s.Figures, func(f *TurnFigures) float64 { return float64(f.FewestOfAWorker) }).Lowest
			longest := spreadBy(s.Figures, func(f *TurnFigures) float64 { return f.Longest }).Highest
			failed := spreadBy(s.Figures, func(f *TurnFigures) float64 { return float64(f.Failed) }).Highest
			row := []string{
				g.title, m.Name, spreadBy(s.Figures, func(f *TurnFigures) float64 { return f.Throughput }).Text(0),
				fmt.Sprintf("%.0f", fewest), fmt.Sprintf("%.0f", longest/1e3), fmt.Sprintf("%.0f", failed),
			}
			switch {
			case m.Name == referenceSystem:
				row = append(row, "-", "-")
			case fewest > 0 && failed == 0 && (g.maxLatency == 0 || longest <= float64(g.maxLatency.Microseconds())):
				row = append(row, g.goal, "yes")
			default:
				row = append(row, g.goal, "no")
			}
			t.Rows = append(t.Rows, row)
		}
	}
	return t
}
