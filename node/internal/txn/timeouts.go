package txn

import (
	"slices"
	"time"
)

// Each step of a transaction waits for a commit. With fixed time limits, slow disks would end each reservation before its write
// arrives, and healthy locks would look stuck. So the limits grow with the duration of this node's commits.

const (
	slackCommits = 3               // a lock or a reservation spans so many commits
	maxSlack     = 3 * time.Second // a slower disk counts as failed
)

// commitTimes has the durations of the last commits. Their median ignores a single pause, such as a failover.
type commitTimes struct {
	recent [5]time.Duration
	next   int
}

// NoteCommit reports how long an entry of this node took from the log to the applied state.
func (m *Machine) NoteCommit(took time.Duration) {
	c := &m.commitTimes
	c.recent[c.next], c.next = took, (c.next+1)%len(c.recent)
}

// timeoutSlack returns the time that is added to limits.
func (m *Machine) timeoutSlack() time.Duration {
	sorted := m.commitTimes.recent
	slices.Sort(sorted[:])
	return min(slackCommits*sorted[len(sorted)/2], maxSlack)
}

// deadlineAfter returns when a limit of duration d ends, if it begins now.
func (t *Table) deadlineAfter(d time.Duration) Time {
	return t.host.Now().add(d + t.machine.timeoutSlack())
}
