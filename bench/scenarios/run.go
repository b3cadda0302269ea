package scenarios

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/bench/faults"
)

// Config describes one run of a scenario.
type Config struct {
	Scenario *Scenario
	Cluster  Cluster // healthy when the run begins
	Target   bench.Target
	Store    faults.Store // the same cluster, for the sampled keys
	// Sampled is the load on the sampled keys, in addition to the scenario's own load. The zero value means 6 hot
	// partitions and little load.
	Sampled faults.LoadConfig
	// OnSecond and OnText, if not nil, receive the progress of the run.
	OnSecond   func(bench.Second)
	OnText     func(string)
	Histograms *bench.HistogramLog
}

// sampledPrefix is the prefix of the sampled keys. The scenario's own load does not write keys with this prefix.
const sampledPrefix = "sampled/"

func (c *Config) setDefaults() error {
	if c.Scenario == nil || c.Cluster == nil || c.Target == nil || c.Store == nil {
		return errors.New("a run needs a scenario, a cluster, a target and a store")
	}
	if c.OnText == nil {
		c.OnText = func(string) {}
	}
	if c.Sampled == (faults.LoadConfig{}) {
		c.Sampled = faults.LoadConfig{HotKeys: 6, Registers: 2, Inserts: 2, Lists: -1, Counters: -1, Expiring: -1, Pause: 40 * time.Millisecond}
	}
	c.Sampled.Prefix = sampledPrefix
	return nil
}

// scenarioRun is the state of a run in progress.
type scenarioRun struct {
	Config
	clock          faults.Clock
	runner         *bench.Runner
	mix            *bench.Mix
	ackedWrites    *ackedWrites
	sampledKeyLoad *faults.Load
	monitor        *clusterMonitor
	steps          []*step
	loadResult     bench.Loaded
}

// step holds the events of one time, and what was measured for them.
type step struct {
	scheduledAt time.Duration
	events      []Event

	startedAt, finishedAt time.Duration
	errs                  []string
	writeGaps             faults.GapReport
	copiesBefore          map[uint32][]string // nil if not known
}

func (s *step) String() string {
	var parts []string
	for _, e := range s.events {
		parts = append(parts, e.String())
	}
	return strings.Join(parts, ", ")
}

// Run writes the keys, loads the cluster and carries out the events. Then it waits until the cluster is healthy, and
// checks the acknowledged writes. The error reports what prevented the run. Report.Err reports what the run found.
func Run(ctx context.Context, c Config) (*Report, error) {
	if err := c.setDefaults(); err != nil {
		return nil, err
	}
	r := &scenarioRun{Config: c, ackedWrites: newAckedWrites()}
	if err := r.prepare(ctx); err != nil {
		return nil, err
	}
	r.clock = faults.NewClock()
	r.sampledKeyLoad = faults.NewLoad(c.Store, r.clock, c.Scenario.Load.Seed, c.Sampled)
	r.monitor = newClusterMonitor(r.clock.Now)
	watching, stop := context.WithCancel(ctx)
	var others sync.WaitGroup
	others.Go(func() { r.monitor.run(watching, c.Cluster) })
	defer others.Wait()
	defer stop()
	r.sampledKeyLoad.Start(ctx)
	// The steps run beside Runner.Run, because Runner.Mark waits until the run begins. When the load has ended, ended
	// stops their measurements.
	ended := make(chan struct{})
	var doing sync.WaitGroup
	for _, s := range r.steps {
		doing.Go(func() { r.runStep(ctx, s, ended) })
	}
	result, err := r.runner.Run(ctx)
	close(ended)
	doing.Wait()
	r.sampledKeyLoad.Stop()
	if err != nil || ctx.Err() != nil {
		return nil, errors.Join(err, ctx.Err())
	}
	r.OnText("the load has ended; waiting until everything is in its place")
	missing := r.awaitHealthy(ctx)
	after, err := r.Cluster.Copies(ctx)
	if err != nil {
		after = nil
	}
	stop()
	others.Wait()
	r.OnText("reading back what was acknowledged")
	r.sampledKeyLoad.Audit(ctx)
	lost, findings, err := r.ackedWrites.audit(ctx, c.Target, r.mix.Check)
	if err != nil {
		return nil, err
	}
	report := r.buildReport(result, after, missing)
	report.Lost, report.LostFindings = lost, findings
	return report, ctx.Err()
}

func (r *scenarioRun) prepare(ctx context.Context) error {
	s := r.Scenario
	sizes, err := bench.ParseSizes(s.Load.ValueSize)
	if err != nil {
		return err
	}
	r.mix, err = bench.NewMix(bench.MixConfig{
		Workload: s.Load.Workload, Keys: bench.Keys{Prefix: bench.DefaultKeyPrefix, Count: s.Load.Keys}, Distribution: s.Load.Distribution,
		Sizes: sizes, Seed: s.Load.Seed,
	})
	if err != nil {
		return err
	}
	r.runner, err = bench.NewRunner(bench.Config{
		Target: r.Target, Workload: r.mix, Pace: bench.Pace{Rate: s.Load.Rate}, Duration: s.Duration, Observe: r.ackedWrites.observe,
		OnSecond: r.OnSecond, Histograms: r.Histograms, Processes: r.Cluster.Processes,
	})
	if err != nil {
		return err
	}
	for _, e := range s.Events {
		if n := len(r.steps); n > 0 && r.steps[n-1].scheduledAt == e.At {
			r.steps[n-1].events = append(r.steps[n-1].events, e)
			continue
		}
		r.steps = append(r.steps, &step{scheduledAt: e.At, events: []Event{e}})
	}
	if !r.mix.Loadable() {
		return nil
	}
	r.OnText(fmt.Sprintf("writing %d keys", s.Load.Keys))
	r.loadResult, err = bench.Load(ctx, bench.LoadConfig{Target: r.Target, Keys: r.mix.Keys, Sizes: sizes, Seed: s.Load.Seed})
	r.mix.MarkComplete()
	return err
}

// runStep waits until the step is due, and carries it out. Then it measures until every sampled key was written again,
// or until the load has ended.
func (r *scenarioRun) runStep(ctx context.Context, s *step, ended <-chan struct{}) {
	timer := time.NewTimer(s.scheduledAt - r.clock.Now())
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
		return
	}
	before, err := r.Cluster.Copies(ctx)
	if err == nil {
		s.copiesBefore = before
	}
	s.startedAt = r.clock.Now()
	mark := r.sampledKeyLoad.Gaps().Mark()
	r.runner.Mark(s.String())
	for _, e := range s.events {
		r.OnText(e.String())
		if err := r.executeEvent(ctx, e); err != nil {
			s.errs = append(s.errs, fmt.Sprintf("%v: %v", e, err))
		}
	}
	s.finishedAt = r.clock.Now()
	select {
	case <-mark.All():
	case <-ended:
	case <-ctx.Done():
	}
	s.writeGaps = mark.End()
}

// awaitHealthy waits until the cluster is healthy after the last step. If that takes longer than Scenario.Settle, it returns
// what is missing.
func (r *scenarioRun) awaitHealthy(ctx context.Context) (missing string) {
	ctx, cancel := context.WithTimeout(ctx, r.Scenario.Settle)
	defer cancel()
	from := time.Duration(0)
	for _, s := range r.steps {
		from = max(from, s.finishedAt)
	}
	return r.monitor.AwaitHealthy(ctx, from)
}

// executeEvent carries out one event. Work that the event started in the cluster may continue after executeEvent
// returns.
func (r *scenarioRun) executeEvent(ctx context.Context, e Event) error {
	c := r.Cluster
	switch e.Verb {
	case AddNode:
		id, err := c.AddNode()
		if err == nil {
			r.OnText(id + " was started")
		}
		return err
	case Drain, Remove:
		return c.Operate(ctx, string(e.Verb), e.Target)
	case Rolling:
		return r.rollingRestart(ctx)
	}
	targets := []string{e.Target}
	if e.Target == AllCoordinators {
		targets = c.Coordinators()
	}
	each := map[Verb]func(string) error{
		Kill: c.Kill, Stop: c.Stop, Start: c.Start, Pause: c.Pause, Resume: c.Resume,
		Restart: func(id string) error { return errors.Join(c.Stop(id), c.Start(id)) },
	}[e.Verb]
	if each == nil {
		return fmt.Errorf("nobody knows how to %s", e.Verb)
	}
	// Act on all members at the same time: coordinators that stop one after the other would keep a quorum for a while.
	failures := make([]error, len(targets))
	var all sync.WaitGroup
	for i, id := range targets {
		all.Go(func() { failures[i] = each(id) })
	}
	all.Wait()
	return errors.Join(failures...)
}

// rollingRestart restarts every node in turn. It continues with the next node once the cluster is healthy again.
func (r *scenarioRun) rollingRestart(ctx context.Context) error {
	for _, id := range slices.Clone(r.Cluster.Nodes()) {
		r.OnText("restarting " + id)
		if err := errors.Join(r.Cluster.Stop(id), r.Cluster.Start(id)); err != nil {
			return err
		}
		waiting, cancel := context.WithTimeout(ctx, r.Scenario.Settle)
		missing := r.monitor.AwaitHealthy(waiting, r.clock.Now())
		cancel()
		if missing != "" {
			return fmt.Errorf("after the restart of %s: %s", id, missing)
		}
	}
	return nil
}
