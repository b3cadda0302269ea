package redis

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/system"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testFrontend is a Server on a loopback port.
type testFrontend struct {
	*Server
	t       *testing.T
	store   *memory
	address string
	stop    func()
}

// open starts a frontend. At the end of the test, it checks that the frontend has returned all its memory and turns.
func open(t *testing.T, store *memory, change ...func(*core.Config, *Config)) *testFrontend {
	t.Helper()
	l, err := system.Listen("127.0.0.1:0")
	require.NoError(t, err)
	return openAt(t, l, store, change...)
}

func openAt(t *testing.T, l net.Listener, store *memory, change ...func(*core.Config, *Config)) *testFrontend {
	t.Helper()
	config, own := core.DefaultConfig(), Config{AllowFlush: true}
	config.ID, config.Client, config.Logger = "g1", store, slog.New(slog.DiscardHandler)
	for _, c := range change {
		c(&config, &own)
	}
	c, err := core.New(config)
	require.NoError(t, err)
	d := &testFrontend{Server: New(c, own), t: t, store: store, address: l.Addr().String()}
	served, stopped := make(chan error), false
	go func() { served <- d.Serve(l) }()
	d.stop = func() {
		if stopped {
			return
		}
		stopped = true
		require.NoError(t, d.Shutdown(context.Background()))
		require.NoError(t, <-served)
		require.Zero(t, testutil.ToFloat64(d.Panics))
		require.Equal(t, []int64{0, 0, 0}, []int64{d.RequestSlots.Used(), d.BodyMemory.Used(), d.AnswerMemory.Used()}, "requests, bodies, answers")
		require.Empty(t, d.scheduler.roundsByKey)
		require.Zero(t, d.broker.Stats().Watches)
		require.Zero(t, d.waiters.Len())
	}
	t.Cleanup(d.stop)
	return d
}

// peer is a client that shows answers as text, with the types of the wire format.
type peer struct {
	net.Conn
	t  *testing.T
	in *bufio.Reader
}

func (d *testFrontend) dial() *peer { return dial(d.t, "tcp", d.address) }

func dial(t *testing.T, network, address string) *peer {
	t.Helper()
	conn, err := system.Dialer(new(net.Dialer))(t.Context(), network, address)
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	p := &peer{conn, t, bufio.NewReader(conn)}
	p.extend()
	return p
}

// extend renews the time after which the connection fails.
func (p *peer) extend() { require.NoError(p.t, p.SetDeadline(time.Now().Add(5*time.Minute))) }

// send sends commands in one write.
func (p *peer) send(commands ...[]string) {
	p.t.Helper()
	var b []byte
	for _, args := range commands {
		b = resp.AppendStrings(b, args)
	}
	_, err := p.Write(b)
	require.NoError(p.t, err)
}

func (p *peer) do(args ...string) string {
	p.t.Helper()
	p.send(args)
	return p.read().String()
}

// expect sends the lines of a script as one pipeline. A line has the form "COMMAND => ANSWER". An answer may end with "…".
func (p *peer) expect(lines ...string) {
	p.t.Helper()
	var commands [][]string
	for _, line := range lines {
		command, _, _ := strings.Cut(line, " => ")
		commands = append(commands, strings.Fields(command))
	}
	p.send(commands...)
	for _, line := range lines {
		command, want, _ := strings.Cut(line, " => ")
		p.requireAnswer(want, p.read().String(), command)
	}
}

func (p *peer) requireAnswer(want, got string, about ...any) {
	p.t.Helper()
	if beginning, ok := strings.CutSuffix(want, "…"); ok && strings.HasPrefix(got, beginning) {
		return
	}
	require.Equal(p.t, want, got[:min(len(got), 2000)], about...)
}

func (p *peer) requireClosed() {
	p.t.Helper()
	_, err := io.Copy(io.Discard, p.in)
	require.False(p.t, err != nil && strings.Contains(err.Error(), "timeout"), "the connection is open")
}

type reply struct {
	kind  byte
	text  string
	items []reply
}

func (r reply) String() string {
	if r.items == nil {
		return string(r.kind) + r.text
	}
	return string(r.kind) + fmt.Sprint(r.items)
}

func (p *peer) read() reply {
	p.t.Helper()
	line, err := p.in.ReadString('\n')
	require.NoError(p.t, err)
	r := reply{kind: line[0], text: strings.TrimSuffix(line[1:], "\r\n")}
	n, err := strconv.Atoi(r.text)
	switch {
	case err != nil || strings.IndexByte("$=*~>%", line[0]) < 0:
	case n < 0:
		r.text = "nil"
	case r.kind == '$' || r.kind == '=':
		b := make([]byte, n+2)
		_, err := io.ReadFull(p.in, b)
		require.NoError(p.t, err)
		r.text = string(b[:n])
	default:
		if r.kind == '%' {
			n *= 2
		}
		r.items = make([]reply, n)
		for i := range r.items {
			r.items[i] = p.read()
		}
	}
	return r
}

// numbered returns a command with n arguments that contain their number.
func numbered(name string, n int, forms ...string) []string {
	args := strings.Fields(name)
	for i := range n {
		for _, form := range forms {
			args = append(args, strings.ReplaceAll(form, "#", strconv.Itoa(i)))
		}
	}
	return args
}
