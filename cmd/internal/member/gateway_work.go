package member

import (
	"time"

	"github.com/kringdb/kring/internal/stall"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/client"
)

const (
	// workReportInterval is the least time between two reports. With the default heartbeats, there is one a second.
	workReportInterval = 900 * time.Millisecond
	// coresCheckInterval is how often a gateway reads its CPU quota. An idle one also measures its cores only that
	// often, because reading /proc would be a large part of its work.
	coresCheckInterval = 10 * time.Second
	// A gateway is idle if it has no requests, and fewer of its threads wait for a core. It repeats its last
	// measurement, which must not show the waits of a load that has ended.
	maxIdleWaitingThreads = 0.05
)

// coreMeter is a resources.CoreSetMeter.
type coreMeter interface {
	Cores() float64
	Measure() *kringv1.CoreSet
}

// gatewayWork makes the reports from which the coordinators estimate how full a gateway is. Only the heartbeats use it.
type gatewayWork struct {
	meter          coreMeter
	cores          float64
	coreSet        *kringv1.CoreSet
	coresCheckedAt time.Time

	// The totals at the last report.
	reportedAt time.Time
	stats      client.Stats
	cpuTime    time.Duration
}

// report returns the work since the last report, or nil if none is due.
func (w *gatewayWork) report(readStats func() client.Stats, now time.Time) *kringv1.Delays {
	before := *w
	if now.Sub(before.reportedAt) < workReportInterval {
		return nil
	}
	w.reportedAt, w.stats = now, readStats()
	w.cpuTime, _ = stall.CPU()
	checksCores := now.Sub(w.coresCheckedAt) >= coresCheckInterval
	if checksCores {
		w.cores, w.coresCheckedAt = w.meter.Cores(), now
	}
	isIdle := w.stats.Attempts == before.stats.Attempts && w.coreSet.GetWaitingThreads() < maxIdleWaitingThreads
	if checksCores || !isIdle {
		w.coreSet = w.meter.Measure()
	}
	if before.reportedAt.IsZero() {
		return nil
	}
	rate := func(growth float64) float32 { return float32(growth / now.Sub(before.reportedAt).Seconds()) }
	return &kringv1.Delays{Millicores: uint32(1000 * w.cores), Work: &kringv1.Work{
		Requests:  rate(float64(w.stats.Attempts - before.stats.Attempts)),
		Frames:    rate(float64(w.stats.Frames - before.stats.Frames)),
		UsedCores: rate((w.cpuTime - before.cpuTime).Seconds()),
		Process:   stall.ProcessID,
		CoreSet:   w.coreSet,
	}}
}
