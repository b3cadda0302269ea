package keys

import (
	"bufio"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/cli/clitest"
	"github.com/kringdb/kring/cmd/internal/exit"
)

const childArguments = "COMMAND_OF_TEST"

// child returns a process that runs a command. Signals would reach all tests of this process.
func child(t *testing.T, args string) *exec.Cmd {
	t.Helper()
	if text := os.Getenv(childArguments); text != "" {
		os.Exit(run(strings.Fields(text), os.Stdin, os.Stdout, os.Stderr))
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=1m")
	cmd.Env = append(os.Environ(), childArguments+"="+args)
	return cmd
}

func requireInterrupted(t *testing.T, cmd *exec.Cmd, args string) {
	t.Helper()
	require.NoError(t, cmd.Process.Signal(os.Interrupt))
	require.Error(t, cmd.Wait())
	require.Equal(t, exit.Failed, cmd.ProcessState.ExitCode(), args)
}

// TestImportEndsAtTheFirstSignal, although it waits for standard input, which it says.
func TestImportEndsAtTheFirstSignal(t *testing.T) {
	cmd := child(t, "import - --addr http://127.0.0.1:1")
	_, err := cmd.StdinPipe() // Wait closes it
	require.NoError(t, err)
	stderr, err := cmd.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	text, err := bufio.NewReader(stderr).ReadString('\n')
	require.NoError(t, err)
	require.Equal(t, "kring: reading records from standard input, until its end (Ctrl-D)\n", text)
	requireInterrupted(t, cmd, "import")
}

// TestPrintingEndsAtTheFirstSignal, although less or another reader of standard output has paused.
func TestPrintingEndsAtTheFirstSignal(t *testing.T) {
	long := strings.Repeat("a", 1<<20) // more than a pipe holds
	address, _ := clitest.Gateway(t, clitest.WithIdleLogs(func(w http.ResponseWriter, r *http.Request) {
		text := `{"key":"a","value":"` + long + `"}` + "\n"
		if r.Header.Get("Accept") == "application/json" {
			w.Header().Set("Content-Type", "application/json")
			text = `{"keys":[{"key":"` + long + `"}]}`
		}
		_, _ = io.WriteString(w, text) // the command ends before it has read all
	}))
	for _, args := range []string{"get a", "ls", "export"} {
		cmd := child(t, args+" --addr "+address)
		stdout, err := cmd.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, cmd.Start())
		_, err = io.ReadFull(stdout, make([]byte, 1))
		require.NoError(t, err)
		requireInterrupted(t, cmd, args)
	}
}
