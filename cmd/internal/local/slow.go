package local

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A slow node in a process of its own runs only a part of the time, as under a CPU limit. A node that shares this process cannot
// be stopped alone, so it gets a slow disk.
const (
	throttlePauseDuration = 80 * time.Millisecond
	throttlePeriod        = 100 * time.Millisecond
	slowSyncDelay         = 100 * time.Millisecond
)

// slowable is a Handle whose member can be made slow.
type slowable interface {
	setSlow(on bool) error
	isSlow() bool
}

// Slow makes a running node slow, or ends that. A restart ends it too.
func (c *Cluster) Slow(id string, on bool) error {
	h, err := c.runningHandle(id)
	if err != nil {
		return err
	}
	s, ok := h.(slowable)
	if m, _ := c.Topology().Member(id); !ok || m.Role != Node {
		return fmt.Errorf("%s is no node: only nodes can be made slow", id)
	}
	return s.setSlow(on)
}

// IsSlow reports whether Slow has made a running node slow.
func (c *Cluster) IsSlow(id string) bool {
	h := c.Handle(id)
	s, ok := h.(slowable)
	return ok && isRunning(h) && s.isSlow()
}

// stutter stops and continues a process in turn.
type stutter struct {
	mu   sync.Mutex
	stop chan struct{} // nil: the process does not stutter
	done chan error
}

// Stutter stops the process for the first part of each period, until EndStutter or the end of the process.
func (p *Process) Stutter(stopped, period time.Duration) {
	s := &p.stutter
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stop != nil {
		return
	}
	end, done := make(chan struct{}), make(chan error, 1)
	s.stop, s.done = end, done
	pass := func(d time.Duration) bool {
		select {
		case <-time.After(d):
			return true
		case <-end:
		case <-p.done:
		}
		return false
	}
	go func() {
		for {
			err := p.Signal(syscall.SIGSTOP)
			continues := pass(stopped)
			if err = errors.Join(err, p.Signal(syscall.SIGCONT)); err != nil || !continues || !pass(period-stopped) {
				done <- err
				return
			}
		}
	}()
}

// EndStutter lets the process run normally again.
func (p *Process) EndStutter() error {
	s := &p.stutter
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stop == nil {
		return nil
	}
	close(s.stop)
	s.stop = nil
	return <-s.done
}

func (p *Process) setSlow(on bool) error {
	if !on {
		return p.EndStutter()
	}
	p.Stutter(throttlePauseDuration, throttlePeriod)
	return nil
}

func (p *Process) isSlow() bool {
	p.stutter.mu.Lock()
	defer p.stutter.mu.Unlock()
	return p.stutter.stop != nil
}

func (h *inProcessHandle) setSlow(on bool) error {
	h.disk.slow.Store(on)
	return nil
}

func (h *inProcessHandle) isSlow() bool { return h.disk.slow.Load() }

// slowDisk delays the syncs of a node's log on request. Only the log opens files for reading and writing.
type slowDisk struct {
	vfs.FS
	slow atomic.Bool
}

// Unwrap returns the wrapped file system to Pebble.
func (d *slowDisk) Unwrap() vfs.FS { return d.FS }

// OpenReadWrite implements vfs.FS.
func (d *slowDisk) OpenReadWrite(name string, category vfs.DiskWriteCategory, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.FS.OpenReadWrite(name, category, options...)
	if err != nil {
		return nil, err
	}
	return slowFile{f, d}, nil
}

type slowFile struct {
	vfs.File
	disk *slowDisk
}

// SyncData implements vfs.File.
func (f slowFile) SyncData() error {
	if f.disk.slow.Load() {
		time.Sleep(slowSyncDelay)
	}
	return f.File.SyncData()
}
