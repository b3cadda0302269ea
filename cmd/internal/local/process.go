package local

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/internal/spawn"
)

// Command describes the process to run.
type Command struct {
	Name   string // used in messages
	Binary string
	Args   []string
	Env    []string // added to this process's environment without its KRING_ variables
	Log    string   // the output is appended to this file
	Piped  bool     // the output passes through this process, which can stop reading it (BlockOutput)
}

// Process is one run of a Command.
type Process struct {
	command Command
	cmd     *exec.Cmd
	output  *outputPipe // nil unless piped
	done    chan struct{}
	waitErr error // the result of Wait; valid once done is closed
	stutter stutter

	mu            sync.Mutex
	stopRequested bool // this process has requested the end
}

// StartProcess runs the command. If the operating system supports it, the process ends when this one does.
func StartProcess(c Command) (*Process, error) {
	log, err := os.OpenFile(c.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	p := &Process{command: c, done: make(chan struct{})}
	if c.Piped {
		if p.output, log, err = newOutputPipe(log); err != nil {
			return nil, err
		}
	}
	p.cmd = exec.Command(c.Binary, c.Args...)
	p.cmd.Env = append(withoutKringEnv(os.Environ()), c.Env...)
	p.cmd.Stdout, p.cmd.Stderr = log, log
	err = spawn.Start(p.cmd)
	_ = log.Close() // the process has its own handle; nothing was written through this one
	if err != nil {
		err = fmt.Errorf("start %s: %w", c.Name, err)
		if p.output != nil {
			err = errors.Join(err, p.output.finish())
		}
		return nil, err
	}
	go func() {
		p.waitErr = p.cmd.Wait()
		if p.output != nil {
			p.waitErr = errors.Join(p.waitErr, p.output.finish())
		}
		close(p.done)
	}()
	return p, nil
}

var errNotPiped = errors.New("the output is not piped")

// BlockOutput turns the process's output into a full pipe that nothing reads. UnblockOutput resumes the reading. Both need
// Command.Piped.
func (p *Process) BlockOutput() error {
	if p.output == nil {
		return errNotPiped
	}
	return p.output.block()
}

// OutputBlocked reports whether nothing was read since BlockOutput.
func (p *Process) OutputBlocked() (bool, error) {
	if p.output == nil {
		return false, errNotPiped
	}
	return p.output.isBlocked()
}

// UnblockOutput ends BlockOutput.
func (p *Process) UnblockOutput() error {
	if p.output == nil {
		return errNotPiped
	}
	return p.output.unblock()
}

// withoutKringEnv removes Kring's settings from environment. A variable set for this process, such as KRING_HTTP or
// KRING_CONFIG, would otherwise apply to the member too.
func withoutKringEnv(environment []string) []string {
	return slices.DeleteFunc(environment, func(variable string) bool {
		return strings.HasPrefix(variable, config.EnvironmentPrefix)
	})
}

// Pid returns the process ID.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Done is closed when the process has ended.
func (p *Process) Done() <-chan struct{} { return p.done }

// Running reports whether the process has not ended yet. A paused one is running.
func (p *Process) Running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// Err returns how the process ended, with the last lines of its output. It returns nil while the process runs, or if
// the end was requested through this Process.
func (p *Process) Err() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.Running() || p.stopRequested {
		return nil
	}
	return p.exitError()
}

// Signal sends s. It returns no error if the process has ended.
func (p *Process) Signal(s os.Signal) error {
	if s == syscall.SIGKILL || s == syscall.SIGTERM || s == syscall.SIGINT {
		p.mu.Lock()
		p.stopRequested = true
		p.mu.Unlock()
	}
	if err := p.cmd.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("signal %s: %w", p.command.Name, err)
	}
	return nil
}

// Kill sends SIGKILL and returns when the process is gone.
func (p *Process) Kill() error {
	if err := p.Signal(syscall.SIGKILL); err != nil {
		return err
	}
	<-p.done
	return nil
}

// Stop sends SIGTERM. If the process has not ended within grace, Stop kills it and returns an error. An exit code that
// means failure is an error too.
func (p *Process) Stop(grace time.Duration) error {
	if !p.Running() {
		return nil
	}
	if err := errors.Join(p.EndStutter(), p.Signal(syscall.SIGTERM)); err != nil {
		return err
	}
	timer := time.NewTimer(grace)
	defer timer.Stop()
	select {
	case <-p.done:
	case <-timer.C:
		return errors.Join(fmt.Errorf("%s did not stop within %s", p.command.Name, grace), p.Kill())
	}
	if p.waitErr != nil && !p.killedBy(syscall.SIGTERM) {
		return fmt.Errorf("%s: %w%s", p.command.Name, p.waitErr, p.logTail())
	}
	return nil
}

// killedBy reports whether signal s killed the process because it did not handle signals yet.
func (p *Process) killedBy(s syscall.Signal) bool {
	status, ok := p.cmd.ProcessState.Sys().(syscall.WaitStatus)
	return ok && status.Signaled() && status.Signal() == s
}

// exitError returns an error that says how the process ended, with the last lines of its output.
func (p *Process) exitError() error {
	return fmt.Errorf("%s ended: %v%s", p.command.Name, p.cmd.ProcessState, p.logTail())
}

const tailBytes = 2 << 10

// logTail returns the end of the output, for messages.
func (p *Process) logTail() string {
	f, err := os.Open(p.command.Log)
	if err != nil {
		return ""
	}
	defer func() { _ = f.Close() }() // only read
	if info, err := f.Stat(); err == nil && info.Size() > tailBytes {
		if _, err := f.Seek(-tailBytes, io.SeekEnd); err != nil {
			return ""
		}
	}
	text, err := io.ReadAll(io.LimitReader(f, tailBytes))
	if err != nil || len(text) == 0 {
		return ""
	}
	return "; its last output (" + p.command.Log + "):\n" + string(text)
}

// WaitReady returns once url returns status 200. It returns an error if the process or ctx ends first.
func (p *Process) WaitReady(ctx context.Context, url string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-p.done:
			cancel()
		case <-ctx.Done():
		}
	}()
	err := AwaitReady(ctx, url)
	if err != nil && !p.Running() {
		return p.exitError()
	}
	if err != nil {
		return fmt.Errorf("%s is not ready: %w%s", p.command.Name, err, p.logTail())
	}
	return nil
}
