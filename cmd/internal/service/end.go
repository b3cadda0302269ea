package service

import (
	"fmt"
	"os"
	"time"
)

// End closes the network connections and listeners of the process and ends it. A thread that waits for a frozen disk
// keeps the process and all its open files until the disk answers. If the connections stayed open, others would wait
// for answers on them for that long.
func End(code int) {
	closeSockets()
	os.Exit(code)
}

// EndAfter ends the process after limit, even if some part hangs. Stopping the timer cancels that.
func EndAfter(limit time.Duration) *time.Timer {
	return time.AfterFunc(limit, func() { endOverdue(limit) })
}

func endOverdue(limit time.Duration) {
	endSaying(fmt.Sprintf("some part has not stopped within %s, ending at once", limit), 1)
}

// tellWithin limits the time for the last message, because standard error may lead to a disk that hangs, too.
const tellWithin = 100 * time.Millisecond

// endSaying prints a message for the operator and calls End.
func endSaying(message string, code int) {
	told := make(chan struct{})
	go func() {
		fmt.Fprintln(os.Stderr, "kring: "+message)
		close(told)
	}()
	timer := time.NewTimer(tellWithin)
	defer timer.Stop()
	select {
	case <-told:
	case <-timer.C:
	}
	End(code)
}
