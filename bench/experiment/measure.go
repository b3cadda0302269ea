package experiment

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/bench"
)

// The roles of a cluster's processes, in the order of the tables. Generator is the process of the experiment itself.
const (
	Node        = "node"
	Coordinator = "coordinator"
	Gateway     = "gateway"
	Generator   = "generator"
)

// Spec describes a cluster to start.
type Spec struct {
	Nodes int
	// BareValue is the size in bytes of the value that a bare handler beside the cluster serves; 0 means no handler.
	BareValue int
}

// Cluster is a cluster that accepts requests. It has one coordinator and one gateway, and three copies of each key.
type Cluster struct {
	Client    bench.Target // the Go client, one for all callers
	REST      bench.Target // the gateway, over 64 connections
	Bare      bench.Target // the bare handler, over 64 connections; nil if there is none
	Processes map[string]bench.ProcessRef
	Roles     map[string]string // role of each process, by process name
	// Close closes the targets and stops the processes.
	Close func() error
}

// Start starts a cluster with an empty directory.
type Start func(ctx context.Context, s Spec) (*Cluster, error)

// Data describes the keys of a cluster and the length of each measurement.
type Data struct {
	Keys      uint64        `json:"keys"`
	ValueSize int           `json:"value_size_bytes"`
	Seed      uint64        `json:"seed"`
	Duration  time.Duration `json:"duration_ns"` // length of the measured part of a step
	WarmUp    time.Duration `json:"warm_up_ns"`  // time before the measured part

	keyPrefix string // empty: the default
}

// Validate returns an error that names the wrong setting and the allowed values.
func (d *Data) Validate() error {
	switch {
	case d.Keys < 1 || d.ValueSize < bench.MinValueSize:
		return fmt.Errorf("there must be 1 key or more, and values of %d bytes or more", bench.MinValueSize)
	case d.Duration <= 0 || d.WarmUp < 0:
		return errors.New("the duration must be above 0, and the warm-up not negative")
	}
	return nil
}

const loadWorkers = 256

func (d *Data) keys() bench.Keys {
	return bench.Keys{Prefix: cmp.Or(d.keyPrefix, bench.DefaultKeyPrefix), Count: d.Keys}
}

func (d *Data) newMix(workload string) (*bench.Mix, error) {
	return bench.NewMix(bench.MixConfig{Workload: workload, Keys: d.keys(), Sizes: bench.FixedSize(d.ValueSize), Seed: d.Seed})
}

// loadKeys writes every key once, and returns the number of keys a second. onSecond, if not nil, is called once a
// second with the number of written keys.
func (d *Data) loadKeys(ctx context.Context, t bench.Target, workers int, onSecond func(written uint64)) (perSecond float64, err error) {
	loaded, err := bench.Load(ctx, bench.LoadConfig{
		Target: t, Keys: d.keys(), Sizes: bench.FixedSize(d.ValueSize), Seed: d.Seed, Workers: workers, OnSecond: onSecond,
	})
	if err != nil {
		return 0, fmt.Errorf("load: %w", err)
	}
	return float64(loaded.Keys) / max(loaded.Elapsed.Seconds(), time.Microsecond.Seconds()), nil
}

// measure carries out one step. It fails if the step was interrupted, read a wrong value, or had only failed
// operations.
func (d *Data) measure(ctx context.Context, c *Cluster, t bench.Target, workload string, pace bench.Pace) (*bench.Result, error) {
	result, err := d.run(ctx, workload, c.Processes, bench.Config{Target: t, Pace: pace})
	if err != nil {
		return nil, err
	}
	return result, result.Err()
}

// run completes config and runs it. It fails if the run was interrupted.
func (d *Data) run(ctx context.Context, workload string, servers map[string]bench.ProcessRef, config bench.Config) (*bench.Result, error) {
	mix, err := d.newMix(workload)
	if err != nil {
		return nil, err
	}
	config.Workload, config.WarmUp, config.Duration = mix, d.WarmUp, d.Duration
	config.Processes = func() map[string]bench.ProcessRef { return servers }
	runner, err := bench.NewRunner(config)
	if err != nil {
		return nil, err
	}
	result, err := runner.Run(ctx)
	if err == nil && result.Interrupted {
		err = errors.New("interrupted")
	}
	return result, err
}

// orderForRound returns all in the order of a round: as given in odd rounds, and reversed in even ones. So a machine
// that slows down or warms up affects all equally.
func orderForRound[T any](round int, all []T) []T {
	all = slices.Clone(all)
	if round%2 == 0 {
		slices.Reverse(all)
	}
	return all
}

// Progress receives progress messages. It may be nil.
type Progress func(line string)

func (p Progress) printf(format string, args ...any) {
	if p != nil {
		p(fmt.Sprintf(format, args...))
	}
}
