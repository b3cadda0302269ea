package lab

import (
	"github.com/spf13/cobra"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/cmd/internal/exit"
)

// thresholdFlags holds the flags that set the exit code of a run.
type thresholdFlags struct {
	limits    bench.Thresholds
	maxFailed string
}

func (f *thresholdFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.DurationVar(&f.limits.MaxP99, "max-p99", 0, "exit with 1 if p99 is above this latency; operations without an answer count as the slowest")
	flags.StringVar(&f.maxFailed, "max-failed", "", "exit with 1 if more operations fail, hang or are never sent: a number, such as 0, or a share, such as 0.1%")
	flags.Float64Var(&f.limits.MinRate, "min-rate", 0, "exit with 1 unless this many operations per second are sustained")
}

// parse returns the thresholds for a run at this rate, which is 0 for a closed loop.
func (f *thresholdFlags) parse(rate float64, sweep bool) (bench.Thresholds, error) {
	t := f.limits
	switch {
	case t.MaxP99 < 0 || t.MinRate < 0:
		return t, exit.Usagef("--max-p99 and --min-rate must be 0 or more")
	case sweep && (t.MaxP99 > 0 || f.maxFailed != ""):
		return t, exit.Usagef("a sweep overloads the cluster on purpose, so its only threshold is --min-rate: limit its p99 with --p99-limit")
	case !sweep && rate > 0 && t.MinRate > rate:
		return t, exit.Usagef("--min-rate %g is above --rate %g, so no cluster could meet it: raise --rate", t.MinRate, rate)
	case f.maxFailed == "":
		return t, nil
	}
	var err error
	if t.MaxFailed, err = bench.ParseFailureLimit(f.maxFailed); err != nil {
		return t, exit.Usagef("--max-failed %q: %w", f.maxFailed, err)
	}
	return t, nil
}
