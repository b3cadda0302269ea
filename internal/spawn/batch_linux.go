package spawn

import (
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// UseBatchScheduling makes this process and its later children batch work for the scheduler (sched(7)). A batch thread that wakes up
// does not interrupt the running thread. This changes nothing while processors are free. Where clients and servers
// share a few processors, a client that wakes up for each answer would delay the server's next answer. Batch
// scheduling raised the read throughput there by 40%.
func UseBatchScheduling() error {
	for changed := true; changed; { // a thread that was not batch work yet may have created others
		changed = false
		threads, err := os.ReadDir("/proc/self/task")
		if err != nil {
			return fmt.Errorf("list this process's threads: %w", err)
		}
		for _, t := range threads {
			id, err := strconv.Atoi(t.Name())
			if err != nil {
				return fmt.Errorf("thread %q: %w", t.Name(), err)
			}
			did, err := setBatchPolicy(id)
			if err != nil {
				return err
			}
			changed = changed || did
		}
	}
	return nil
}

// setBatchPolicy makes a thread batch work and reports whether that changed its policy. 0 is the calling thread. A thread
// that has ended is no error.
func setBatchPolicy(id int) (bool, error) {
	attributes, err := unix.SchedGetAttr(id, 0)
	if err == nil && attributes.Policy != unix.SCHED_NORMAL {
		return false, nil // already batch work, or a policy chosen on purpose
	}
	if err == nil {
		attributes.Policy = unix.SCHED_BATCH
		err = unix.SchedSetAttr(id, attributes, 0)
	}
	if err == unix.ESRCH {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("make thread %d batch work: %w", id, err)
	}
	return true, nil
}
