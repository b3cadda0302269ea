package web

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/problem"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// pipePool is a listener for virtual time, with a pool of client connections.
type pipePool struct {
	net.Listener
	accepted, idle chan net.Conn
	closed         chan struct{}
	opened         atomic.Int64
}

// startSlow starts a gateway on pipes. Its cluster serves so many requests a second.
func startSlow(t *testing.T, capacity int, change func(*settings)) (*harness, *pipePool) {
	p := &pipePool{accepted: make(chan net.Conn), idle: make(chan net.Conn, 10_000), closed: make(chan struct{})}
	h := start(t, change, func(c *settings) { p.Listener, c.Listener = c.Listener, p })
	turns := make(chan struct{}, 1)
	h.twin.before = func(context.Context, string, []byte) error {
		turns <- struct{}{}
		<-time.After(time.Second / time.Duration(capacity))
		<-turns
		return nil
	}
	t.Cleanup(func() {
		for len(p.idle) > 0 {
			(<-p.idle).Close()
		}
	})
	return h, p
}

func (p *pipePool) Accept() (net.Conn, error) {
	select {
	case c := <-p.accepted:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipePool) Close() error {
	close(p.closed)
	return p.Listener.Close()
}

// put returns nil if no answer arrives within 1 s.
func (p *pipePool) put(header string) *answer {
	var c net.Conn
	select {
	case c = <-p.idle:
	default:
		var server net.Conn
		c, server = net.Pipe()
		p.opened.Add(1)
		p.accepted <- server
	}
	defer time.AfterFunc(time.Second, func() { c.Close() }).Stop()
	value := strings.Repeat("v", 5000)
	if _, err := fmt.Fprintf(c, "PUT /v1/kv/k HTTP/1.1\r\nHost: %s\r\n%sContent-Length: %d\r\n\r\n%s", p.Addr(), header, len(value), value); err != nil {
		return nil
	}
	response, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return nil
	}
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return nil
	}
	if response.Close {
		c.Close()
	} else {
		p.idle <- c
	}
	return &answer{response, body}
}

// offer returns the answers to an open loop by their status; 0: none arrived.
func (p *pipePool) offer(rate, seconds int, headers ...string) map[int][]*answer {
	var mu sync.Mutex
	var all sync.WaitGroup
	answers := map[int][]*answer{}
	for i := range rate * seconds {
		<-time.After(time.Second / time.Duration(rate))
		all.Go(func() {
			a, status := p.put(headers[i%len(headers)]), 0
			if a != nil {
				status = a.StatusCode
			}
			mu.Lock()
			defer mu.Unlock()
			answers[status] = append(answers[status], a)
		})
	}
	all.Wait()
	return answers
}

// TestOverload offers three times the capacity. Half the requests are plain, and the others must pass through net/http.
func TestOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const capacity, seconds = 400, 5
		concerns := make(chan string, 1000)
		h, p := startSlow(t, capacity, func(c *settings) {
			c.Heartbeat = func(_ context.Context, r *kringv1.HeartbeatRequest) (*kringv1.HeartbeatResponse, error) {
				for _, concern := range r.GetConcerns() {
					concerns <- concern.GetKind()
				}
				return &kringv1.HeartbeatResponse{ClusterId: r.GetClusterId()}, nil
			}
		})
		modest := make(chan map[int][]*answer)
		go func() { modest <- p.offer(20, seconds, "Authorization: Bearer modest\r\n") }()
		flood := p.offer(3*capacity, seconds, "", "Request-Id: mine\r\n")

		others := <-modest
		assert.Equal(t, 20*seconds, len(others[201])+len(others[204]))
		assert.Greater(t, len(flood[204]), capacity*seconds*8/10)
		assert.Less(t, len(flood[0]), 3*capacity*seconds/100)
		forms, direct := map[string]bool{}, 0
		for _, a := range flood[503] {
			p := a.problem(t)
			require.Equal(t, a.Header.Get("Request-Id"), p.RequestID)
			p.RequestID = ""
			forms[fmt.Sprint(p, a.Close, a.Header.Get("Retry-After"))] = true
			if a.Header.Get("Server-Timing") == "" {
				direct++
			}
		}
		want := api.Problem{
			Type: problem.TypeURLPrefix + "busy", Title: "Busy", Status: 503, Code: "busy", Retryable: true, Outcome: kverr.OutcomeNone,
			Detail: flood[503][0].problem(t).Detail,
		}
		assert.Equal(t, map[string]bool{fmt.Sprint(want, false, "1"): true}, forms)
		assert.Greater(t, direct, len(flood[503])/5, "refusals without net/http")
		metrics := httptest.NewRecorder()
		h.server.ServeHTTP(metrics, httptest.NewRequest(http.MethodGet, "http://localhost/metrics", nil))
		assert.Contains(t, metrics.Body.String(), fmt.Sprintf("kring_gateway_http_requests_total{code=\"503\",method=\"PUT\"} %d\n", len(flood[503])))
		assert.Equal(t, "overload", <-concerns)

		assert.Len(t, p.offer(capacity/2, 1, "")[204], capacity/2, "it has recovered")
	})
}

// TestCallersThatRetryAtOnceCostLittle counts what costs a gateway its CPU time: refusals and new connections.
func TestCallersThatRetryAtOnceCostLittle(t *testing.T) {
	slowtest.Mark(t)
	const capacity, callers, seconds = 400, 800, 4
	for name, test := range map[string]struct {
		slots  int
		header string
	}{
		"plain requests":              {2 * callers, ""},
		"requests through net/http":   {2 * callers, "Request-Id: mine\r\n"},
		"more connections than slots": {callers * 3 / 4, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, p := startSlow(t, capacity, func(c *settings) { c.MaxConnections = test.slots })
				var served, refused, unknown atomic.Int64
				var all sync.WaitGroup
				begin := time.Now().Add(4 * time.Second) // the gateway has recognized the flood
				for i := range callers {
					all.Go(func() {
						<-time.After(time.Duration(i) * time.Millisecond)
						for time.Since(begin) < seconds*time.Second {
							switch a := p.put(test.header); {
							case time.Now().Before(begin):
							case a == nil:
								unknown.Add(1)
							case a.StatusCode == http.StatusServiceUnavailable:
								refused.Add(1)
							default:
								served.Add(1)
							}
							<-time.After(time.Millisecond)
						}
					})
				}
				<-time.After(time.Until(begin))
				opened := p.opened.Load()
				all.Wait()
				t.Log(served.Load(), refused.Load(), unknown.Load(), p.opened.Load()-opened)
				assert.Greater(t, int(served.Load()), capacity*seconds*8/10)
				assert.Positive(t, refused.Load())
				assert.Less(t, int(refused.Load()), 2*callers*seconds)
				assert.Zero(t, unknown.Load())
				assert.Less(t, int(p.opened.Load()-opened), callers/10)
			})
		})
	}
}
