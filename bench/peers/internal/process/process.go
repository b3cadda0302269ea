// Package process runs the servers of a peer.
package process

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/internal/freeport"
	"github.com/kringdb/kring/internal/spawn"
)

// Group is a set of servers that run and stop together.
type Group struct {
	Dir     string // directory for the servers' output
	servers []*server
}

type server struct {
	name    string
	logPath string
	cmd     *exec.Cmd
	done    chan struct{}
	waitErr error // valid once done is closed
}

// Start starts a server. If the system supports it, the server ends when this process ends.
func (g *Group) Start(name, binary string, env []string, args ...string) error {
	path := filepath.Join(g.Dir, name+".log")
	log, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	cmd := exec.Command(binary, args...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = g.Dir, append(os.Environ(), env...), log, log
	if err := errors.Join(spawn.Start(cmd), log.Close()); err != nil {
		return fmt.Errorf("start %s: %w", name, err)
	}
	s := &server{name: name, logPath: path, cmd: cmd, done: make(chan struct{})}
	go func() {
		s.waitErr = cmd.Wait()
		close(s.done)
	}()
	g.servers = append(g.servers, s)
	return nil
}

// Processes returns the servers, so that their CPU and memory can be measured.
func (g *Group) Processes() map[string]bench.ProcessRef {
	refs := make(map[string]bench.ProcessRef, len(g.servers))
	for _, s := range g.servers {
		refs[s.name] = bench.ProcessRef{Pid: s.cmd.Process.Pid}
	}
	return refs
}

// checkRunning returns an error if a server has ended.
func (g *Group) checkRunning() error {
	for _, s := range g.servers {
		select {
		case <-s.done:
			return fmt.Errorf("%s ended: %v%s", s.name, s.cmd.ProcessState, logTail(s.logPath))
		default:
		}
	}
	return nil
}

const tailBytes = 2 << 10

// logTail returns the end of a server's output, for error messages.
func logTail(path string) string {
	text, err := os.ReadFile(path)
	if err != nil || len(text) == 0 {
		return ""
	}
	return "; its last output (" + path + "):\n" + string(text[max(0, len(text)-tailBytes):])
}

const (
	readyTimeout      = 2 * time.Minute
	readyPollInterval = 50 * time.Millisecond
	readyCallTimeout  = 5 * time.Second // bounds one call of ready
	stopGrace         = 20 * time.Second
)

// AwaitReady calls ready until it returns no error. It fails if a server ends, ctx ends, or two minutes have passed.
func (g *Group) AwaitReady(ctx context.Context, what string, ready func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	ticker := time.NewTicker(readyPollInterval)
	defer ticker.Stop()
	for {
		one, end := context.WithTimeout(ctx, readyCallTimeout)
		err := ready(one)
		end()
		if err == nil {
			return nil
		}
		if failed := g.checkRunning(); failed != nil {
			return failed
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return fmt.Errorf("%s: %w (last seen: %w)", what, ctx.Err(), err)
		}
	}
}

// Close sends SIGTERM to all servers, and kills those that have not ended within stopGrace.
func (g *Group) Close() error {
	failures := []error{g.checkRunning()}
	for _, s := range g.servers {
		if err := s.cmd.Process.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
			failures = append(failures, fmt.Errorf("stop %s: %w", s.name, err))
		}
	}
	timer := time.NewTimer(stopGrace)
	defer timer.Stop()
	expired := false
	for _, s := range g.servers {
		if !expired {
			select {
			case <-s.done:
				continue
			case <-timer.C:
				expired = true
			}
		}
		select {
		case <-s.done:
		default:
			failures = append(failures, fmt.Errorf("%s did not stop within %s%s", s.name, stopGrace, logTail(s.logPath)), s.cmd.Process.Kill())
			<-s.done
		}
	}
	return errors.Join(failures...)
}

// FreeAddresses returns n free addresses on the loopback interface.
func FreeAddresses(n int) ([]string, error) {
	ports, err := freeport.Find(n)
	if err != nil {
		return nil, err
	}
	addresses := make([]string, n)
	for i, p := range ports {
		addresses[i] = net.JoinHostPort("127.0.0.1", strconv.Itoa(p))
	}
	return addresses, nil
}
