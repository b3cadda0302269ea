package resp

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
)

const (
	bufferBytes  = 16 << 10
	maxLineBytes = 64 << 10  // bounds an inline command
	maxBulkBytes = 512 << 20 // Redis treats a longer argument as a protocol error
	// ArgumentOverheadBytes is the memory of an argument without its text.
	ArgumentOverheadBytes = 32
)

// ProtocolError says that the input is not RESP. The connection cannot continue.
type ProtocolError string

func (e ProtocolError) Error() string { return "Protocol error: " + string(e) }

// Command is what a client has sent.
type Command struct {
	Args     []string
	AdmitErr error // the error from Reader.Admit; Args is then incomplete
}

// Reader parses commands: arrays of bulk strings, and inline commands.
//
// If the source fails with a timeout, the caller may call Read again. It then continues where it stopped.
type Reader struct {
	// Admit is called before the Reader allocates an argument of size bytes. count is the number of arguments that the
	// command has. If Admit returns a ProtocolError, Read returns it. After another error, Read skips the rest of the
	// command and returns the error in Command.AdmitErr.
	Admit func(count, size int) error

	in             *bufio.Reader
	command        Command // the command in progress
	argCount       int     // arguments of the command in progress; 0: it has not begun
	remainingArgs  int     // arguments that are not read completely
	partialLine    []byte  // the beginning of an incomplete line
	partialArg     []byte  // the beginning of an incomplete argument
	remainingBytes int     // bytes of that argument that are not read, with its line break; 0: its header comes next
}

// NewReader returns a Reader that admits everything.
func NewReader(source io.Reader) *Reader {
	return &Reader{in: bufio.NewReaderSize(source, bufferBytes), Admit: func(int, int) error { return nil }}
}

// HasInput reports whether a part of the next command has arrived.
func (r *Reader) HasInput() bool {
	return r.argCount > 0 || len(r.partialLine) > 0 || r.in.Buffered() > 0
}

// Wait blocks until HasInput is true.
func (r *Reader) Wait() error {
	if r.HasInput() {
		return nil
	}
	_, err := r.in.Peek(1)
	return err
}

// Read returns the next command. For an empty line or array, the command has no arguments.
func (r *Reader) Read() (Command, error) {
	if r.argCount == 0 {
		line, err := r.readLine()
		if err != nil {
			return Command{}, err
		}
		if len(line) == 0 || line[0] != '*' {
			return r.parseInline(line)
		}
		n, ok := ParseInt(Text(line[1:]))
		if !ok || n > math.MaxInt32 {
			return Command{}, ProtocolError("invalid multibulk length")
		}
		if n <= 0 {
			return Command{}, nil
		}
		r.argCount, r.remainingArgs, r.command = int(n), int(n), Command{Args: make([]string, 0, min(n, 64))}
	}
	for ; r.remainingArgs > 0; r.remainingArgs-- {
		if err := r.readArgument(); err != nil {
			return Command{}, err
		}
	}
	command := r.command
	r.argCount, r.command = 0, Command{}
	return command, nil
}

func (r *Reader) readArgument() error {
	if r.remainingBytes == 0 {
		if err := r.beginArgument(); err != nil {
			return err
		}
	}
	for len(r.partialArg) < cap(r.partialArg) {
		n, err := r.in.Read(r.partialArg[len(r.partialArg):cap(r.partialArg)])
		r.partialArg, r.remainingBytes = r.partialArg[:len(r.partialArg)+n], r.remainingBytes-n
		if err != nil {
			return err
		}
	}
	n, err := r.in.Discard(r.remainingBytes)
	r.remainingBytes -= n
	if err != nil {
		return err
	}
	if r.command.AdmitErr == nil {
		r.command.Args = append(r.command.Args, Text(r.partialArg))
	}
	r.partialArg = nil
	return nil
}

func (r *Reader) beginArgument() error {
	line, err := r.readLine()
	if err != nil {
		return err
	}
	if len(line) == 0 {
		return ProtocolError("expected '$', got ' '")
	}
	if line[0] != '$' {
		return ProtocolError(fmt.Sprintf("expected '$', got '%c'", line[0]))
	}
	size, ok := ParseInt(Text(line[1:]))
	if !ok || size < 0 || size > maxBulkBytes {
		return ProtocolError("invalid bulk length")
	}
	if err := r.admit(&r.command, r.argCount, int(size)); err != nil {
		return err
	}
	r.remainingBytes = int(size) + len("\r\n")
	if r.command.AdmitErr == nil {
		r.partialArg = make([]byte, 0, size)
	}
	return nil
}

func (r *Reader) admit(command *Command, count, size int) error {
	if command.AdmitErr == nil {
		command.AdmitErr = r.Admit(count, size)
	}
	if fatal, ok := errors.AsType[ProtocolError](command.AdmitErr); ok {
		return fatal
	}
	return nil
}

// readLine returns the next line without its line break. The line is valid until the next read.
func (r *Reader) readLine() ([]byte, error) {
	for {
		part, err := r.in.ReadSlice('\n')
		if err != nil || len(r.partialLine) > 0 {
			r.partialLine = append(r.partialLine, part...)
			part = r.partialLine
		}
		switch {
		case len(part) > maxLineBytes:
			return nil, ProtocolError("too big inline request")
		case err == nil:
			r.partialLine = nil
			return bytes.TrimSuffix(part[:len(part)-1], []byte("\r")), nil
		case !errors.Is(err, bufio.ErrBufferFull):
			return nil, err
		}
	}
}

func (r *Reader) parseInline(line []byte) (Command, error) {
	args, ok := splitWords(string(line))
	if !ok {
		return Command{}, ProtocolError("unbalanced quotes in request")
	}
	command := Command{Args: args}
	for _, arg := range args {
		if err := r.admit(&command, len(args), len(arg)); err != nil {
			return Command{}, err
		}
	}
	return command, nil
}
