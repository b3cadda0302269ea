package capacity

import (
	"math"
	"slices"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// The CPU time of each kind of work, in reads of a small value.
const (
	recordCost = 2
	missCost   = 10 // of the value cache
	syncCost   = 45
	frameCost  = 12
	idleCost   = 300 // a second: timers and heartbeats
	// A request or a record costs twice as much with so many bytes.
	doublingBytes = 8 << 10
	// saturationFactor is all the CPU time of a saturated node, divided by the part of its requests.
	saturationFactor = 1.6
	// gatewayCost is that of a request at a gateway.
	gatewayCost = 3
)

const (
	// Reports come once a second. The figures are their mean, because flushes and compactions come in bursts.
	minReports, maxReports = 3, 10
	// A load has ended if the last recentReports show less than half of the mean.
	recentReports = 2
	// A device has shown its limit if operations wait for it during this part of the time.
	minQueuedTime = 0.1
	// maxDiskTimePerCost is what a unit of work takes of the slowest device, in seconds: 20 ms for a miss of the cache.
	// Further time belongs to earlier work, such as the compactions after a node has caught up.
	maxDiskTimePerCost = 0.002
	// maxRecordsPerRequest is what a request adds to the log of one node: a transaction prepares, and then commits.
	// Further records belong to moves, or to a node that catches up.
	maxRecordsPerRequest = 2
)

// sample is one report, or the mean of several.
type sample struct {
	requests, bytes, records           float64 // a second
	requestCost, recordCost, batchCost float64 // a second
	usedCores, idleCores               float64 // usedCores is without background jobs
	processCores, diskTime, queuedTime float64
	waitingThreads                     float64
}

func (s *sample) workCost() float64  { return s.requestCost + s.recordCost }
func (s *sample) totalCost() float64 { return s.workCost() + s.batchCost }

// Meter holds the last reports of one process of a node or gateway. It is immutable, and nil has no reports.
type Meter struct {
	samples    []sample // the oldest first
	quotaCores float64
	process    uint64
	disk       uint64
	coreSet    *kringv1.CoreSet
	// The figures for each unit of cost, when the node last ran no background job; 0: not known.
	coresPerCost, diskTimePerCost float64
}

// CoreSetID returns the ID of the node's cores; 0: not known.
func (m *Meter) CoreSetID() uint64 {
	if m == nil {
		return 0
	}
	return m.coreSet.GetId()
}

// diskID returns the ID of the node's file system; 0: not known.
func (m *Meter) diskID() uint64 {
	if m == nil {
		return 0
	}
	return m.disk
}

// With returns m after a heartbeat.
func (m *Meter) With(req *kringv1.HeartbeatRequest) *Meter {
	delays := req.GetDelays()
	work := delays.GetWork()
	if work == nil || delays.GetMillicores() == 0 {
		return m
	}
	var next Meter
	if m != nil {
		next = *m
	}
	next.quotaCores = float64(delays.GetMillicores()) / 1000
	next.process, next.coreSet, next.disk = work.GetProcess(), work.GetCoreSet(), work.GetDisk()
	s := sampleOf(delays)
	// Moves, backups and checks yield to clients, so their time is room for more requests.
	hasMoves := len(req.GetTransfers())+len(req.GetMoveAccounts()) > 0
	hasJob := hasMoves || req.GetBackingUp() || req.GetLoad().GetChecking()
	switch {
	case hasJob && next.coresPerCost > 0:
		s.usedCores = min(s.usedCores, next.coresPerCost*s.totalCost())
		s.diskTime = min(s.diskTime, next.diskTimePerCost*s.totalCost())
	case !hasJob:
		next.coresPerCost, next.diskTimePerCost = s.usedCores/s.totalCost(), s.diskTime/s.totalCost()
	}
	next.samples = append(slices.Clone(next.samples[max(len(next.samples)-maxReports+1, 0):]), s)
	return &next
}

func sampleOf(delays *kringv1.Delays) sample {
	work := delays.GetWork()
	requests, bytes := amount(work.GetRequests()), amount(work.GetRequestBytes())
	size := sizeFactor(requests, bytes)
	return sample{
		requests:     requests,
		bytes:        bytes,
		records:      amount(work.GetRecords()),
		requestCost:  requests*size + missCost*amount(work.GetCacheMisses()),
		recordCost:   recordCost * amount(work.GetRecords()) * size,
		batchCost:    syncCost*amount(work.GetSyncs()) + frameCost*amount(work.GetFrames()) + idleCost,
		usedCores:    amount(work.GetUsedCores()),
		processCores: amount(work.GetUsedCores()),
		idleCores:    amount(work.GetCoreSet().GetIdleCores()),
		diskTime:     min(amount(work.GetDiskTime()), 1),
		queuedTime:   float64(delays.GetDisk().GetQueuedPercent()) / 100,

		waitingThreads: amount(work.GetCoreSet().GetWaitingThreads()),
	}
}

// sizeFactor returns the cost of requests with so many bytes in all, relative to small ones.
func sizeFactor(requests, bytes float64) float64 {
	if requests == 0 {
		return 1
	}
	return 1 + bytes/requests/doublingBytes
}

// amount returns a reported figure, or 0 if it is negative or not finite.
func amount(reported float32) float64 {
	if v := float64(reported); v > 0 && !math.IsInf(v, 1) {
		return v
	}
	return 0
}

// ofClients returns s with only the work that the cluster's requests a second can have caused. The other records
// count like batches: they take CPU time, but do not grow with the load.
func (s sample) ofClients(requests float64) sample {
	if limit := maxRecordsPerRequest * requests; s.records > limit {
		excess := s.recordCost * (1 - limit/s.records)
		s.diskTime *= 1 - excess/s.workCost()
		s.recordCost -= excess
		s.batchCost += excess
	}
	s.diskTime = min(s.diskTime, maxDiskTimePerCost*s.workCost())
	return s
}

// ofGateway returns s with the costs of a gateway, whose requests cost size times as much as small ones. A gateway
// does not count its watches and listings, so the work that has no cost of its own counts as load.
func (s sample) ofGateway(size float64) sample {
	s.requestCost = gatewayCost*s.requests*size + idleCost
	s.batchCost -= idleCost
	return s
}

// mean returns the member's present work, and whether it is known. A load that has just ended, such as an import, does
// not count.
func (m *Meter) mean() (sample, bool) {
	if m == nil || len(m.samples) < minReports {
		return sample{}, false
	}
	all, recent := meanOf(m.samples), meanOf(m.samples[len(m.samples)-recentReports:])
	if recent.workCost() < all.workCost()/2 {
		return recent, true
	}
	return all, true
}

func meanOf(samples []sample) (mean sample) {
	n := float64(len(samples))
	for i := range samples {
		s := &samples[i]
		mean.requests += s.requests / n
		mean.bytes += s.bytes / n
		mean.records += s.records / n
		mean.requestCost += s.requestCost / n
		mean.recordCost += s.recordCost / n
		mean.batchCost += s.batchCost / n
		mean.usedCores += s.usedCores / n
		mean.processCores += s.processCores / n
		mean.idleCores += s.idleCores / n
		mean.diskTime += s.diskTime / n
		mean.queuedTime += s.queuedTime / n
		mean.waitingThreads += s.waitingThreads / n
	}
	return mean
}
