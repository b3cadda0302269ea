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
	At float64 `json:"at_seconds"` // since the measured part began
	// CPU is the number of cores in use since the previous reading. A process that does not run is absent.
	CPU    map[string]float64 `json:"cpu_cores"`
	Memory map[string]uint64  `json:"memory_bytes"`
}

// processReading is the resource use of a process since it started.
type processReading struct {
	life    string // differs after every restart
	cpu     float64
	memory  uint64
	highest uint64 // peak memory; 0 if not known
	written *uint64
}

// meter adds up the resource use of processes across restarts.
type meter struct {
	find func() map[string]ProcessRef
	read func(ctx context.Context, ref ProcessRef) (processReading, error)

	start time.Time
	// begun is true after the first reading. A process that appears later was started during the run.
	begun    bool
	uses     map[string]*metered
	seconds  []ProcessSecond
	lastLook time.Time
}

type metered struct {
	use  ProcessUse
	last processReading
	// highestBefore is the peak memory that this process had reached before the run. Only a higher peak belongs to the
	// run.
	highestBefore uint64
}

func newMeter(find func() map[string]ProcessRef, start time.Time) *meter {
	return &meter{find: find, read: readProcess, start: start, uses: make(map[string]*metered)}
}

// lookTimeout bounds one reading: the metrics of a process that hangs must not delay the next reading.
const lookTimeout = 900 * time.Millisecond

// run reads all processes now and every second, until stop is called. stop takes the last reading.
func (m *meter) run(ctx context.Context) (stop func()) {
	m.look(ctx, time.Now())
	end := everySecond(func() { m.look(ctx, time.Now()) })
	return func() {
		end()
		m.look(ctx, time.Now())
	}
}

// look reads all processes. A process that it cannot read counts as not running.
func (m *meter) look(ctx context.Context, now time.Time) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	refs := m.find()
	readings := make(map[string]processReading, len(refs))
	var mu sync.Mutex
	var reading sync.WaitGroup
	for name, ref := range refs {
		reading.Go(func() {
			r, err := m.read(ctx, ref)
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			readings[name] = r
		})
	}
	reading.Wait()
	m.take(now, readings)
}

// take adds one reading of all processes.
func (m *meter) take(now time.Time, readings map[string]processReading) {
	second := ProcessSecond{At: now.Sub(m.start).Seconds(), CPU: map[string]float64{}, Memory: map[string]uint64{}}
	for name, r := range readings {
		used := m.add(name, r)
		if length := now.Sub(m.lastLook).Seconds(); m.begun && length > 0 {
			second.CPU[name] = used / length
		}
		second.Memory[name] = r.memory
	}
	if m.begun {
		m.seconds = append(m.seconds, second)
	}
	m.begun, m.lastLook = true, now
}

// add adds one reading of a process. It returns the CPU seconds since the previous reading.
func (m *meter) add(name string, r processReading) float64 {
	u := m.uses[name]
	if u == nil {
		u = &metered{use: ProcessUse{Name: name}}
		m.uses[name] = u
		if !m.begun {
			u.last, u.highestBefore = r, r.highest
		}
	}
	// The process is new or was restarted, so all of its use belongs to the run.
	if r.life != u.last.life {
		u.use.Starts++
		u.last, u.highestBefore = processReading{}, 0
	}
	used := max(0, r.cpu-u.last.cpu)
	u.use.CPUSeconds += used
	if r.written != nil {
		before := uint64(0)
		if u.last.written != nil {
			before = *u.last.written
		}
		if u.use.DiskWritten == nil {
			u.use.DiskWritten = new(uint64)
		}
		*u.use.DiskWritten += *r.written - min(before, *r.written)
	}
	u.use.PeakMemory = max(u.use.PeakMemory, r.memory)
	if r.highest > u.highestBefore {
		u.use.PeakMemory = max(u.use.PeakMemory, r.highest)
	}
	u.last = r
	return used
}

// fill writes the measured resource use into res.
func (m *meter) fill(res *Result) {
	var disk uint64
	known := len(m.uses) > 0
	for _, name := range slices.Sorted(maps.Keys(m.uses)) {
		u := m.uses[name].use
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
	m := newMeter(find, time.Now())
	stop := m.run(ctx)
	err := work()
	stop()
	var r Result
	m.fill(&r)
	return r.Processes, err
}
