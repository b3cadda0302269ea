package bench

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"
)

// ProcessRef says where to read the resource use of a process: in /proc for a process on this machine, otherwise from
// the metrics that it serves.
type ProcessRef struct {
	Pid     int
	Metrics string // http://HOST:PORT/metrics; used if Pid is 0
}

// ProcessUse is the resource use of a process during the measured part of a run. If the process was killed, its use in
// the last second may be missing.
type ProcessUse struct {
	Name       string  `json:"name"`
	CPUSeconds float64 `json:"cpu_seconds"`
	// PerMillion is the number of CPU seconds for one million successful operations of the run.
	PerMillion float64 `json:"cpu_seconds_per_million"`
	PeakMemory uint64  `json:"peak_memory_bytes"` // resident
	// DiskWritten is the number of bytes that the process caused the system to write to disk; null if not known.
	DiskWritten *uint64 `json:"disk_written_bytes,omitempty"`
	Starts      int     `json:"starts"` // number of starts during the run
}

// ProcessSecond holds one reading of all processes.
type ProcessSecond struct {
	At float64 `json:"at_seconds"` // time since the measured part began
	// CPU is the number of cores in use since the previous reading. A process that does not run is absent.
	CPU    map[string]float64 `json:"cpu_cores"`
	Memory map[string]uint64  `json:"memory_bytes"`
}

// processReading is the resource use of a process since it started.
type processReading struct {
	incarnation       string // differs after every restart
	cpuSeconds        float64
	residentBytes     uint64
	peakResidentBytes uint64 // peak memory; 0 if not known
	diskWrittenBytes  *uint64
}

// processMeter adds up the resource use of processes across restarts.
type processMeter struct {
	listProcesses func() map[string]ProcessRef
	readProcess   func(ctx context.Context, ref ProcessRef) (processReading, error)

	start time.Time
	// hasFirstSample is true after the first reading. A process that appears later was started during the run.
	hasFirstSample bool
	processes      map[string]*meteredProcess
	seconds        []ProcessSecond
	lastSampleAt   time.Time
}

type meteredProcess struct {
	usage       ProcessUse
	lastReading processReading
	// peakMemoryBeforeRun is the peak memory that this process had reached before the run. Only a higher peak belongs
	// to the run.
	peakMemoryBeforeRun uint64
}

func newProcessMeter(find func() map[string]ProcessRef, start time.Time) *processMeter {
	return &processMeter{listProcesses: find, readProcess: readProcess, start: start, processes: make(map[string]*meteredProcess)}
}

// processSampleTimeout bounds one reading: the metrics of a process that hangs must not delay the next reading.
const processSampleTimeout = 900 * time.Millisecond

// startSampling reads all processes now and every second, until stop is called. stop takes the last reading.
func (m *processMeter) startSampling(ctx context.Context) (stop func()) {
	m.sampleProcesses(ctx, time.Now())
	end := everySecond(func() { m.sampleProcesses(ctx, time.Now()) })
	return func() {
		end()
		m.sampleProcesses(ctx, time.Now())
	}
}

// sampleProcesses reads all processes. A process that it cannot read counts as not running.
func (m *processMeter) sampleProcesses(ctx context.Context, now time.Time) {
	ctx, cancel := context.WithTimeout(ctx, processSampleTimeout)
	defer cancel()
	refs := m.listProcesses()
	readings := make(map[string]processReading, len(refs))
	var mu sync.Mutex
	var reading sync.WaitGroup
	for name, ref := range refs {
		reading.Go(func() {
			r, err := m.readProcess(ctx, ref)
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			readings[name] = r
		})
	}
	reading.Wait()
	m.recordReadings(now, readings)
}

// recordReadings adds one reading of all processes.
func (m *processMeter) recordReadings(now time.Time, readings map[string]processReading) {
	second := ProcessSecond{At: now.Sub(m.start).Seconds(), CPU: map[string]float64{}, Memory: map[string]uint64{}}
	for name, r := range readings {
		used := m.addReading(name, r)
		if length := now.Sub(m.lastSampleAt).Seconds(); m.hasFirstSample && length > 0 {
			second.CPU[name] = used / length
		}
		second.Memory[name] = r.residentBytes
	}
	if m.hasFirstSample {
		m.seconds = append(m.seconds, second)
	}
	m.hasFirstSample, m.lastSampleAt = true, now
}

// addReading adds one reading of a process. It returns the CPU seconds since the previous reading.
func (m *processMeter) addReading(name string, r processReading) float64 {
	u := m.processes[name]
	if u == nil {
		u = &meteredProcess{usage: ProcessUse{Name: name}}
		m.processes[name] = u
		if !m.hasFirstSample {
			u.lastReading, u.peakMemoryBeforeRun = r, r.peakResidentBytes
		}
	}
	// The process is new or was restarted, so all of its use belongs to the run.
	if r.incarnation != u.lastReading.incarnation {
		u.usage.Starts++
		u.lastReading, u.peakMemoryBeforeRun = processReading{}, 0
	}
	used := max(0, r.cpuSeconds-u.lastReading.cpuSeconds)
	u.usage.CPUSeconds += used
	if r.diskWrittenBytes != nil {
		before := uint64(0)
		if u.lastReading.diskWrittenBytes != nil {
			before = *u.lastReading.diskWrittenBytes
		}
		if u.usage.DiskWritten == nil {
			u.usage.DiskWritten = new(uint64)
		}
		*u.usage.DiskWritten += *r.diskWrittenBytes - min(before, *r.diskWrittenBytes)
	}
	u.usage.PeakMemory = max(u.usage.PeakMemory, r.residentBytes)
	if r.peakResidentBytes > u.peakMemoryBeforeRun {
		u.usage.PeakMemory = max(u.usage.PeakMemory, r.peakResidentBytes)
	}
	u.lastReading = r
	return used
}

// fillResult writes the measured resource use into res.
func (m *processMeter) fillResult(res *Result) {
	var disk uint64
	known := len(m.processes) > 0
	for _, name := range slices.Sorted(maps.Keys(m.processes)) {
		u := m.processes[name].usage
		if res.Operations > 0 {
			u.PerMillion = u.CPUSeconds / float64(res.Operations) * 1e6
		}
		if u.DiskWritten != nil {
			disk += *u.DiskWritten
		} else {
			known = false
		}
		res.Processes = append(res.Processes, u)
	}
	res.ProcessSeconds = m.seconds
	if known && res.UserBytes > 0 {
		res.DiskPerUserByte = float64(disk) / float64(res.UserBytes)
	}
}

// UseDuring returns what the processes use while work runs, in the order of their names.
func UseDuring(ctx context.Context, find func() map[string]ProcessRef, work func() error) ([]ProcessUse, error) {
	m := newProcessMeter(find, time.Now())
	stop := m.startSampling(ctx)
	err := work()
	stop()
	var r Result
	m.fillResult(&r)
	return r.Processes, err
}
