// Package stall measures how much a process is kept from running: by a CPU limit, a busy machine, or pauses of its host.
package stall

import (
	"context"
	"math/rand/v2"
	"runtime"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kringdb/kring/internal/system"
)

const (
	// A Meter sleeps for a random time between minSleep and twice that. A fixed time could always miss the pauses of a
	// CPU limit, which have a period of their own.
	minSleep = 100 * time.Millisecond
	// maxSamples is the number of samples that a Meter remembers. They cover at least 12 s.
	maxSamples = 128
)

// Meter measures how late a timer fires. The zero Meter is ready for Run. It is safe for concurrent use.
type Meter struct {
	mu            sync.Mutex
	samples       [maxSamples]sample
	next          int       // index of the oldest sample
	timerDeadline time.Time // zero: no timer runs
}

type sample struct {
	at  time.Time
	lag time.Duration
}

// Run measures until ctx ends.
func (m *Meter) Run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		sleep := minSleep + rand.N(minSleep)
		m.RecordWakeup(time.Now(), sleep)
		timer.Reset(sleep)
	}
}

// RecordWakeup records that the timer has fired at now, and is due again after sleep. Only Run and tests call it.
func (m *Meter) RecordWakeup(now time.Time, sleep time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.timerDeadline.IsZero() {
		m.samples[m.next] = sample{now, max(now.Sub(m.timerDeadline), 0)}
		m.next = (m.next + 1) % maxSamples
	}
	m.timerDeadline = now.Add(sleep)
}

// forEachLag passes the lateness of each sample in the window before now. A timer that is overdue counts already, because the caller
// may be the first goroutine that runs after a pause.
func (m *Meter) forEachLag(window time.Duration, now time.Time, do func(late time.Duration)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range &m.samples {
		if !s.at.IsZero() && now.Sub(s.at) <= window {
			do(s.lag)
		}
	}
	if !m.timerDeadline.IsZero() && now.After(m.timerDeadline) {
		do(now.Sub(m.timerDeadline))
	}
}

// MeanLag returns the mean lateness in the window before now. Each sample counts by the time that it covers.
func (m *Meter) MeanLag(window time.Duration, now time.Time) time.Duration {
	var sum, weight float64
	m.forEachLag(window, now, func(late time.Duration) {
		sum += float64(late) * (minSleep + late).Seconds()
		weight += (minSleep + late).Seconds()
	})
	if weight == 0 {
		return 0
	}
	return time.Duration(sum / weight)
}

// TotalStalls returns the sum of the stalls in the window before now that lasted for minLag or longer, and their
// number.
func (m *Meter) TotalStalls(minLag, window time.Duration, now time.Time) (total time.Duration, count int) {
	m.forEachLag(window, now, func(late time.Duration) {
		if late >= minLag {
			total, count = total+late, count+1
		}
	})
	return total, count
}

// ProcessID tells the coordinators which members report the CPU time of the same process, as in kring dev.
var ProcessID = rand.Uint64() | 1

// CPU returns the CPU time that this process has used, and the number of cores that it may use. The time is 0 if the system does
// not report it.
func CPU() (used time.Duration, cores int) {
	if system.Simulated() != nil { // computation takes no virtual time
		return 0, 1
	}
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err == nil {
		used = time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	return used, runtime.GOMAXPROCS(0)
}

// ThreadCPU returns the CPU time that the caller's thread has used, or 0 like CPU. The caller must be locked to it.
func ThreadCPU() time.Duration {
	var used unix.Timespec
	if system.Simulated() != nil || unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &used) != nil {
		return 0
	}
	return time.Duration(used.Nano())
}
