package lab

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
)

const runHelp = `Run a load test against a cluster. The command prints each second's results and the cluster's events,
and ends with a summary and a verdict. For each join, removal, restart and failure during the run, the
summary has its duration, and the rate, the latency and the failures before, during and after it.

--rate runs an open loop: operations start on a schedule, and latency counts from the scheduled start, so stalls show in
full. The service time counts from the actual start. --closed runs a closed loop: each worker starts
an operation when its previous one ends. This finds the peak throughput, but its p99 hides stalls.

--stages 30s:0-1000,2m:1000,10s:5000 runs an open loop with a ramp, a plateau and a peak, and reports each stage.

--workload takes a mix of operations with weights, such as get=80,put=15,put-ttl:30s=5:
  get, put, delete
  put-ttl:1m    writes a value that expires
  insert        writes a new key
  incr          increments a counter
  cas           reads a key, and writes it if it is unchanged
  rmw           reads a key, and writes it
  list:10       lists so many keys with their values
  scan:100      lists so many keys; also scan:all and scan:prefix
  batch-get:10  reads so many keys in one request
  batch-put:10  writes so many keys in one request
  put-all:2     writes so many keys in a transaction
  transfer:2    reads so many keys, and writes them if they are unchanged;
                after a conflict, it starts again

It also takes the name of a mix. a to f follow YCSB. They and incr have zipfian keys, and all others uniform keys:
  a  get=50,put=50      get, put, incr, transfer
  b  get=95,put=5       page    scan:100
  c  get                list    scan:all
  d  get=95,insert=5    prefix  scan:prefix: ten keys with their values
  e  scan=95,insert=5   pair    put-all:2
  f  get=50,rmw=50      wide    put-all:1024

In d, the latest keys are the most popular. --reads 80% is short for get=80,put=20.

Keys: the run first loads the keys that the workload reads, if they are missing. If one of its keys holds a value of another
program, it stops and changes nothing; --no-load checks only a sample of keys that a load has filled. At the end it
names the keys that it leaves; --clean removes them. Every value carries a checksum. A wrong value, a lost key or an
outdated version counts as the error "corrupt", and the command exits with 1.

Thresholds: if the run misses --max-p99, --max-failed or --min-rate, the command exits with 1. Operations that hang or are
never sent count against them. A run with thresholds also fails if it is interrupted before its --duration ends, or in an
outage. Without thresholds, a slow run exits with 0.

--sweep finds the knee, the highest rate that the cluster sustains. It runs open loops at rising rates until latency or
throughput misses its target, and then bisects the last interval. If the load generator was the bottleneck, the knee is
a lower bound. --sweep-beyond 3 continues up to three times the knee, and --html plots throughput against offered load.

Several gateways: a gateway in --addr that announces its stop gets no requests until it is ready again, so a
rolling restart needs no proxy. Each IP address of a name counts as a gateway. A request that may have
arrived is never repeated.

Zones: name one gateway of each zone in --addr. Requests use them in turn, and the summary has each zone's share of near reads.

On a terminal, the display refreshes every second; --lines prints one line per second instead. The command also measures
the CPU, memory and disk use of members that kring dev runs. Name other processes with --process.

--distribution: uniform, zipfian, latest (the key added last is the most popular) or hotspot (80% of the operations on 20%
of the keys: --hot-operations, --hot-keys). --value-size: bytes, or uniform:16-4096, zipfian:16-4096 (small ones are the
most frequent) or histogram:FILE.`

const runExamples = `  kring bench run
  kring bench run --workload b --rate 5000 --duration 30s --html run.html
  kring bench run --workload get=80,put=15,cas=5 --stages 10s:0-2000,1m:2000
  kring bench run --rate 1000 --min-rate 1000 --max-p99 50ms \
      --max-failed 0 --clean
  kring bench run --workload put --closed 64 --json put.json --csv put.csv
  kring bench run --workload d --rate 2000 --value-size uniform:16-1024
  kring bench run --workload b --sweep --duration 5s --p99-limit 20ms
  kring bench run --target redis --addr redis://127.0.0.1:6379 --reads 80%
  kring bench run --target client --coordinators ` + cli.CoordinatorListen + ` \
      --workload put --closed 64             (kring dev prints its coordinators)`

type runFlags struct {
	target            targetFlags
	keys              keyFlags
	workload          string
	readShare         string
	stages            string
	distribution      string
	hotspot           bench.Hot
	sweep             sweepFlags
	pace              bench.Pace
	closedLoopWorkers int
	maxInFlight       int
	warmUp            time.Duration
	duration          time.Duration
	load              bool
	noLoad            bool
	clean             bool
	skipVerify        bool
	repeat            int
	quiet             bool
	thresholds        thresholdFlags
	outputs           runOutputFlags
	processes         processFlags
}

func newRun() *cobra.Command {
	var f runFlags
	cmd := &cobra.Command{
		Use: "run", Short: "Run a load test", Long: runHelp, Example: runExamples,
		Args: cli.RangeArgs(0, 0, "flags only"),
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}
	f.target.register(cmd)
	flags := cmd.Flags()
	f.keys.register(cmd)
	seed := flags.Lookup("seed")
	seed.DefValue, seed.Usage = "0", seed.Usage+" (a new one unless given)"
	flags.StringVar(&f.workload, "workload", "a",
		"a mix, such as get=80,put=20, or one of "+strings.Join(bench.WorkloadNames(), ", "))
	flags.StringVar(&f.readShare, "reads", "", "instead of --workload: this share of reads, such as 80%; the rest are updates")
	flags.StringVar(&f.distribution, "distribution", "", "key distribution: uniform, zipfian, latest or hotspot (default: the workload's)")
	flags.Float64Var(&f.hotspot.Keys, "hot-keys", bench.DefaultHot.Keys, "hotspot: share of the keys that are hot")
	flags.Float64Var(&f.hotspot.Operations, "hot-operations", bench.DefaultHot.Operations, "hotspot: share of the operations on hot keys")
	config.MarkPercentFlags(flags, "hot-keys", "hot-operations")
	flags.Float64Var(&f.pace.Rate, "rate", 0, "open loop: operations a second")
	flags.StringVar(&f.stages, "stages", "",
		"open loop: instead of --rate and --duration, a list of DURATION:RATE, or DURATION:FROM-TO for a ramp")
	f.sweep.register(cmd)
	flags.IntVar(&f.closedLoopWorkers, "closed", 0, "closed loop: workers (64 if neither this nor --rate is given)")
	flags.IntVar(&f.maxInFlight, "outstanding", defaultOutstanding, "open loop: maximum operations in flight")
	flags.DurationVar(&f.pace.MaxLag, "max-lag", 10*time.Second, "open loop: operations that are later than this are skipped")
	flags.DurationVar(&f.warmUp, "warm-up", 0, "warm-up time before the measurement")
	flags.DurationVar(&f.duration, "duration", 10*time.Second, "duration of the measurement; 0: until interrupted")
	flags.BoolVar(&f.load, "load", false, "first write every key again (otherwise only missing keys are written)")
	flags.BoolVar(&f.noLoad, "no-load", false, "do not load the keys: reads of missing keys fail with not_found")
	flags.BoolVar(&f.clean, "clean", false, "afterwards remove the keys of --keys, and those that this run has inserted")
	flags.BoolVar(&f.skipVerify, "no-verify", false, "do not check the values read")
	flags.IntVar(&f.repeat, "repeat", 1, "number of runs or sweeps; --json saves them all for kring bench diff")
	flags.BoolVar(&f.quiet, "quiet", false, "print the summary only")
	f.thresholds.register(cmd)
	f.outputs.register(cmd)
	f.processes.register(cmd)
	config.Exclude(flags, "rate", "stages", "closed")
	config.Exclude(flags, "sweep", "stages", "closed")
	config.Replace(flags, "stages", "duration") // --duration has no rate, so it cannot replace the stages
	config.Exclude(flags, "reads", "workload")
	config.Exclude(flags, "load", "no-load")
	config.Exclude(flags, "lines", "quiet")
	config.Require(flags, []string{"rate", "stages", "sweep"}, "outstanding", "max-lag")
	config.Require(flags, []string{"distribution hotspot"}, "hot-keys", "hot-operations")
	return cmd
}

// newWorkload creates the workload that the flags describe. All runs of --repeat share it.
func (f *runFlags) newWorkload() (*bench.Mix, error) {
	sizes, err := f.keys.parseSizes()
	if err != nil {
		return nil, err
	}
	name := f.workload
	if f.readShare != "" {
		name = "reads:" + f.readShare
	}
	mix, err := bench.NewMix(bench.MixConfig{
		Workload: name, Keys: f.keys.Keys, Distribution: bench.Distribution(f.distribution), Hot: f.hotspot, Sizes: sizes, Seed: f.keys.seed,
	})
	if err != nil {
		return nil, err
	}
	for _, kind := range mix.Kinds() {
		if f.target.kind == targetRedis && !bench.RedisSupports(kind) {
			return nil, fmt.Errorf("--target redis does not have the operation %v: use --target rest or client", kind)
		}
	}
	if f.load && !mix.Loadable() {
		return nil, errors.New("--load writes values that are no numbers and do not expire: leave it out")
	}
	return mix, nil
}

// parseStages returns the stages, if any, and sets the rate to their mean.
func (f *runFlags) parseStages(cmd *cobra.Command) (bench.Stages, error) {
	if !cmd.Flags().Changed("stages") {
		return nil, nil
	}
	stages, err := bench.ParseStages(f.stages)
	if err != nil {
		return nil, exit.Usagef("--stages: %w", err)
	}
	f.pace.Rate = stages.MeanRate()
	return stages, nil
}

// check returns an error for values that a run cannot use.
func (f *runFlags) check(cmd *cobra.Command) error {
	if f.repeat < 1 || f.repeat > 1 && f.outputs.html+f.outputs.csv+f.outputs.histograms != "" {
		return exit.Usagef("--repeat %d: write 1 or more, and of repeats only --json", f.repeat)
	}
	return requireAboveZero(cmd, "rate", "closed", "outstanding", "max-lag", "hot-keys", "sweep-growth")
}

func (f *runFlags) run(cmd *cobra.Command) (err error) {
	if err := f.check(cmd); err != nil {
		return err
	}
	stages, err := f.parseStages(cmd)
	if err != nil {
		return err
	}
	thresholds, err := f.thresholds.parse(f.pace.Rate, f.sweep.enabled)
	if err != nil {
		return err
	}
	if !cmd.Flags().Changed("seed") { // otherwise this command would read the keys that the last one has brought into the caches
		f.keys.seed = 1 + uint64(rand.Uint32())
	}
	workload, err := f.newWorkload()
	if err != nil {
		return exit.With(exit.Usage, err)
	}
	f.pace.Workers = f.closedLoopWorkers
	if f.pace.Open() || f.sweep.enabled {
		f.pace.Workers = f.maxInFlight
	}
	processes, err := f.processes.newProcessLister(&f.target)
	if err != nil {
		return err
	}
	f.target.maxInFlight = f.pace.Workers
	out, err := f.outputs.open(cmd, f.quiet || f.sweep.enabled)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.close()) }()
	return f.target.withTarget(cmd, func(ctx context.Context, target bench.Target) error {
		config := bench.Config{
			Target: target, Workload: workload, Pace: f.pace, WarmUp: f.warmUp, Duration: f.duration, Unverified: f.skipVerify,
			Processes: processes, Thresholds: thresholds, Stages: stages,
		}
		if err := config.Validate(); err != nil {
			return exit.With(exit.Usage, err)
		}
		if err := f.sweep.check(config); err != nil {
			return err
		}
		keys := runKeys{flags: f, cmd: cmd, target: target, textOut: out.textOut}
		if err := keys.prepare(ctx, workload); err != nil {
			if ctx.Err() != nil {
				err = errors.New("interrupted before the run began")
			}
			return errors.Join(err, keys.finish())
		}
		config.Notes = keys.notes
		verdict, err := f.measure(ctx, config, out)
		err = errors.Join(err, keys.finish())
		if verdict != "" { // scripts read it from the last line
			fmt.Fprintf(out.textOut, "\n%s\n", verdict)
		}
		return err
	})
}

// measure carries out the runs or the sweep. It prints all results except the last verdict, which it returns.
func (f *runFlags) measure(ctx context.Context, c bench.Config, out *benchOutput) (verdict string, err error) {
	ctx, cancel := out.untilUnread(ctx)
	defer cancel()
	events, err := f.target.openEventSource(ctx, c.Target)
	if err != nil {
		return "", err
	}
	if events != c.Target {
		defer func() { err = errors.Join(err, events.Close()) }()
	}
	c.Events, _ = events.(bench.EventSource)
	var missed []error // a missed threshold does not end the repeats
	for n := range f.repeat {
		if n > 0 {
			fmt.Fprintf(out.textOut, "\n%s\n", verdict)
		}
		if f.repeat > 1 {
			fmt.Fprintf(out.textOut, "\nrun %d of %d\n", n+1, f.repeat)
		}
		var miss error
		if f.sweep.enabled {
			verdict, miss, err = f.sweep.run(ctx, c, out, f.quiet)
		} else {
			verdict, miss, err = runOnce(ctx, c, out)
		}
		missed = append(missed, miss)
		if err != nil || ctx.Err() != nil {
			return verdict, errors.Join(append(missed, err)...)
		}
	}
	return verdict, errors.Join(missed...)
}

// openEventSource returns the target that reads the cluster's events during a run against load, which may be load
// itself.
func (f *targetFlags) openEventSource(ctx context.Context, load bench.Target) (bench.Target, error) {
	if target, ok := load.(*bench.REST); ok { // in a stall, the load occupies all connections of the target
		config := target.Config()
		config.Connections = 1
		return bench.NewREST(config)
	}
	if f.kind == targetRedis && len(f.coordinators) > 0 {
		direct := *f
		direct.kind = targetClient
		events, err := direct.open(ctx)
		if err != nil {
			return &missingEvents{Target: load, reason: err}, nil //nolint:nilerr // the run reports it in a note
		}
		return events, nil
	}
	return load, nil
}

// missingEvents is a source of events that could not be opened. The load does not depend on it.
type missingEvents struct {
	bench.Target
	reason error
}

func (m *missingEvents) Events(context.Context, uint64) (bench.ClusterEvents, error) {
	return bench.ClusterEvents{}, m.reason
}

func (*missingEvents) Close() error { return nil }

// runOnce prints the result except for the verdict. It returns that, and the missed thresholds, if the run has started.
func runOnce(ctx context.Context, c bench.Config, out *benchOutput) (verdict string, missed, err error) {
	out.attach(&c)
	runner, err := bench.NewRunner(c)
	if err != nil {
		return "", nil, exit.With(exit.Usage, err)
	}
	result, err := runner.Run(ctx)
	if err != nil {
		return "", nil, err
	}
	result.Notes = append(result.Notes, nearReadNotes(ctx, c.Target)...)
	out.printer.Figures(result)
	return result.Verdict(), result.Missed(), errors.Join(out.save(result, pageOfRun(result)), result.Err())
}
