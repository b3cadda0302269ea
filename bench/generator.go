package bench

import (
	"fmt"
	"runtime"
	"time"
)

// Generator describes how well the load generator itself kept up.
type Generator struct {
	// Scheduled is the number of slots of an open loop. Late counts slots that started more than LateAfter after their
	// time. LateBlocked counts the late slots for which all workers were waiting for the target. Skipped counts slots
	// that were later than MaxLag, or got no connection. Unsent counts slots that were left at the end.
	Scheduled   uint64  `json:"scheduled,omitempty"`
	Late        uint64  `json:"late"`
	LateBlocked uint64  `json:"late_blocked"`
	Skipped     uint64  `json:"skipped"`
	Unsent      uint64  `json:"unsent"`
	WakeLag     Summary `json:"wake_lag"` // how late the generator woke up for slots that it waited for
	// ConnectionWait is the time until a connection was free or open, of the operations that had to wait for one. It is part of
	// their latency, and no part of their service time.
	ConnectionWait Summary  `json:"connection_wait,omitzero"`
	CPUSeconds     float64  `json:"cpu_seconds"`
	CPUShare       float64  `json:"cpu_share"`    // used share of the CPU time available to the generator
	MachineBusy    float64  `json:"machine_busy"` // busy share of the machine's CPU time; 0 if not known
	Bottleneck     bool     `json:"bottleneck"`   // the generator, not the target, limited the figures
	Notes          []string `json:"notes,omitempty"`
}

// Limits for evaluating the generator. At bottleneckCPUShare it is the bottleneck. It is also the bottleneck if
// WakeLag at p99 is above both other bottleneck limits and operations were dropped. At machineBusyThreshold there is
// only a note.
const (
	bottleneckCPUShare   = 0.9
	bottleneckWakeLag    = 2 * time.Millisecond
	bottleneckWakeShare  = 0.25 // share of the latency at p99
	machineBusyThreshold = 0.95
	// maxUnloadedServiceFactor is the multiple of the shortest service time up to which a target shows no queue of its
	// own.
	maxUnloadedServiceFactor = 1.25
)

// newGeneratorStats returns the figures of the generator itself. res has all other figures of the operations.
func newGeneratorStats(res *Result, t *opStats, u cpuUsage) Generator {
	a := res.Account
	g := Generator{
		Late: t.lateOps, LateBlocked: t.lateBlockedOps, Skipped: t.skippedOps, Unsent: a.Unsent - t.skippedOps,
		WakeLag: t.wakeLag.summarize(), ConnectionWait: t.connectionWait.summarize(), CPUSeconds: u.processCPU.Seconds(),
	}
	if u.elapsed > 0 {
		g.CPUShare = u.processCPU.Seconds() / u.elapsed.Seconds() / float64(runtime.GOMAXPROCS(0))
	}
	if all := u.machineBusy + u.machineIdle; all > 0 {
		g.MachineBusy = float64(u.machineBusy) / float64(all)
	}
	if res.Settings.Rate > 0 {
		g.Scheduled = a.Due
	}
	g.checkCPUBottleneck(res.Latency.P99, a.Dropped)
	g.checkConnectionBottleneck(res, t.queuedForConnOps)
	g.checkWorkerBottleneck(res)
	if t.outOfSocketsOps > 0 {
		g.Bottleneck = true
		g.addNote("this machine had no file or port for the connections of %s operations: raise ulimit -n, or set --connections",
			formatCount(float64(t.outOfSocketsOps)))
	}
	if a.Dropped > 0 {
		g.addNote("%s operations were never sent, so the latencies are a lower bound", formatCount(float64(a.Dropped)))
	}
	return g
}

func (g *Generator) addNote(format string, args ...any) {
	g.Notes = append(g.Notes, fmt.Sprintf(format, args...))
}

// isSignificantDelay reports whether a delay is a large part of the latency at p99. Both are in microseconds.
func isSignificantDelay(delay, p99 float64) bool {
	return delay > max(nanosToMicros(int64(bottleneckWakeLag)), bottleneckWakeShare*p99)
}

// checkCPUBottleneck decides whether the generator lacked CPU time. p99 is the measured latency in microseconds, and
// dropped is Account.Dropped.
func (g *Generator) checkCPUBottleneck(p99 float64, dropped uint64) {
	if g.CPUShare >= bottleneckCPUShare {
		g.Bottleneck = true
		g.addNote("the generator used %.0f%% of the CPU time it may use: give it more cores or lower the load", 100*g.CPUShare)
	}
	if isSignificantDelay(g.WakeLag.P99, p99) {
		g.Bottleneck = g.Bottleneck || dropped > 0
		g.addNote("%s of the latency at p99 is this machine's: the generator started operations late, because it had to wait for a CPU",
			formatMicros(g.WakeLag.P99))
	}
}

// checkConnectionBottleneck decides whether the connections were the limit. queued operations found all of them in
// use. That also happens in a stall of the target. So the connections are the limit only if the rate needs more of
// them on average.
func (g *Generator) checkConnectionBottleneck(res *Result, queued uint64) {
	s, wait, some := res.Settings, g.ConnectionWait, res.Account.Due/100
	mean, _ := res.serviceSeconds()
	switch {
	case queued > some && s.Connections < s.Workers:
		g.Bottleneck = g.Bottleneck || s.Rate == 0 || s.Rate*mean > minInTimeShare*float64(s.Connections)
		g.addNote("%s operations waited up to %s for one of %d connections: raise --connections, or leave it out. "+
			"That wait counts as latency, not as service time", formatCount(float64(queued)), formatMicros(wait.Max), s.Connections)
	case wait.Count > some && isSignificantDelay(wait.P99, res.Latency.P99):
		g.addNote("%s operations waited up to %s while the generator opened connections: use --warm-up to open them earlier",
			formatCount(float64(wait.Count)), formatMicros(wait.Max))
	}
}

// checkWorkerBottleneck decides whether an open loop had too few workers. An overloaded target also keeps all of them
// busy. So they are the limit only if they could not hold the rate with a target that has no queue.
func (g *Generator) checkWorkerBottleneck(res *Result) {
	s := res.Settings
	if g.LateBlocked == 0 && res.Account.Dropped == 0 {
		return
	}
	mean, shortest := res.serviceSeconds()
	switch needed := s.Rate * min(mean, maxUnloadedServiceFactor*shortest); {
	case needed > float64(s.Workers):
		g.Bottleneck = true
		g.addNote("this rate and service time need about %s operations under way, and --outstanding allows %d: raise it",
			formatCount(needed), s.Workers)
	case g.LateBlocked > 0 && !g.Bottleneck:
		g.addNote("%s operations waited because %d were under way: the target did not hold the rate, or --outstanding is too low",
			formatCount(float64(g.LateBlocked)), s.Workers)
	}
}

// serviceSeconds returns the mean service time, and the mean if each operation were as fast as the fastest of its kind.
func (r *Result) serviceSeconds() (mean, shortest float64) {
	for _, k := range r.Kinds {
		share := float64(k.Service.Count) / float64(max(1, r.Operations))
		mean, shortest = mean+share*k.Service.Mean/1e6, shortest+share*k.Service.Min/1e6
	}
	return mean, shortest
}

// explainBusyMachine adds a note if the machine was busy, with the part of each user. members is the CPU time of the
// measured processes.
func (g *Generator) explainBusyMachine(members, elapsed float64) {
	if g.MachineBusy < machineBusyThreshold || elapsed <= 0 {
		return
	}
	all := elapsed * float64(runtime.NumCPU())
	text := fmt.Sprintf("this machine was %.0f%% busy: %.0f%% with the generator", 100*g.MachineBusy, 100*g.CPUSeconds/all)
	if members > 0 {
		text += fmt.Sprintf(", %.0f%% with the measured members, %.0f%% with other programs", 100*members/all,
			max(0, 100*(g.MachineBusy-(g.CPUSeconds+members)/all)))
	}
	g.Notes = append(g.Notes, text)
}
