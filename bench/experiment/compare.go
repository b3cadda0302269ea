package experiment

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// CompareConfig describes a comparison.
type CompareConfig struct {
	Data
	Systems  []System
	Rounds   int
	Dir      string // directory for the servers' data, on a disk
	Binaries string // directory with the servers of the peers
	Baseline string // the other build of kring, if Systems has BaselineServers
	// Start starts the turn of a system.
	Start func(System) (Turn, error)
	Progress
}

// Validate returns an error that names the wrong setting and the allowed values.
func (c *CompareConfig) Validate() error {
	switch {
	case len(c.Systems) == 0 || c.Start == nil:
		return errors.New("a comparison needs systems")
	case c.Rounds < 1:
		return errors.New("a comparison needs 1 round or more")
	}
	return c.Data.Validate()
}

// RunCompare measures all systems in every round: odd rounds in the given order, even rounds in the reverse. It ends at the
// first failure, because a system must be measured in every round to be compared.
func RunCompare(ctx context.Context, c CompareConfig) (*Compare, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	r := newCompare(&c)
	for round := 1; round <= c.Rounds; round++ {
		for _, s := range orderForRound(round, c.Systems) {
			if err := c.measureSystem(ctx, r, round, s); err != nil {
				return nil, fmt.Errorf("round %d, %s: %w", round, s.Name, err)
			}
		}
	}
	r.Elapsed = time.Since(r.Started).Seconds()
	return r, r.computeRatios()
}

// measureSystem starts, loads, measures and stops one system.
func (c *CompareConfig) measureSystem(ctx context.Context, r *Compare, round int, s System) (err error) {
	if err := ctx.Err(); err != nil {
		return context.Cause(ctx)
	}
	dir := filepath.Join(c.Dir, fmt.Sprintf("%d-%s", round, s.Name))
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	defer func() {
		if err == nil {
			err = os.RemoveAll(dir) // after a failure dir stays: its logs may show the cause
		}
	}()
	t, err := c.Start(s)
	if err != nil {
		return err
	}
	defer func() {
		if closing := t.Close(); err == nil { // an earlier error already shows the cause
			err = closing
		}
	}()
	setup := Setup{System: s.Name, Dir: dir, Binaries: c.Binaries, Keys: c.Keys, ValueSize: c.ValueSize, Seed: c.Seed, Baseline: c.Baseline}
	if s.Name == Baseline {
		setup.System = Kring // as the other build calls itself
	}
	opened, err := t.Begin(ctx, setup)
	if err != nil {
		return err
	}
	r.recordOpened(s, opened)
	c.printf("round %d of %d: %s runs, %.0f keys loaded a second", round, c.Rounds, s.Name, opened.LoadedPerSecond)
	for _, step := range steps {
		if !slices.Contains(s.Steps, step.Name) {
			continue
		}
		step.Duration, step.WarmUp = c.Duration, c.WarmUp
		if len(step.peakRateSteps) > 0 {
			step.Rate = r.halfOfPeak(step)
			if step.Rate == 0 {
				c.printf("%-16s %-12s left out: it takes %s's peak rate, which was not measured", s.Name, step.Name, referenceSystem)
				continue
			}
		}
		result, err := t.Do(ctx, step)
		if err != nil {
			return fmt.Errorf("%s: %w", step.Name, err)
		}
		f := newTurnFigures(round, result)
		r.recordStep(s, step, f, result)
		c.printf("%-16s %-12s %s", s.Name, step.Name, f.progressLine(f.CPU))
	}
	return nil
}
