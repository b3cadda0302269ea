//go:build sim

package sim

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/internal/system"
	"github.com/kringdb/kring/internal/testkit/memnet"
)

const (
	heavyConnections = 48
	linkDelay        = 50 * time.Millisecond   // delay to the node, so that its link carries about 20 MB a second
	lightDelay       = 1500 * time.Millisecond // delay that a heavy client may add to a light request
)

// TestSharing runs each kind of request as a heavy client, beside a light client of each kind. The gateway has 256 MiB.
// Computation takes no virtual time, so TestScriptsShareProcessors of Redis's port covers that.
func TestSharing(t *testing.T) {
	o, err := simulate(t, 1, (*world).shareGateway)
	require.NoError(t, err)
	t.Logf("%.0f simulated s, %.1f s of CPU time", o.Simulated.Seconds(), o.cpu.Seconds())
	require.Empty(t, o.Violations, o.dir)
}

// sharing is a gateway with its clients.
type sharing struct {
	*cluster
	gateway *server
	kinds   []requestKind
}

func (w *world) shareGateway() {
	c := w.newCluster("", shape{Coordinators: 1, Nodes: 1, Gateways: 1, Partitions: 8, Replicas: 1, MinInSync: 1})
	s := &sharing{cluster: c, gateway: c.of(identity.Gateway)[0], kinds: append(restKinds(), redisKinds()...)}
	s.checkKinds()
	w.outside(func() {
		must(s.once(w.desk.Host, &requestKind{light: restText("POST /v1/batch", sharedKeys())}))
		must(s.once(w.desk.Host, &requestKind{replies: 2, light: redisText("SADD short a", "SADD long"+numbered(" %d", 500))}))
	})
	w.network.Slow(c.of(identity.Node)[0].ip, linkDelay)
	alone := s.runLights("no other client")
	for i := range s.kinds {
		for _, stalls := range []bool{false, true} {
			name := fmt.Sprintf("a heavy %s (stalls: %t)", s.kinds[i].name, stalls)
			end := s.startHeavy(&s.kinds[i], stalls)
			for light, took := range s.runLights(name) {
				w.check(progress, took <= alone[light]+lightDelay, "beside %s, a light %s takes %v instead of %v",
					name, s.kinds[light].name, took, alone[light])
			}
			err := end()
			w.check(progress, err == nil, "%s makes no progress: %v", name, err)
		}
	}
}

// checkKinds asks the gateway what it serves, so that no new kind of request is forgotten.
func (s *sharing) checkKinds() {
	covered := strings.Fields(withoutKind)
	for _, k := range s.kinds {
		covered = append(covered, strings.Fields(k.covers)...)
	}
	demand := func(name string) {
		s.check(truth, slices.Contains(covered, name), "no kind of request covers %s", name)
	}
	type description struct {
		Paths map[string]map[string]json.RawMessage
	}
	for _, methods := range need(get[description](s.cluster, "/openapi.json")).Paths {
		for _, text := range methods {
			var operation struct {
				OperationID string
				Tags        []string
			}
			if text[0] == '{' { // a path also has parameters
				must(json.Unmarshal(text, &operation))
			}
			if slices.ContainsFunc(operation.Tags, func(tag string) bool { return strings.HasSuffix(tag, "keys") }) {
				demand(strings.TrimSuffix(operation.OperationID, "ByText"))
			}
		}
	}
	redis.SetLogger(quietRedis{})
	port := redis.NewClient(&redis.Options{Addr: s.gateway.address(redisPort), Dialer: system.Dialer(&plainDialer)})
	defer port.Close()
	for name, command := range need(ask(s.world, func(ctx context.Context) (map[string]*redis.CommandInfo, error) {
		return port.Command(ctx).Result()
	})) {
		demand(cmp.Or(strings.Join(command.Flags, "+"), name))
	}
}

// runLights sends one request of each kind, each from a host of its own, and returns their times.
func (s *sharing) runLights(beside string) []time.Duration {
	took, failures, began := make([]time.Duration, len(s.kinds)), make([]error, len(s.kinds)), time.Now()
	var lights sync.WaitGroup
	for i := range s.kinds {
		host := s.network.Host(s.newAddress())
		lights.Go(func() {
			failures[i] = s.once(host, &s.kinds[i])
			took[i] = time.Since(began)
		})
	}
	s.outside(lights.Wait)
	for i, err := range failures {
		s.check(progress, err == nil, "beside %s, a light %s fails: %v", beside, s.kinds[i].name, err)
	}
	return took
}

// startHeavy starts a client that repeats a request on many connections. One that stalls has several hosts. It sends three
// requests without their last byte, and reads nothing until end is called. end returns an error unless a request succeeds.
func (s *sharing) startHeavy(k *requestKind, stalls bool) (end func() error) {
	hosts, text := []*memnet.Host{s.network.Host(s.newAddress())}, []byte(k.heavy)
	if stalls {
		for len(hosts) < cmp.Or(k.hosts, 2) {
			hosts = append(hosts, s.network.Host(s.newAddress()))
		}
		text = bytes.Repeat(text, 3)[:3*len(text)-1]
	}
	ending, succeeded := make(chan struct{}), make(chan struct{})
	succeed := sync.OnceFunc(func() { close(succeeded) })
	var failure atomic.Pointer[error]
	var running sync.WaitGroup
	for i := range cmp.Or(k.connections, heavyConnections) {
		running.Go(func() {
			<-time.After(time.Duration(i) * 100 * time.Microsecond) // the listener has a backlog
			conn := s.dial(hosts[i%len(hosts)], k)
			for in := bufio.NewReader(conn); ; <-time.After(2 * linkDelay) {
				_, err := conn.Write(text)
				if stalls {
					<-ending
				}
				if err = cmp.Or(err, k.readAnswer(in)); err != nil {
					failure.Store(&err)
					return
				}
				succeed()
				if stalls || k.endless {
					return
				}
			}
		})
	}
	s.sleep(time.Second)
	if stalls { // the memory must fill
		s.sleep(5 * time.Second)
	}
	return func() (err error) {
		close(ending)
		s.outside(func() {
			select {
			case <-succeeded:
			case <-time.After(askTimeout):
				err = *cmp.Or(failure.Load(), &context.DeadlineExceeded)
			}
			for _, host := range hosts {
				host.End()
			}
			running.Wait()
		})
		s.sleep(askTimeout) // the gateway ends the abandoned requests
		return err
	}
}

func (s *sharing) dial(from *memnet.Host, k *requestKind) net.Conn {
	port := uint16(httpPort)
	if k.replies > 0 {
		port = redisPort
	}
	return need(from.Dial(context.Background(), s.gateway.address(port)))
}

// once sends the light request of a kind.
func (s *sharing) once(from *memnet.Host, k *requestKind) error {
	conn := s.dial(from, k)
	defer conn.Close()
	must(conn.SetDeadline(time.Now().Add(askTimeout)))
	need(io.WriteString(conn, k.light))
	return k.readAnswer(bufio.NewReader(conn))
}

// readAnswer returns an error unless the request was served. A condition that does not hold is no error.
func (k *requestKind) readAnswer(in *bufio.Reader) error {
	if k.replies > 0 {
		return readReplies(in, k.replies)
	}
	method, _, _ := strings.Cut(k.light, " ")
	answer, err := http.ReadResponse(in, &http.Request{Method: method}) // its body may have no end
	if err != nil {
		return err
	}
	const beginning = 10_000 // covers the first value of a light request, and all of its errors
	body, err := io.ReadAll(io.LimitReader(answer.Body, beginning))
	if err == nil && !k.endless {
		_, err = io.Copy(io.Discard, answer.Body)
	}
	failed := answer.StatusCode >= http.StatusBadRequest || bytes.Contains(body, []byte(`"error"`))
	if failed && !bytes.Contains(body, []byte("precondition_failed")) {
		return fmt.Errorf("%s: %.300s", answer.Status, body)
	}
	return err
}

func readReplies(in *bufio.Reader, count int) error {
	for ; count > 0; count-- {
		line, err := in.ReadString('\n')
		if err != nil {
			return err
		}
		switch rest := strings.TrimSpace(line[1:]); {
		case line[0] == '-':
			return errors.New(rest)
		case line[0] == '*':
			count += max(need(strconv.Atoi(rest)), 0)
		case line[0] == '$' && rest != "-1":
			if _, err := in.Discard(need(strconv.Atoi(rest)) + len("\r\n")); err != nil {
				return err
			}
		}
	}
	return nil
}
