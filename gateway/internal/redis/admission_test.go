package redis

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/ring/client"
)

// pipes is a listener for virtual time, with a pool of client connections.
type pipes struct {
	accepted, idle chan net.Conn
	closed         chan struct{}
	close          sync.Once
}

func (p *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.accepted:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipes) Close() error {
	p.close.Do(func() { close(p.closed) })
	return nil
}

func (*pipes) Addr() net.Addr { return &net.TCPAddr{} }

// set sends a pipeline of SETs, and returns the first word of each answer.
func (p *pipes) set(keys ...string) (words []string) {
	var c net.Conn
	select {
	case c = <-p.idle:
	default:
		var server net.Conn
		c, server = net.Pipe()
		p.accepted <- server
	}
	defer func() { p.idle <- c }()
	var commands []byte
	for _, key := range keys {
		commands = resp.AppendStrings(commands, []string{"set", key, "v"})
	}
	if _, err := c.Write(commands); err != nil {
		return []string{err.Error()}
	}
	for lines := bufio.NewScanner(c); len(words) < len(keys) && lines.Scan(); {
		words = append(words, strings.Fields(lines.Text())[0])
	}
	return words
}

// offer sends single SETs on a schedule, and returns the keys by their answers.
func (p *pipes) offer(prefix string, rate, seconds int) map[string][]string {
	var mu sync.Mutex
	var all sync.WaitGroup
	keys := map[string][]string{}
	for i := range rate * seconds {
		<-time.After(time.Second / time.Duration(rate))
		all.Go(func() {
			key := fmt.Sprint(prefix, i)
			answer := strings.Join(p.set(key), "")
			mu.Lock()
			defer mu.Unlock()
			keys[answer] = append(keys[answer], key)
		})
	}
	all.Wait()
	return keys
}

// TestOverload offers three times the capacity. Long pipelines of the same host run beside it.
func TestOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const capacity, seconds = 400, 5
		p := &pipes{accepted: make(chan net.Conn), idle: make(chan net.Conn, 10_000), closed: make(chan struct{})}
		store, turn := newMemory(), make(chan struct{}, 1)
		var reached sync.Map
		store.intercept(func(_ context.Context, ops []client.Op) error {
			turn <- struct{}{}
			<-time.After(time.Second / capacity)
			<-turn
			for _, op := range ops {
				reached.Store(string(op.Key), true)
			}
			return nil
		})
		openAt(t, p, store, func(_ *core.Config, c *Config) { c.clientTimeout = time.Second })
		var pipelining sync.WaitGroup
		pipelining.Go(func() {
			for i := range 2 * seconds {
				<-time.After(time.Second / 3)
				var keys []string
				for k := range longPipelineTasks {
					keys = append(keys, fmt.Sprint("pipeline", i, "/", k))
				}
				assert.Equal(t, strings.Repeat("+OK", longPipelineTasks), strings.Join(p.set(keys...), ""))
			}
		})
		flood := p.offer("flood", 3*capacity, seconds)
		pipelining.Wait()

		assert.Len(t, flood, 2, "a command succeeds, or is refused")
		assert.Greater(t, len(flood["+OK"]), capacity*seconds*7/10)
		assert.Greater(t, len(flood["-"+codeUnavailable]), capacity*seconds)
		for answer, keys := range flood {
			for _, key := range keys {
				_, there := reached.Load(key)
				assert.Equal(t, answer == "+OK", there, key)
			}
		}
		assert.Len(t, p.offer("after", capacity/2, 1)["+OK"], capacity/2, "it has recovered")
		for len(p.idle) > 0 {
			(<-p.idle).Close()
		}
	})
}
