package local

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// output copies what a process writes from a pipe to its log, and can stop reading the pipe.
type output struct {
	pipe    *os.File // the end for reading
	log     *os.File
	stopped chan struct{} // gets a value when the copying has stopped
	resumed chan struct{} // gets a value to continue it
	ended   chan struct{} // closed at the end of the pipe

	mu     sync.Mutex
	filler int // descriptor of the pipe's other end while nothing reads the pipe, otherwise 0
}

// filling is the byte that fills the pipe. Logs never contain it, so copy can drop it.
const filling = 0

// newOutput returns the output and the file to which the process writes. The caller closes the file.
func newOutput(log *os.File) (*output, *os.File, error) {
	pipe, forProcess, err := os.Pipe()
	if err != nil {
		return nil, nil, fmt.Errorf("pipe for the output: %w", err)
	}
	o := &output{pipe: pipe, log: log, stopped: make(chan struct{}), resumed: make(chan struct{}), ended: make(chan struct{})}
	go o.copy()
	return o, forProcess, nil
}

func (o *output) copy() {
	defer close(o.ended)
	buffer := make([]byte, 32<<10)
	for {
		n, err := o.pipe.Read(buffer)
		// A failed write needs no report: the missing part of the log is easy to notice.
		_, _ = o.log.Write(bytes.ReplaceAll(buffer[:n], []byte{filling}, nil))
		if errors.Is(err, os.ErrDeadlineExceeded) {
			o.stopped <- struct{}{}
			<-o.resumed
		} else if err != nil {
			return
		}
	}
}

// stick stops the reading and fills the pipe, so that the process cannot write another byte.
func (o *output) stick() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.filler != 0 {
		return nil
	}
	if err := o.pipe.SetReadDeadline(time.Unix(1, 0)); err != nil {
		return fmt.Errorf("stop reading the output: %w", err)
	}
	select {
	case <-o.stopped:
	case <-o.ended:
		return errors.New("the process has ended")
	}
	connection, err := o.pipe.SyscallConn()
	if err != nil {
		return err
	}
	// Open the pipe again, so that only this descriptor does not block.
	var opened error
	err = connection.Control(func(descriptor uintptr) {
		o.filler, opened = unix.Open("/proc/self/fd/"+strconv.Itoa(int(descriptor)), unix.O_WRONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	})
	if err = errors.Join(err, opened); err != nil {
		o.filler = 0
		return errors.Join(fmt.Errorf("fill the output's pipe: %w", err), o.resume())
	}
	_, err = o.fill()
	return err
}

// fill fills the pipe and returns how many bytes it had room for.
func (o *output) fill() (filled int, err error) {
	for size := 4 << 10; size > 0; {
		n, err := unix.Write(o.filler, bytes.Repeat([]byte{filling}, size))
		switch {
		case errors.Is(err, unix.EAGAIN):
			size /= 2
		case err != nil && !errors.Is(err, unix.EINTR):
			return filled, fmt.Errorf("fill the output's pipe: %w", err)
		}
		filled += max(n, 0)
	}
	return filled, nil
}

// stuck reports whether nothing was read since stick.
func (o *output) stuck() (bool, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.filler == 0 {
		return false, nil
	}
	room, err := o.fill()
	return room == 0, err
}

// free resumes the reading. It returns no error if the output is not stuck.
func (o *output) free() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.filler == 0 {
		return nil
	}
	err := unix.Close(o.filler)
	o.filler = 0
	return errors.Join(err, o.resume())
}

func (o *output) resume() error {
	err := o.pipe.SetReadDeadline(time.Time{})
	o.resumed <- struct{}{}
	return err
}

// finish returns when everything that the process wrote is in the log. The process must have ended.
func (o *output) finish() error {
	err := o.free()
	<-o.ended
	return errors.Join(err, o.pipe.Close(), o.log.Close())
}
