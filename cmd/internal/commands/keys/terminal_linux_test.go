package keys

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/kringdb/kring/cmd/internal/cli/clitest"
	"github.com/kringdb/kring/cmd/internal/exit"
)

// terminal opens a pseudo-terminal. What a command writes to user appears on screen.
func terminal(t *testing.T) (user, screen *os.File) {
	t.Helper()
	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, screen.Close()) })
	require.NoError(t, unix.IoctlSetPointerInt(int(screen.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(screen.Fd()), unix.TIOCGPTN)
	require.NoError(t, err)
	user, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	return user, screen
}

// seen runs a command at a terminal and returns what the terminal shows afterwards.
func seen(t *testing.T, args ...string) (code int, screenText, stderr string) {
	t.Helper()
	user, screen := terminal(t)
	var errs bytes.Buffer
	code = run(args, strings.NewReader(""), user, &errs)
	const end = "\x00end"
	_, err := io.WriteString(user, end)
	require.NoError(t, err)
	var text []byte
	for buffer := make([]byte, 4096); !bytes.HasSuffix(text, []byte(end)); {
		n, err := screen.Read(buffer)
		require.NoError(t, err)
		text = append(text, buffer[:n]...)
	}
	require.NoError(t, user.Close())
	return code, strings.TrimSuffix(string(text), end), errs.String()
}

func TestGetAtATerminal(t *testing.T) {
	value := ""
	address, _ := clitest.Gateway(t, func(w http.ResponseWriter, _ *http.Request) {
		_, err := io.WriteString(w, value)
		require.NoError(t, err)
	})
	for stored, want := range map[string]string{"hello": "hello\r\n", "two\nlines\n": "two\r\nlines\r\n", "": "", "Köln": "Köln\r\n"} {
		value = stored
		code, text, errs := seen(t, "get", "k", "--addr", address)
		require.Equal(t, exit.OK, code, errs)
		require.Equal(t, want, text)
		code, out, _ := kring("get", "k", "--addr", address)
		require.Equal(t, exit.OK, code)
		require.Equal(t, stored, out, "a file gets the bytes alone")
	}
	for _, stored := range []string{"\xff\xfe", "a\x1b[2Jb", "\x00"} {
		value = stored
		code, text, errs := seen(t, "get", "k", "--addr", address)
		require.Equal(t, exit.Failed, code)
		require.Empty(t, text)
		require.Contains(t, errs, "the value is not text")
		code, _, errs = seen(t, "get", "k", "-o", "raw", "--addr", address)
		require.Equal(t, exit.OK, code, errs)
		code, out, _ := kring("get", "k", "--addr", address)
		require.Equal(t, exit.OK, code)
		require.Equal(t, stored, out)
	}
}
