package resp

import (
	"bytes"
	"errors"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// trickle returns one byte and a timeout in turns.
type trickle struct {
	rest   []byte
	paused bool
}

func (t *trickle) Read(p []byte) (int, error) {
	t.paused = !t.paused
	switch {
	case t.paused:
		return 0, os.ErrDeadlineExceeded
	case len(t.rest) == 0:
		return 0, io.EOF
	}
	p[0], t.rest = t.rest[0], t.rest[1:]
	return 1, nil
}

var errLarge = errors.New("too large")

// readAll returns the commands of a source, and the error that ends it. A refused command is nil.
func readAll(source io.Reader) (commands [][]string, end error) {
	r := NewReader(source)
	r.Admit = func(_, size int) error {
		if size > 16 {
			return errLarge
		}
		return nil
	}
	for {
		switch c, err := r.Read(); {
		case errors.Is(err, os.ErrDeadlineExceeded):
		case err != nil:
			return commands, err
		case c.AdmitErr != nil:
			commands = append(commands, nil)
		case len(c.Args) > 0:
			commands = append(commands, c.Args)
		}
	}
}

const sample = "*2\r\n$3\r\nGET\r\n$0\r\n\r\n\r\n*-1\r\nset 'it\\'s' k\"\\x41\\n\"\n*2\r\n$17\r\n12345678901234567\r\n$1\r\nx\r\nPING\r\n"

func TestReader(t *testing.T) {
	commands, end := readAll(strings.NewReader(sample))
	require.Equal(t, [][]string{{"GET", ""}, {"set", "it's", "kA\n"}, nil, {"PING"}}, commands)
	require.Equal(t, io.EOF, end)
	for input, want := range map[string]ProtocolError{
		"*x\r\n": "invalid multibulk length", "*1\r\n:1\r\n": "expected '$', got ':'", "*1\r\n$-1\r\n": "invalid bulk length",
		"get \"a\"b\r\n": "unbalanced quotes in request", "get 'a\r\n": "unbalanced quotes in request",
	} {
		_, end := readAll(strings.NewReader(input))
		require.Equal(t, want, end, input)
	}
}

// FuzzReader checks that timeouts and the size of reads change nothing, and that each command survives its encoding.
func FuzzReader(f *testing.F) {
	f.Add([]byte(sample))
	f.Fuzz(func(t *testing.T, input []byte) {
		commands, end := readAll(bytes.NewReader(input))
		slowly, slowEnd := readAll(&trickle{rest: input})
		require.Equal(t, commands, slowly)
		require.Equal(t, end, slowEnd)
		for _, args := range commands {
			if args != nil {
				again, _ := readAll(bytes.NewReader(AppendStrings(nil, args)))
				require.Equal(t, [][]string{args}, again)
			}
		}
	})
}

func FuzzParseStrings(f *testing.F) {
	f.Add("*2\r\n$1\r\na\r\n$0\r\n\r\n")
	f.Add("*1\r\n$9\r\na\r\n")
	f.Fuzz(func(t *testing.T, input string) {
		if texts, ok := ParseStrings(input); ok {
			require.Equal(t, input, string(AppendStrings(nil, texts)))
		}
	})
}

func TestLineBreakCannotForgeAnAnswer(t *testing.T) {
	require.Equal(t, "-ERR a  +OK\r\n", string(Error("ERR a\r\n+OK").Append(nil, 2)))
}
