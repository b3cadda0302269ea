package experiment

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"time"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/internal/spawn"
)

// Turn is a system under measurement.
type Turn interface {
	// Begin starts and loads the system.
	Begin(ctx context.Context, s Setup) (*Opened, error)
	Do(ctx context.Context, s Step) (*bench.Result, error)
	// Close stops the system.
	Close() error
}

// closeTimeout bounds the end of a turn. The clean stops of the servers take most of that time.
const closeTimeout = time.Minute

// turnProcess is a Turn that runs Serve in its own process.
type turnProcess struct {
	cmd        *exec.Cmd
	stdin      io.WriteCloser
	decoder    *json.Decoder
	encoder    *json.Encoder
	stderrTail *tailBuffer
	done       chan struct{}
	waitErr    error // valid once done is closed
	closeOnce  sync.Once
}

// StartTurn starts binary, which must call Serve with its standard input and output.
func StartTurn(binary string, args ...string) (Turn, error) {
	cmd := exec.Command(binary, args...)
	in, input, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	output, out, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, in.Close(), input.Close())
	}
	p := &turnProcess{
		cmd: cmd, stdin: input, decoder: json.NewDecoder(output), encoder: json.NewEncoder(input), stderrTail: &tailBuffer{}, done: make(chan struct{}),
	}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = in, out, p.stderrTail
	err = errors.Join(spawn.Start(cmd), in.Close(), out.Close())
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start %s: %w", binary, err), input.Close(), output.Close())
	}
	go func() {
		p.waitErr = cmd.Wait()
		close(p.done)
	}()
	return p, nil
}

// roundTrip sends a request and waits for its reply. When ctx ends, roundTrip ends the turn, which also ends this call.
func (p *turnProcess) roundTrip(ctx context.Context, request any) (turnReply, error) {
	stop := context.AfterFunc(ctx, p.closeStdin)
	defer stop()
	var r turnReply
	if err := p.encoder.Encode(request); err != nil {
		return r, p.wrapPipeError(ctx, err)
	}
	if err := p.decoder.Decode(&r); err != nil {
		return r, p.wrapPipeError(ctx, err)
	}
	if r.Error != "" {
		return r, errors.New(r.Error)
	}
	return r, nil
}

// closeStdin closes the standard input of the turn. The turn then stops its work, so an error of Close does not matter.
func (p *turnProcess) closeStdin() { p.closeOnce.Do(func() { _ = p.stdin.Close() }) }

func (p *turnProcess) wrapPipeError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return fmt.Errorf("%s ended: %w%s", p.cmd.Path, err, p.stderrTail)
}

// Begin implements Turn.
func (p *turnProcess) Begin(ctx context.Context, s Setup) (*Opened, error) {
	r, err := p.roundTrip(ctx, s)
	if err == nil && r.Opened == nil {
		err = errors.New("the turn did not say what it opened")
	}
	return r.Opened, err
}

// Do implements Turn.
func (p *turnProcess) Do(ctx context.Context, s Step) (*bench.Result, error) {
	r, err := p.roundTrip(ctx, s)
	if err == nil && r.Result == nil {
		err = errors.New("the turn gave no result")
	}
	return r.Result, err
}

// Close implements Turn.
func (p *turnProcess) Close() error {
	p.closeStdin()
	timer := time.NewTimer(closeTimeout)
	defer timer.Stop()
	select {
	case <-p.done:
	case <-timer.C:
		return errors.Join(fmt.Errorf("%s did not end within %s", p.cmd.Path, closeTimeout), p.cmd.Process.Kill())
	}
	if p.waitErr != nil {
		return fmt.Errorf("%s: %w%s", p.cmd.Path, p.waitErr, p.stderrTail)
	}
	return nil
}

// tailBuffer keeps the last tailBytes bytes that were written to it.
type tailBuffer struct {
	mu   sync.Mutex
	text []byte
}

const tailBytes = 4 << 10

func (t *tailBuffer) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.text = append(t.text, b...)
	t.text = t.text[max(0, len(t.text)-tailBytes):]
	return len(b), nil
}

func (t *tailBuffer) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if text := bytes.TrimSpace(t.text); len(text) > 0 {
		return ": " + string(text)
	}
	return ""
}
