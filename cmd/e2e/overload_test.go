package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// loadPatterns are the rows of TestLoadPatterns.
var loadPatterns = []struct {
	name  string
	nodes int
	run   func(c *cell)
}{
	{"burst", 1, func(c *cell) { c.loadWithLongTimeout(1500, 1, 0) }},
	{"bursts", 1, func(c *cell) { c.loadWithLongTimeout(1500, 3, 0) }},
	{"loop", 1, func(c *cell) { c.loadWithLongTimeout(4000, 1, 3*time.Second) }},
	{"flood", 1, func(c *cell) { c.besideModest(flood{Callers: 6000, Times: 3}, time.Second) }},
	{"retries", 1, func(c *cell) {
		callers := 4000
		if len(c.value) > 100 {
			callers = 400
		}
		c.besideModest(flood{Callers: callers}, time.Second)
	}},
	// The modest client's own writes wait for the new primary.
	{"failover", 3, func(c *cell) {
		defer time.AfterFunc(gaugeFor+floodFor/2, func() { assert.NoError(c.t, c.Kill("n2")) }).Stop()
		c.besideModest(flood{Callers: 6000, Times: 3}, 4*time.Second)
	}},
}

// usualCells run in make test-all, where other work may use the machine.
const usualCells = `^(burst,100,256,tls|loop,100,256,plain|flood,100,256,plain)$`

// TestLoadPatterns runs the cells whose names match KRING_E2E_CELLS. With KRING_E2E_CELLS=. it runs all.
// The variable also promises an idle machine: only then does a flood have goals for time.
func TestLoadPatterns(t *testing.T) {
	slowtest.Mark(t)
	wanted, set := os.LookupEnv("KRING_E2E_CELLS")
	if !set {
		wanted = usualCells
	}
	cells, err := regexp.Compile(wanted)
	require.NoError(t, err)
	for _, p := range loadPatterns {
		for _, size := range []int{100, 1 << 20} {
			for _, mib := range []int{256, 4096} {
				for _, transport := range []string{"plain", "tls"} {
					if name := fmt.Sprintf("%s,%d,%d,%s", p.name, size, mib, transport); cells.MatchString(name) {
						t.Run(name, func(t *testing.T) {
							c := newCell(t, p.nodes, size, mib, transport == "tls")
							c.idle = set
							p.run(c)
							t.Logf("the gateway has taken %d MiB", c.peakMiB(t))
							assert.Less(t, c.peakMiB(t), mib)
						})
					}
				}
			}
		}
	}
}

// cell is a cluster with one gateway. All its clients have the same host, and differ only in their tokens.
type cell struct {
	*fixture
	t     *testing.T
	base  string
	value []byte
	keys  atomic.Int64
	idle  bool // no other work uses the machine
}

func newCell(t *testing.T, nodes, size, mib int, secure bool) *cell {
	f := startEncrypted(t, local.TopologySpec{Coordinators: 1, Nodes: nodes, Gateways: 1, Partitions: 16}, memoryLimit(mib))
	c := &cell{fixture: f, t: t, base: f.bases[0], value: make([]byte, size)}
	if secure {
		c.base = "https://" + f.https
	}
	return c
}

// application is a client with a pool of connections. It counts its answers by their status; 0: none arrived.
type application struct {
	*cell
	token    string
	timeout  time.Duration
	declared bool // the gateway learns the timeout
	client   http.Client

	mu        sync.Mutex
	statuses  map[int]int
	latencies []time.Duration
	failure   string // the last one
}

func (c *cell) application(token string, timeout time.Duration) *application {
	a := &application{cell: c, token: token, timeout: timeout, statuses: map[int]int{}}
	a.client.Transport = &http.Transport{MaxIdleConnsPerHost: 4000, TLSClientConfig: anyCertificate(), DialContext: dialWithSmallBuffer}
	c.t.Cleanup(a.client.CloseIdleConnections)
	return a
}

// dialWithSmallBuffer keeps the values of waiting callers out of the kernel. Thousands of them would exceed its memory for TCP,
// and that stalls all connections of the machine, also those between the members.
func dialWithSmallBuffer(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	if err := c.(*net.TCPConn).SetWriteBuffer(64 << 10); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (a *application) put() {
	const keys = 256
	a.call(http.MethodPut, fmt.Sprint("/v1/kv/", a.keys.Add(1)%keys), a.value)
}

func (a *application) call(method, path string, body []byte) {
	began := time.Now()
	status, text := a.exchange(method, path, body)
	a.mu.Lock()
	defer a.mu.Unlock()
	if status/100 == 2 {
		status = http.StatusOK
	} else {
		a.failure = text
	}
	a.statuses[status]++
	a.latencies = append(a.latencies, time.Since(began))
}

func (a *application) exchange(method, path string, body []byte) (status int, text string) {
	ctx, cancel := context.WithTimeout(a.t.Context(), a.timeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, a.base+path, bytes.NewReader(body))
	if err != nil {
		return 0, err.Error()
	}
	request.Header.Set("Authorization", "Bearer "+a.token)
	if a.declared {
		request.Header.Set("Request-Timeout", a.timeout.String())
	}
	response, err := a.client.Do(request)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if err != nil {
		return 0, err.Error()
	}
	return response.StatusCode, string(answer)
}

// loop runs callers that each call at least once, and again until the time is over.
func loop(callers int, length time.Duration, call func()) {
	var all sync.WaitGroup
	end := time.Now().Add(length)
	for range callers {
		all.Go(func() {
			for call(); time.Now().Before(end); {
				call()
			}
		})
	}
	all.Wait()
}

func (a *application) requireSuccess(who string) {
	slices.Sort(a.latencies)
	a.t.Logf("%s: %v, p99 %v", who, a.statuses, a.p99())
	assert.Equal(a.t, map[int]int{http.StatusOK: len(a.latencies)}, a.statuses, "%s: %s", who, a.failure)
}

func (a *application) p99() time.Duration { return a.latencies[(len(a.latencies)-1)*99/100] }

// loadWithLongTimeout runs callers that wait for their answers. Their queue can stand longer than a request waits by default: with gigabytes,
// or on a busy machine. Then they declare their timeout.
func (c *cell) loadWithLongTimeout(callers, rounds int, length time.Duration) {
	a := c.application("patient", 2*time.Minute)
	// Otherwise the pool also opens spare connections. They can fill the accept queue, which then refuses callers.
	a.client.Transport.(*http.Transport).MaxConnsPerHost = callers
	a.declared = len(c.value) > 100 || !c.idle
	for range rounds {
		loop(callers, length, a.put)
	}
	a.requireSuccess("patient callers")
}

// besideModest runs a flood, a modest client and probes. After that, the flood's own client must be served again.
func (c *cell) besideModest(f flood, slowest time.Duration) {
	const pause, recovery = 50 * time.Millisecond, 3 * time.Second
	modest, probes := c.application("modest", time.Minute), c.application("flood", time.Minute)
	probes.client.Transport.(*http.Transport).DisableKeepAlives = true
	ended := make(chan struct{})
	var beside sync.WaitGroup
	for _, call := range []func(){
		modest.put, func() { probes.call(http.MethodGet, "/livez", nil) }, func() { probes.call(http.MethodGet, "/v1/cluster", nil) },
	} {
		beside.Go(func() {
			for {
				call()
				select {
				case <-time.After(pause):
				case <-ended:
					return
				}
			}
		})
	}
	statuses := f.run(c)
	recovered := time.After(recovery)
	close(ended)
	beside.Wait()
	c.t.Logf("the flood: %v", statuses)
	for status := range statuses {
		assert.Contains(c.t, []int{http.StatusOK, http.StatusServiceUnavailable, 0}, status, "an answer to the flood")
	}
	modest.requireSuccess("the modest client")
	again := func() *application {
		after := c.application("flood", time.Minute)
		loop(64, 0, after.put)
		return after
	}
	// A busy machine can delay any answer beyond 1 s, and a probe's header until a full accept queue closes its
	// connection.
	if !c.idle {
		assert.Positive(c.t, probes.statuses[http.StatusOK], probes.failure)
		await.Until(c.t, "the flood's client to be served again", func() bool { return again().failure == "" })
		return
	}
	assert.Positive(c.t, statuses[http.StatusOK])
	assert.Less(c.t, modest.p99(), slowest)
	probes.requireSuccess("the probes")
	<-recovered
	again().requireSuccess("after the flood")
}
