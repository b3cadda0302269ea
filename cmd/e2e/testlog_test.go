package e2e

import (
	"io"
	"sync"
	"testing"
)

// testLog is the log of members that run in the test's process. It drops the lines that arrive after the test has ended.
// memberlist's Shutdown does not wait for a running probe, and package testing panics if that probe logs too late.
type testLog struct {
	mu  sync.Mutex
	out io.Writer
}

func newTestLog(t testing.TB) *testLog {
	l := &testLog{out: t.Output()}
	t.Cleanup(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.out = io.Discard
	})
	return l
}

func (l *testLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.out.Write(line)
}
