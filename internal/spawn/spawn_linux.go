// Package spawn starts processes that do not outlive this one.
package spawn

import (
	"os/exec"
	"runtime"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// timerSlack is how late the timers of a child process may fire. A child inherits it from the thread that creates it.
// The system default of 50 µs suits programs such as audio players. The monitor thread of an active Go process sleeps
// for 20 µs at a time. Where a dozen processes shared two processors, that took a fifth of all processor time.
const timerSlack = time.Millisecond

// spawner starts all children on one thread that never ends. The kernel signals a child when the thread that created it
// ends.
var spawner = sync.OnceValue(func() chan<- request {
	requests := make(chan request)
	go func() {
		runtime.LockOSThread()
		// If the system refuses these settings, children start with the defaults.
		_, _ = setBatchPolicy(0)
		_ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(timerSlack), 0, 0, 0)
		for r := range requests {
			r.answer <- r.cmd.Start()
		}
	}()
	return requests
})

type request struct {
	cmd    *exec.Cmd
	answer chan error
}

// Start starts cmd in its own process group. Ctrl-C in a terminal then reaches only the parent, which stops its
// children in order. The kernel kills the child if this process dies. The child's timers may fire a millisecond late,
// and the scheduler treats it as batch work (see UseBatchScheduling).
func Start(cmd *exec.Cmd) error {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	answer := make(chan error, 1)
	spawner() <- request{cmd, answer}
	return <-answer
}
