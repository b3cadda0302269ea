//go:build unix

package service

import (
	"bufio"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestEndsWhateverHangs: even if no part of a process stops, the process closes its connections and ends.
func TestEndsWhateverHangs(t *testing.T) {
	const child = "KRING_SERVICE_TEST_CHILD"
	if os.Getenv(child) != "" {
		hang(t)
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=1m")
	cmd.Env = append(os.Environ(), child+"=1")
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	lines := bufio.NewReader(out)
	address, err := lines.ReadString('\n')
	require.NoError(t, err)
	conn, err := net.Dial("tcp", address[:len(address)-1])
	require.NoError(t, err)
	defer func() { require.NoError(t, conn.Close()) }()
	require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
	_, err = conn.Read(make([]byte, 1))
	require.Error(t, err)
	require.Error(t, cmd.Wait())
	require.Equal(t, 1, cmd.ProcessState.ExitCode())
}

// hang listens on a port and ignores the end of its context.
func hang(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	ctx, stop := SignalContextWithGrace(t.Context(), 10*time.Millisecond)
	defer stop()
	_, err = os.Stdout.WriteString(l.Addr().String() + "\n")
	require.NoError(t, err)
	<-ctx.Done()
	select {}
}

// TestCloseSockets checks that every connection is closed, and no other file.
func TestCloseSockets(t *testing.T) {
	const child = "KRING_SERVICE_TEST_CHILD"
	if os.Getenv(child) == "" {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=1m")
		cmd.Env = append(os.Environ(), child+"=1")
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return
	}
	file, err := os.CreateTemp(t.TempDir(), "")
	require.NoError(t, err)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	closeSockets()
	_, err = net.Dial("tcp", l.Addr().String())
	require.ErrorIs(t, err, syscall.ECONNREFUSED)
	_, err = file.WriteString("still open")
	require.NoError(t, err)
	syscall.Exit(0)
}

// TestHangup: SIGHUP does not kill a process. If a terminal has started it, the process stops cleanly; see handleHangup.
func TestHangup(t *testing.T) {
	const child = "KRING_SERVICE_TEST_CHILD"
	if os.Getenv(child) != "" {
		hangup(t, os.Getenv(child) == "terminal")
	}
	// If this test runs under nohup, its children would inherit that SIGHUP is ignored. A handler is not inherited.
	handled := make(chan os.Signal, 1)
	signal.Notify(handled, syscall.SIGHUP)
	defer signal.Stop(handled)
	for _, kind := range []string{"terminal", "none", "nohup"} {
		command := []string{os.Args[0], "-test.run=^" + t.Name() + "$", "-test.timeout=1m"}
		how := kind
		if kind == "nohup" {
			command, how = append([]string{"sh", "-c", `trap '' HUP; exec "$@"`, "sh"}, command...), "terminal"
		}
		cmd := exec.CommandContext(t.Context(), command[0], command[1:]...) //nolint:gosec // this test
		cmd.Env = append(os.Environ(), child+"="+how)
		out, err := cmd.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, cmd.Start())
		lines := bufio.NewReader(out)
		_, err = lines.ReadString('\n')
		require.NoError(t, err)
		require.NoError(t, cmd.Process.Signal(syscall.SIGHUP))
		if kind != "terminal" {
			require.NoError(t, cmd.Process.Signal(syscall.SIGUSR1))
		}
		line, err := lines.ReadString('\n')
		require.NoError(t, err)
		require.Equal(t, map[string]string{"terminal": "stops\n", "none": "runs\n", "nohup": "runs\n"}[kind], line)
		require.NoError(t, cmd.Wait())
	}
}

// hangup says whether the context has ended by the time of SIGUSR1, which is sent after SIGHUP.
func hangup(t *testing.T, terminal bool) {
	asked := make(chan os.Signal, 1)
	signal.Notify(asked, syscall.SIGUSR1)
	ctx, _ := signalContext(t.Context(), 0, terminal)
	say := func(line string) {
		_, err := os.Stdout.WriteString(line + "\n")
		require.NoError(t, err)
	}
	say("ready")
	select {
	case <-ctx.Done():
		say("stops")
	case <-asked:
		say("runs")
	}
	os.Exit(0)
}
