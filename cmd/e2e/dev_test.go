package e2e

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/freeport"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// devRun is a `kring dev` process, started as from a terminal.
type devRun struct {
	cmd     *exec.Cmd
	env     []string
	ready   chan struct{} // closed once the process reports that it is ready
	ended   chan struct{}
	text    bytes.Buffer // output of the process; complete once ended is closed
	addr    string
	runtime string // XDG_RUNTIME_DIR
}

// startDev runs kring dev with a free port and waits until it is ready.
func startDev(t *testing.T, args ...string) *devRun {
	t.Helper()
	return startDevWith(t, nil, args...)
}

// startDevWith also sets environment variables.
func startDevWith(t *testing.T, env []string, args ...string) *devRun {
	t.Helper()
	kring, err := binary()
	require.NoError(t, err)
	ports, err := freeport.Find(1)
	require.NoError(t, err)
	runtime, err := os.MkdirTemp(scratch, "run") // short enough for a socket; commands find only this cluster in it
	require.NoError(t, err)
	http := net.JoinHostPort("127.0.0.1", strconv.Itoa(ports[0]))
	d := &devRun{
		addr: "http://" + http, runtime: runtime, ready: make(chan struct{}), ended: make(chan struct{}),
		env: slices.Concat(os.Environ(), env, []string{"XDG_RUNTIME_DIR=" + runtime, "KRING_ADDR=http://" + http}),
	}
	d.cmd = exec.Command(kring, append([]string{"dev", "--http", http}, args...)...)
	d.cmd.Env = d.env
	d.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	out, err := d.cmd.StdoutPipe()
	require.NoError(t, err)
	d.cmd.Stderr = d.cmd.Stdout
	require.NoError(t, d.cmd.Start())
	t.Cleanup(func() {
		if err := d.cmd.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
			t.Error(err)
		}
		<-d.ended
		if t.Failed() {
			t.Logf("kring dev printed:\n%s", d.text.String())
		}
	})
	go d.read(out)
	select {
	case <-d.ready:
	case <-d.ended:
		t.Fatalf("kring dev ended:\n%s", d.text.String())
	case <-time.After(healthyWithin):
		t.Fatal("kring dev is not ready")
	}
	return d
}

func (d *devRun) read(out io.Reader) {
	defer close(d.ended)
	lines := bufio.NewScanner(out)
	for lines.Scan() {
		d.text.WriteString(lines.Text() + "\n")
		if strings.HasPrefix(lines.Text(), "Ctrl-C") {
			close(d.ready)
		}
	}
	_ = d.cmd.Wait() // its exit code is read from ProcessState
}

// stopWithin bounds a clean stop. Only a process that hangs takes that long, even on a loaded machine.
const stopWithin = 60 * time.Second

// stop sends SIGINT, as Ctrl-C does, and requires a clean exit.
func (d *devRun) stop(t *testing.T) string {
	t.Helper()
	began := time.Now()
	require.NoError(t, d.cmd.Process.Signal(syscall.SIGINT))
	select {
	case <-d.ended:
	case <-time.After(stopWithin):
		t.Fatal("kring dev does not stop")
	}
	require.Equal(t, exit.OK, d.cmd.ProcessState.ExitCode(), "%s", d.text.String())
	t.Logf("stopped in %s", time.Since(began))
	return d.text.String()
}

// kring runs a command against the cluster.
func (d *devRun) kring(t *testing.T, stdin []byte, args ...string) (stdout string, code int) {
	t.Helper()
	kring, err := binary()
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), kring, args...)
	cmd.Env, cmd.Stdin = d.env, bytes.NewReader(stdin)
	var errText bytes.Buffer
	cmd.Stderr = &errText
	out, err := cmd.Output()
	var failed *exec.ExitError
	if err != nil && !errors.As(err, &failed) {
		t.Fatal(err)
	}
	if code = cmd.ProcessState.ExitCode(); code != exit.OK {
		t.Logf("kring %s: exit code %d: %s", strings.Join(args, " "), code, errText.String())
	}
	return string(out), code
}

func (d *devRun) ok(t *testing.T, args ...string) string {
	t.Helper()
	out, code := d.kring(t, nil, args...)
	require.Equal(t, exit.OK, code, "kring %v", args)
	return out
}

func TestDevCommands(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	d := startDev(t)
	require.Contains(t, d.ok(t, "status"), "healthy")
	require.Equal(t, "created, version", d.ok(t, "put", "greeting", "hello")[:16])
	require.Equal(t, "hello", d.ok(t, "get", "greeting"))

	value := random(t, 100_000)
	_, code := d.kring(t, value, "put", "--key-base64", "AP8=", "-")
	require.Equal(t, exit.OK, code)
	require.Equal(t, string(value), d.ok(t, "get", "--key-base64", "AP8"))

	var document struct {
		Key       string `json:"key"`
		KeyBase64 string `json:"key_base64"`
		Value     string `json:"value"`
		Version   string `json:"version"`
	}
	require.NoError(t, json.Unmarshal([]byte(d.ok(t, "get", "greeting", "-o", "json")), &document))
	require.Equal(t, "hello", document.Value)
	for _, test := range []struct {
		code int
		args []string
	}{
		{exit.NotFound, []string{"get", "absent"}},
		{exit.PreconditionFailed, []string{"put", "greeting", "x", "--if-version", "0"}},
		{exit.PreconditionFailed, []string{"put", "greeting", "x", "--if-version", "99999"}},
		{exit.OK, []string{"put", "greeting", "again", "--if-version", document.Version}},
		{exit.PreconditionFailed, []string{"del", "greeting", "--if-version", document.Version}},
		{exit.OK, []string{"del", "greeting"}},
		{exit.NotFound, []string{"get", "greeting"}},
		{exit.Usage, []string{"get"}},
		{exit.Usage, []string{"put", ""}},
		{exit.Usage, []string{"put", "a", "b", "--no-such-flag"}},
		{exit.Usage, []string{"no-such-command"}},
		{exit.Usage, []string{"get", "x", "-o", "xml"}},
		{exit.Usage, []string{"gateway", "--http", "0.0.0.0:0"}},
		{exit.Failed, []string{"get", "x", "--addr", "http://127.0.0.1:1"}},
		{exit.OK, []string{"wait", "--addr", "http://127.0.0.1:1," + d.addr}},
		{exit.OK, []string{"wait", "--healthy", "--nodes", "3", "--gateways", "1"}},
		{exit.Failed, []string{"wait", "--healthy", "--timeout", "200ms", "--addr", "http://127.0.0.1:1"}},
		{exit.Usage, []string{"wait", "--healthy", "--timeout", "0s"}},
		{exit.Usage, []string{"wait", "--healthy", "now"}},
		{exit.OK, []string{"members"}},
		{exit.OK, []string{"ring", "--node", "n1"}},
		{exit.OK, []string{"locate", "greeting"}},
	} {
		_, code := d.kring(t, nil, test.args...)
		require.Equal(t, test.code, code, "kring %v", test.args)
	}
	importAndExport(t, d)
	oneMoreNode(t, d)
	text := d.stop(t)
	_, dir, found := strings.Cut(text, "Data in ")
	require.True(t, found)
	dir, _, _ = strings.Cut(dir, ",")
	require.NoDirExists(t, dir, "the temporary directory is removed")
}

// importAndExport imports a table as a spreadsheet saves it, and corrects the line that stops it. Then it exports the
// keys, and imports them elsewhere.
func importAndExport(t *testing.T, d *devRun) {
	table := filepath.Join(t.TempDir(), "users.csv")
	const rows = 10_000
	write := func(change func(i int) string) {
		var text strings.Builder
		text.WriteString("Users\r\n\r\nid;name\r\n")
		for i := range rows {
			text.WriteString(change(i) + "\r\n")
		}
		require.NoError(t, os.WriteFile(table, []byte(text.String()), 0o600))
	}
	row := func(i int) string { return fmt.Sprintf("u%05d;\"name %d\"", i, i) }
	write(func(i int) string {
		if i == 7000 {
			return ";name 7000"
		}
		return row(i)
	})
	importing := []string{"import", table, "--key", "id", "--value", "name", "--prefix", "users/"}
	_, code := d.kring(t, nil, importing...)
	require.Equal(t, exit.Failed, code)
	require.Equal(t, "7000", strings.TrimSpace(d.ok(t, "ls", "users/", "--count")), "all before the bad line")
	write(row)
	d.ok(t, importing...)
	require.Equal(t, "name 9999", d.ok(t, "get", "users/u09999"))

	exported := d.ok(t, "export", "users/")
	require.Equal(t, rows, strings.Count(exported, "\n"))
	_, code = d.kring(t, []byte(exported), "import", "-", "--prefix", "copy/")
	require.Equal(t, exit.OK, code)
	version := regexp.MustCompile(`"version":\d+`)
	again := strings.ReplaceAll(d.ok(t, "export", "copy/"), `"key":"copy/`, `"key":"`)
	require.Equal(t, version.ReplaceAllString(exported, ""), version.ReplaceAllString(again, ""))
}

// oneMoreNode starts a node by hand. The node's process also runs a gateway.
func oneMoreNode(t *testing.T, d *devRun) {
	t.Helper()
	kring, err := binary()
	require.NoError(t, err)
	var cluster api.Cluster
	require.NoError(t, json.Unmarshal([]byte(d.ok(t, "status", "-o", "json")), &cluster))
	ports, err := freeport.Find(1)
	require.NoError(t, err)
	http := net.JoinHostPort("127.0.0.1", strconv.Itoa(ports[0]))
	cmd := exec.CommandContext(t.Context(), kring, "node", "--id", "n4", "--data", t.TempDir(), "--cluster-name", cluster.ClusterName,
		"--join", cluster.Join[0], "--listen", "127.0.0.1:0", "--gossip", "127.0.0.1:0", "--metrics", "127.0.0.1:0", "--http", http)
	cmd.Env = d.env
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = &output, &output
	require.NoError(t, cmd.Start())
	for deadline := time.Now().Add(healthyWithin); ; {
		if out := d.ok(t, "members"); strings.Contains(out, "n4") {
			break
		}
		require.True(t, time.Now().Before(deadline), "n4 has not joined")
	}
	d.ok(t, "wait", "--addr", http)
	d.ok(t, "put", "through", "n4", "--addr", http)
	require.Equal(t, "n4", d.ok(t, "get", "through"))
	require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
	require.NoError(t, cmd.Wait(), "%s", output.String())
	for deadline := time.Now().Add(healthyWithin); strings.Contains(lineOf(t, d.ok(t, "members"), "n4"), " up "); {
		require.True(t, time.Now().Before(deadline), "n4 is not missed")
	}
	d.ok(t, "wait", "--healthy") // n4 held no copies
}

// lineOf returns the line of output that begins with word.
func lineOf(t *testing.T, output, word string) string {
	t.Helper()
	for line := range strings.Lines(output) {
		if strings.HasPrefix(line, word+" ") {
			return line
		}
	}
	t.Fatalf("no line of %s in:\n%s", word, output)
	return ""
}

func TestDevProcesses(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	data := filepath.Join(t.TempDir(), "cluster")
	// The members must not inherit this setting from the process that starts them. Otherwise every node would open a
	// gateway at this address.
	d := startDevWith(t, []string{"KRING_HTTP=127.0.0.1:1"}, "--processes", "--data", data)
	d.ok(t, "put", "greeting", "hello")
	d.ok(t, "dev", "kill", "n2", "--data", data)
	_, code := d.kring(t, nil, "dev", "kill", "n2", "--data", data)
	require.Equal(t, exit.Failed, code, "it is dead already")
	_, code = d.kring(t, nil, "dev", "kill", "n9", "--data", data)
	require.Equal(t, exit.Failed, code)
	for deadline := time.Now().Add(healthyWithin); strings.Contains(d.ok(t, "status"), "healthy"); {
		require.True(t, time.Now().Before(deadline), "n2 is not declared dead")
	}
	_, code = d.kring(t, nil, "wait", "--healthy", "--timeout", "200ms")
	require.Equal(t, exit.Failed, code, "a node is away")
	topology, err := local.LoadTopology(data)
	require.NoError(t, err)
	n2, _ := topology.Member("n2")
	squatter, err := net.Listen("tcp", n2.Listen)
	require.NoError(t, err)
	_, code = d.kring(t, nil, "dev", "start", "n2", "--data", data)
	require.Equal(t, exit.Failed, code, "n2 exits, because its port is taken")
	require.NoError(t, squatter.Close())
	d.ok(t, "dev", "start", "n2", "--data", data)
	d.ok(t, "wait", "--healthy")
	require.Equal(t, "hello", d.ok(t, "get", "greeting"))

	d.ok(t, "dev", "kill", "c1", "--data", data)
	_, code = d.kring(t, nil, "wait", "--healthy", "--timeout", "200ms")
	require.Equal(t, exit.Failed, code, "the state is unknown")
	require.Equal(t, "hello", d.ok(t, "get", "greeting"), "reads continue")
	d.ok(t, "dev", "start", "c1", "--data", data)
	d.ok(t, "wait", "--healthy")
	d.stop(t)

	// A data directory keeps its cluster after a move, and with all members in one process.
	moved := filepath.Join(t.TempDir(), "moved")
	require.NoError(t, os.Rename(data, moved))
	data = moved
	d = startDev(t, "--data", data)
	require.Equal(t, "hello", d.ok(t, "get", "greeting"))
	d.stop(t)
	again := exec.CommandContext(t.Context(), d.cmd.Path, "dev", "--data", data, "--nodes", "5")
	again.Env = d.env
	require.Error(t, again.Run())
	require.Equal(t, exit.Usage, again.ProcessState.ExitCode(), "it holds three nodes")
}
