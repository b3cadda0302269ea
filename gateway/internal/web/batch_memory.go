package web

import (
	"container/list"
	"context"
	"sync"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/admission"
)

// lineBytes is the memory of a line in progress besides its text: its goroutine, and later a small answer.
const lineBytes = core.SmallValue

// batchMemory counts the bytes of a batch as they arrive and leave. A batch waits for memory while it holds some. That
// cannot deadlock, because earlier lines never wait for the memory of later ones.
type batchMemory struct {
	lines, answers core.Holding
	overdraft      *admission.Budget // one place for all batches
	arriving       lineMemory        // only the reader of the body uses it

	mu   sync.Mutex
	gets list.List        // those that may still need memory for their values, as channels; that of the first is closed
	debt admission.Ticket // of overdraft
}

// lineMemory is what one line holds in batchMemory.lines.
type lineMemory struct {
	bytes     int
	overdrawn bool
}

// growLine counts the line that arrives, which now has this size. A long line waits while it holds its first parts, and
// such lines could fill the budget. So one line of the gateway at a time may exceed the budget instead.
func (m *batchMemory) growLine(ctx context.Context, size int) (err error) {
	line := &m.arriving
	more := size + lineBytes - line.bytes
	switch {
	case more <= 0:
		return nil
	case line.bytes == 0:
		err = m.lines.Await(ctx, more)
	case line.overdrawn:
		m.lines.Add(more)
	case !m.lines.Try(more):
		err = m.awaitOrOverdraw(ctx, more)
	}
	if err == nil {
		line.bytes += more
	}
	return err
}

func (m *batchMemory) awaitOrOverdraw(ctx context.Context, more int) error {
	ctx, cancel := context.WithCancel(ctx)
	var debt admission.Ticket
	var noDebt error
	var asking sync.WaitGroup
	asking.Go(func() {
		if debt, noDebt = m.overdraft.Enter(ctx, admission.Request{Caller: m.lines.Caller, Cost: 1}); noDebt == nil {
			cancel()
		}
	})
	err := m.lines.Await(ctx, more)
	cancel()
	asking.Wait()
	if err == nil || noDebt != nil {
		debt.Skip()
		return err
	}
	m.lines.Add(more)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.debt, m.arriving.overdrawn = debt, true
	return nil
}

// endLine returns what the line that has arrived holds. The caller must release it.
func (m *batchMemory) endLine() (line lineMemory) {
	line, m.arriving = m.arriving, lineMemory{}
	return line
}

func (m *batchMemory) release(line lineMemory) {
	m.lines.Add(-line.bytes)
	if line.overdrawn {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.debt.Leave()
	}
}

// beginGet puts a get behind those of the earlier lines. The caller must call endGet.
func (m *batchMemory) beginGet() *list.Element {
	m.mu.Lock()
	defer m.mu.Unlock()
	first := make(chan struct{})
	if m.gets.Len() == 0 {
		close(first)
	}
	return m.gets.PushBack(first)
}

// endGet lets the next get take memory. Further calls do nothing.
func (m *batchMemory) endGet(get *list.Element) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.gets.Front() == get && get.Next() != nil {
		close(get.Next().Value.(chan struct{}))
	}
	m.gets.Remove(get)
}

// holdValue waits until a value that has arrived has its memory, after those of all earlier lines. Meanwhile, the value
// counts as a part of its line. If memory for lines is short, holdValue calls drop instead.
func (m *batchMemory) holdValue(ctx context.Context, get *list.Element, size int, drop func()) error {
	defer m.endGet(get)
	if bodies := m.lines.Budget; bodies.Used() < bodies.Limit()/2 && m.lines.Try(size) {
		defer m.lines.Add(-size)
	} else {
		drop()
	}
	<-get.Value.(chan struct{})
	return m.answers.Await(ctx, size)
}

// close follows the end of all lines.
func (m *batchMemory) close() {
	m.lines.Close()
	m.answers.Close()
	m.debt.Leave()
}
