package redis

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

func commandsOn(n int, name string) (commands [][]string) {
	for _, key := range numbered("", n, "k#") {
		commands = append(commands, []string{name, key})
	}
	return commands
}

func TestPipelineWaitsForAnOutageOnce(t *testing.T) {
	for _, keyOrder := range []bool{false, true} {
		for _, name := range []string{"incr", "watch"} {
			d := open(t, newMemory(), func(_ *core.Config, c *Config) { c.KeyOrder, c.commandTimeout = keyOrder, 200*time.Millisecond })
			var calls atomic.Int64
			d.store.intercept(func(ctx context.Context, _ []client.Op) error {
				calls.Add(1)
				<-ctx.Done()
				return kverr.New(kverr.Unavailable, "offline")
			})
			p, commands := d.dial(), commandsOn(1500, name)
			p.send(append(commands, []string{"ping"})...)
			for range commands {
				p.requireAnswer("-UNAVAILABLE…", p.read().String())
			}
			require.Equal(t, "+PONG", p.read().String())
			require.LessOrEqual(t, calls.Load(), map[bool]int64{false: 1, true: 128}[keyOrder], name)
			d.store.intercept(nil)
			p.expect("exists k0 => :0")
		}
	}
}

func TestPipelineEndsWithItsClient(t *testing.T) {
	slowtest.Mark(t)
	for _, c := range []struct{ keyOrder, leaves bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			d := open(t, newMemory(), func(_ *core.Config, own *Config) { own.KeyOrder = c.keyOrder })
			failover := make(chan struct{})
			d.store.intercept(func(context.Context, []client.Op) error {
				<-failover
				return nil
			})
			p := d.dial()
			p.send(commandsOn(1500, "incr")...)
			await.Until(t, "the first commands to begin", func() bool { return d.RequestSlots.Used() > 0 })
			if c.leaves {
				require.NoError(t, p.Close())
			} else {
				require.NoError(t, p.Conn.(*net.TCPConn).CloseWrite())
			}
			time.AfterFunc(commandTimeout/4, func() { close(failover) })
			await.Until(t, "the connection to end", func() bool { return d.connCount() == 0 })
			require.Equal(t, c.leaves, len(d.store.items(client.Range{})) < maxReadAheadCommands)
		})
	}
}

func TestFlushEndsWithItsClient(t *testing.T) {
	for flush, db := range map[string]string{"flushdb": "0", "flushall": "1"} {
		d := open(t, newMemory())
		p, next := d.dial(), d.dial()
		p.expect("set a old => +OK")
		begun, failover := make(chan struct{}), make(chan struct{})
		d.store.intercept(func(_ context.Context, ops []client.Op) error {
			if len(ops) == 1 && string(ops[0].Key) == "a" {
				close(begun)
				<-failover
			}
			return nil
		})
		p.send([]string{flush})
		<-begun
		require.NoError(t, p.Close())
		next.expect("select "+db+" => +OK", "set b new => +OK")
		time.AfterFunc(commandTimeout/4, func() { close(failover) })
		await.Until(t, "the connection to end", func() bool { return d.connCount() == 1 })
		next.expect("get b => $new")
	}
}

// TestClientThatSendsNeedNotRead sends for longer than a client may leave its answers unread.
func TestClientThatSendsNeedNotRead(t *testing.T) {
	slowtest.Mark(t)
	const timeout, large = 2 * time.Second, 1000
	p := open(t, newMemory(), func(_ *core.Config, c *Config) { c.clientTimeout = timeout }).dial()
	p.expect("set k " + strings.Repeat("x", 16<<10) + " => +OK")
	p.send(slices.Repeat([][]string{{"get", "k"}}, large)...)
	sent, ticker := large, time.NewTicker(timeout/100)
	defer ticker.Stop()
	for end := time.Now().Add(2 * timeout); time.Now().Before(end); sent++ {
		<-ticker.C
		p.send([]string{"ping"})
	}
	for range sent {
		p.read()
	}
}
