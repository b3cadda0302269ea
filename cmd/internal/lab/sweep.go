package lab

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
)

// sweepFlags holds the flags of a sweep, which consists of runs at rising rates.
type sweepFlags struct {
	enabled           bool
	growthFactor      float64
	maxOverloadFactor float64
	bisections        int
	maxP99            time.Duration
}

func (f *sweepFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.BoolVar(&f.enabled, "sweep", false, "find the knee, the highest sustained rate: open loops of --duration each at rising rates, "+
		"starting at --rate (default: a tenth of a closed loop's throughput)")
	flags.Float64Var(&f.growthFactor, "sweep-growth", 1.5, "sweep: factor by which the rate grows at each step")
	flags.Float64Var(&f.maxOverloadFactor, "sweep-beyond", 0, "sweep: continue into overload, up to this multiple of the knee")
	flags.IntVar(&f.bisections, "sweep-refine", 3, "sweep: number of bisection steps around the knee")
	flags.DurationVar(&f.maxP99, "p99-limit", 0, "sweep: highest acceptable p99 (default: ten times the p99 at the first rate)")
	config.Require(flags, []string{"sweep"}, "sweep-growth", "sweep-beyond", "sweep-refine", "p99-limit")
}

// check returns an error for a sweep that cannot run, before any key is loaded.
func (f *sweepFlags) check(c bench.Config) error {
	if !f.enabled {
		return nil
	}
	if f.bisections < 0 {
		return exit.Usagef("--sweep-refine %d: write 0 or more", f.bisections)
	}
	return exit.With(exit.Usage, bench.Sweep{Config: c, Growth: f.growthFactor, Limit: f.maxP99, Beyond: f.maxOverloadFactor}.Check())
}

// run carries out the sweep. Its results are those of runOnce.
func (f *sweepFlags) run(
	ctx context.Context, c bench.Config, out *benchOutput, quiet bool,
) (verdict string, missed, err error) {
	out.attach(&c)
	s := bench.Sweep{Config: c, Growth: f.growthFactor, Refine: f.bisections, Limit: f.maxP99, Beyond: f.maxOverloadFactor}
	if s.Refine == 0 {
		s.Refine = -1
	}
	if !quiet {
		s.OnStep = out.printer.Step
	}
	result, err := s.Run(ctx)
	if result == nil {
		return "", nil, exit.With(exit.Usage, err)
	}
	if quiet {
		for _, step := range result.Steps {
			out.printer.Step(step)
		}
	}
	out.printer.SweepFigures(result)
	if err != nil {
		err = fmt.Errorf("%w; what was measured so far is above", err)
	}
	return result.Verdict, result.Missed(), errors.Join(err, out.save(result, pageOfSweep(result)))
}
