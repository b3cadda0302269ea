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

// outputPipe copies what a process writes from a pipe to its log, and can stop reading the pipe.
type outputPipe struct {
	pipe        *os.File // the end for reading
	log         *os.File
	copyPaused  chan struct{} // gets a value when the copying has stopped
	copyResumed chan struct{} // gets a value to continue it
	copyDone    chan struct{} // closed at the end of the pipe

	mu       sync.Mutex
	fillerFD int // descriptor of the pipe's other end while nothing reads the pipe, otherwise 0
}

// fillerByte is the byte that fills the pipe. Logs never contain it, so copy can drop it.
const fillerByte = 0

// newOutputPipe returns the output and the file to which the process writes. The caller closes the file.
func newOutputPipe(log *os.File) (*outputPipe, *os.File, error) {
	pipe, forProcess, err := os.Pipe()
	if err != nil {
		return nil, nil, fmt.Errorf("pipe for the output: %w", err)
	}
	o := &outputPipe{pipe: pipe, log: log, copyPaused: make(chan struct{}), copyResumed: make(chan struct{}), copyDone: make(chan struct{})}
	go o.copyToLog()
	return o, forProcess, nil
}

func (o *outputPipe) copyToLog() {
	defer close(o.copyDone)
	buffer := make([]byte, 32<<10)
	for {
		n, err := o.pipe.Read(buffer)
		// A failed write needs no report: the missing part of the log is easy to notice.
		_, _ = o.log.Write(bytes.ReplaceAll(buffer[:n], []byte{fillerByte}, nil))
		if errors.Is(err, os.ErrDeadlineExceeded) {
			o.copyPaused <- struct{}{}
			<-o.copyResumed
		} else if err != nil {
			return
		}
	}
}

// block stops the reading and fills the pipe, so that the process cannot write another byte.
func (o *outputPipe) block() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.fillerFD != 0 {
		return nil
	}
	if err := o.pipe.SetReadDeadline(time.Unix(1, 0)); err != nil {
		return fmt.Errorf("stop reading the output: %w", err)
	}
	select {
	case <-o.copyPaused:
	case <-o.copyDone:
		return errors.New("the process has ended")
	}
	connection, err := o.pipe.SyscallConn()
	if err != nil {
		return err
	}
	// Open the pipe again, so that only this descriptor does not block.
	var opened error
	err = connection.Control(func(descriptor uintptr) {
		o.fillerFD, opened = unix.Open("/proc/self/fd/"+strconv.Itoa(int(descriptor)), unix.O_WRONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	})
	if err = errors.Join(err, opened); err != nil {
		o.fillerFD = 0
		return errors.Join(fmt.Errorf("fill the output's pipe: %w", err), o.resume())
	}
	_, err = o.fill()
	return err
}

// fill fills the pipe and returns how many bytes it had room for.
func (o *outputPipe) fill() (filled int, err error) {
	for size := 4 << 10; size > 0; {
		n, err := unix.Write(o.fillerFD, bytes.Repeat([]byte{fillerByte}, size))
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

// isBlocked reports whether nothing was read since block.
func (o *outputPipe) isBlocked() (bool, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.fillerFD == 0 {
		return false, nil
	}
	room, err := o.fill()
	return room == 0, err
}

// unblock resumes the reading. It returns no error if the output is not blocked.
func (o *outputPipe) unblock() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.fillerFD == 0 {
		return nil
	}
	err := unix.Close(o.fillerFD)
	o.fillerFD = 0
	return errors.Join(err, o.resume())
}

func (o *outputPipe) resume() error {
	err := o.pipe.SetReadDeadline(time.Time{})
	o.copyResumed <- struct{}{}
	return err
}

// finish returns when everything that the process wrote is in the log. The process must have ended.
func (o *outputPipe) finish() error {
	err := o.unblock()
	<-o.copyDone
	return errors.Join(err, o.pipe.Close(), o.log.Close())
}
