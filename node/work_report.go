package node

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/kringdb/kring/internal/stall"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// workTotals counts a node's work since its start. The coordinators estimate from its growth how full the node is.
type workTotals struct {
	at                                                          time.Time
	requests, requestBytes, cacheMisses, records, syncs, frames float64
	cpuTime, diskTime                                           time.Duration
}

func readWorkTotals(n *Node, stats *statsSample, now time.Time) workTotals {
	t := workTotals{
		at: now, records: float64(stats.Appended), syncs: float64(stats.Syncs), cacheMisses: float64(stats.CacheMisses),
		frames:   counterValue(n.metrics.frames) + counterValue(n.metrics.peerFrames),
		diskTime: n.diskReads.disk.Usage().DataTime,
	}
	t.cpuTime, _ = stall.CPU()
	for _, c := range n.partitionLoad.Read() {
		t.requests += float64(c.PrimaryLoad + c.NearLoad)
		t.requestBytes += float64(c.Bytes)
	}
	return t
}

// since returns the rates after an earlier reading, or nil if there was none.
func (t *workTotals) since(earlier *workTotals, cores *kringv1.CoreSet, disk uint64) *kringv1.Work {
	if earlier.at.IsZero() {
		return nil
	}
	rate := func(growth float64) float32 { return float32(growth / t.at.Sub(earlier.at).Seconds()) }
	return &kringv1.Work{
		Requests:     rate(t.requests - earlier.requests),
		RequestBytes: rate(t.requestBytes - earlier.requestBytes),
		CacheMisses:  rate(t.cacheMisses - earlier.cacheMisses),
		Records:      rate(t.records - earlier.records),
		Syncs:        rate(t.syncs - earlier.syncs),
		Frames:       rate(t.frames - earlier.frames),
		UsedCores:    rate((t.cpuTime - earlier.cpuTime).Seconds()),
		DiskTime:     rate((t.diskTime - earlier.diskTime).Seconds()),
		Process:      stall.ProcessID,
		Disk:         disk,
		CoreSet:      cores,
	}
}

func counterValue(c prometheus.Counter) float64 {
	var m dto.Metric
	if c.Write(&m) != nil { // only a metric of an unknown type fails
		return 0
	}
	return m.GetCounter().GetValue()
}
