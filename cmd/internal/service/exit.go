package service

import (
	"fmt"
	"os"
	"time"
)

// Exit closes the network connections and listeners of the process and ends it. A thread that waits for a frozen disk
// keeps the process and all its open files until the disk answers. If the connections stayed open, others would wait
// for answers on them for that long.
func Exit(code int) {
	closeSockets()
	os.Exit(code)
}

// ExitAfter ends the process after limit, even if some part hangs. Stopping the timer cancels that.
func ExitAfter(limit time.Duration) *time.Timer {
	return time.AfterFunc(limit, func() { exitOverdue(limit) })
}

func exitOverdue(limit time.Duration) {
	exitWithMessage(fmt.Sprintf("some part has not stopped within %s, ending at once", limit), 1)
}

// exitMessageTimeout limits the time for the last message, because standard error may lead to a disk that hangs, too.
const exitMessageTimeout = 100 * time.Millisecond

// exitWithMessage prints a message for the operator and calls Exit.
func exitWithMessage(message string, code int) {
	printed := make(chan struct{})
	go func() {
		fmt.Fprintln(os.Stderr, "kring: "+message)
		close(printed)
	}()
	timer := time.NewTimer(exitMessageTimeout)
	defer timer.Stop()
	select {
	case <-printed:
	case <-timer.C:
	}
	Exit(code)
}
