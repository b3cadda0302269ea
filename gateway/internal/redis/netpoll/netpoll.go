// Package netpoll lets a long computation make way for the network.
//
// Go polls the sockets when a processor has nothing to run, and otherwise every 10 ms. A goroutine that calls
// runtime.Gosched is runnable at once, so it prevents the poll. A short sleep takes a whole millisecond on Linux.
package netpoll

import (
	"cmp"
	"os"
	"runtime"
	"sync"
)

type pipe struct{ reader, writer *os.File }

// The garbage collector closes the pipes that the pool drops.
var pipes sync.Pool

// Yield returns after Go has polled the sockets. It waits for a pipe that only this poll can report as readable.
func Yield() {
	p, _ := pipes.Get().(*pipe)
	var err error
	if p == nil {
		p = new(pipe)
		p.reader, p.writer, err = os.Pipe()
	}
	if err == nil && p.awaitPoll() == nil { // without a pipe, the poll is only late
		pipes.Put(p)
	}
	runtime.Gosched() // the goroutines that the poll has woken run first
}

func (p *pipe) awaitPoll() error {
	raw, err := p.reader.SyscallConn()
	if err != nil {
		return err
	}
	signal, written := []byte{0}, 0
	var unwritten error
	err = raw.Read(func(uintptr) (done bool) {
		if written > 0 {
			return true
		}
		written, unwritten = p.writer.Write(signal)
		return unwritten != nil
	})
	if err = cmp.Or(err, unwritten); err == nil {
		_, err = p.reader.Read(signal)
	}
	return err
}
