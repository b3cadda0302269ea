package logging

import (
	"bytes"
	"sync"

	"github.com/kringdb/kring/internal/traffic"
)

// recentBytes is how much of its log a process keeps in memory.
const recentBytes = 256 << 10

// recentLines receives the lines of the logger that ForMember returns.
var recentLines tailBuffer

// Recent returns the newest log lines of this process, including those that its Writer has dropped.
func Recent() []byte { return recentLines.bytes() }

// tailBuffer keeps the newest lines, at most recentBytes.
type tailBuffer struct {
	mu    sync.Mutex
	lines [][]byte
	size  int
}

func (t *tailBuffer) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte(traffic.AuditMessage)) { // such lines name keys, and would replace all others
		return len(line), nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lines, t.size = append(t.lines, bytes.Clone(line)), t.size+len(line)
	for t.size > recentBytes {
		t.size -= len(t.lines[0])
		t.lines[0], t.lines = nil, t.lines[1:]
	}
	return len(line), nil
}

func (t *tailBuffer) bytes() []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	return bytes.Join(t.lines, nil)
}
