//go:build sim

package sim

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/internal/testkit/memnet"
)

// TestMemory sends a random mix of large requests to a gateway with 256 MiB. With an even seed, the mix fills all
// budgets at once.
func TestMemory(t *testing.T) { search(t, "sim-memory", 2, (*world).mixRequests) }

const (
	stallTime  = 4500 * time.Millisecond // pause of slow clients; a gateway allows a body 5 s
	crowdBytes = 80 << 20                // bytes that one crowd sends or receives, which exceeds each budget
	maxCharged = 150 << 20
)

// crowd is some connections that send the same request.
type crowd struct {
	memoryKind
	request                     []byte
	answerBytes                 int // when the request runs alone
	hosts                       []*memnet.Host
	sendsSlowly, receivesSlowly bool
}

func (w *world) mixRequests() {
	runtime.MemProfileRate = 128 << 10
	maxValue := pick(w, 1<<20, 4<<20, 16<<20, 16<<20)
	c := w.newCluster("", shape{
		Coordinators: 1, Nodes: pick(w, 1, 3), Gateways: 1, Partitions: pick[uint32](w, 8, 32), Replicas: 1, MinInSync: 1,
		MaxValueBytes: int64(maxValue),
	})
	s := &sharing{cluster: c, gateway: c.of(identity.Gateway)[0]}
	var kinds []memoryKind
	for _, prefix := range []string{"a/", "b/"}[:pick(w, 1, 2)] {
		d := w.randomDataset(prefix, maxValue)
		s.store(&d)
		kinds = append(append(kinds, d.restKinds()...), d.redisKinds()...)
	}
	delay, common := pick(w, 0, 2*time.Millisecond, 10*time.Millisecond), w.network.Host(w.newAddress())
	for _, node := range c.of(identity.Node) {
		w.network.Slow(node.ip, delay)
	}
	var crowds []*crowd
	fillsBudgets := w.seed%2 == 0
	if fillsBudgets {
		crowds = s.crowdsThatFill(common)
	}
	for count := pick(w, 1, 2, 3, 4); len(crowds) < count; {
		if next := s.randomCrowd(pick(w, kinds...), common); next != nil {
			crowds = append(crowds, next)
		}
	}
	s.runCrowds(crowds, common, fillsBudgets)
}

// crowdsThatFill returns a crowd of slow clients for each budget. They have many addresses, because a single client
// must leave room for others.
func (s *sharing) crowdsThatFill(common *memnet.Host) (crowds []*crowd) {
	d := dataset{"full/", s.randomText(s.upTo(800<<10, 1<<20)), 8, 1}
	s.store(&d)
	for _, kind := range d.restKinds() {
		if !slices.Contains(kindsThatFill, kind.name) {
			continue
		}
		c := s.measureCrowd(kind, common)
		for range crowdBytes / (len(c.request) + c.answerBytes) {
			c.hosts = append(c.hosts, s.network.Host(s.newAddress()))
		}
		c.sendsSlowly, c.receivesSlowly = c.name == "write" || c.name == pausing, true
		s.say("%d times %s, to fill a budget", len(c.hosts), c.name)
		crowds = append(crowds, c)
	}
	return crowds
}

// checkBudgetsAreFull fails if the mix of crowdsThatFill no longer tests what it is for.
func (s *sharing) checkBudgetsAreFull() {
	const mib, answerBytes = 1 << 20, 256 << 20 / 10 // see sizeGateway
	for name, limit := range map[string]int{
		"http_body_bytes": answerBytes, "http_answer_bytes": 2 * answerBytes,
		"read_ahead_bytes": answerBytes / 2, "held_batch_bytes": answerBytes,
	} {
		used := s.metric(name)
		s.say("%s: %d of %d MiB", name, used/mib, limit/mib)
		s.check(truth, used >= limit*2/3, "%s is only %d of %d MiB", name, used/mib, limit/mib)
	}
}

func (s *sharing) store(d *dataset) {
	s.say("%s has %d values of %d times %q", d.prefix, d.count, len(d.value), d.value[:1])
	s.outside(func() {
		for i := range d.count {
			must(s.once(s.desk.Host, &requestKind{light: restText(fmt.Sprint("PUT /v1/kv/", d.prefix, i), d.value)}))
		}
		fields := numbered(" %d "+strings.Repeat("v", 100), d.fields)
		must(s.once(s.desk.Host, &requestKind{replies: 2, light: redisText("HSET hash/"+d.prefix+fields, "SET tiny v")}))
	})
}

// measureCrowd returns a crowd without hosts, or nil if the request exceeds a limit even when it runs alone.
func (s *sharing) measureCrowd(kind memoryKind, common *memnet.Host) *crowd {
	c := &crowd{memoryKind: kind, request: []byte(kind.text())}
	var err error
	s.outside(func() { c.answerBytes, err = s.exchange(c, common, time.Now()) })
	if err != nil {
		s.check(progress, strings.Contains(err.Error(), "LIMIT") || strings.Contains(err.Error(), "value_too_large"),
			"a %s fails alone: %v", c.name, err)
		return nil
	}
	return c
}

// randomCrowd is measureCrowd with hosts.
func (s *sharing) randomCrowd(kind memoryKind, common *memnet.Host) *crowd {
	c := s.measureCrowd(kind, common)
	if c == nil {
		return nil
	}
	most := min(max(crowdBytes/(len(c.request)+c.answerBytes), 4), 48)
	if c.name == proxied {
		most = 2
	}
	host, apart := pick(s.world, common, s.network.Host(s.newAddress())), s.chance(35)
	for range s.upTo(most/3+1, most) {
		if apart {
			host = s.network.Host(s.newAddress())
		}
		c.hosts = append(c.hosts, host)
	}
	c.sendsSlowly, c.receivesSlowly = len(c.request) > 64<<10 && c.name != proxied && s.chance(50), s.chance(50)
	c.sendsSlowly = c.sendsSlowly || c.name == pausing
	s.say("%d times %s: sends %d bytes (slowly: %t), receives %d (slowly: %t); common host: %t, apart: %t",
		len(c.hosts), c.name, len(c.request), c.sendsSlowly, c.answerBytes, c.receivesSlowly, host == common, apart)
	return c
}

func (s *sharing) runCrowds(crowds []*crowd, common *memnet.Host, fillsBudgets bool) {
	before, resume, running := gatewayHeap(), time.Now().Add(stallTime), 0
	hosts := map[*memnet.Host]bool{}
	for _, c := range crowds {
		start := pick(s.world, 0, s.between(0, time.Second))
		for _, host := range c.hosts {
			running, hosts[host] = running+1, true
			s.beside(func() {
				s.sleep(start)
				var size int
				var err error
				s.outside(func() { size, err = s.exchange(c, host, resume) })
				const idBytes = 4 // the ID of a request grows
				s.check(progress, err == nil && size >= c.answerBytes && size <= c.answerBytes+idBytes,
					"in the mix, a %s gets %d of %d bytes: %v", c.name, size, c.answerBytes, err)
				running--
			})
		}
	}
	s.sleep(stallTime - time.Second)
	isIdle := s.idles(100 * time.Millisecond)
	if isIdle {
		s.checkHeap(before, running)
	}
	if fillsBudgets {
		s.check(truth, isIdle, "the heap was not checked, because values are still in transit")
		s.checkBudgetsAreFull()
	}
	s.checkPrompt(common, "a small request", 100)
	if len(hosts) == 1 {
		s.checkPrompt(s.desk.Host, "the request of a second client", 10_000)
	}
	s.sleep(time.Until(resume))
	for running > 0 {
		waiting := s.metric(`admission_waiting\S*`)
		s.check(progress, !s.idles(time.Second) || min(waiting, s.metric(`admission_waiting\S*`)) == 0,
			"%d requests wait at an idle gateway", waiting)
	}
	left := s.metric(charges + `|admission_waiting\S*|http_in_flight`)
	s.check(truth, left == 0, "at the end, the budgets hold %d", left)
}

// idles waits, and reports whether the network has carried no values meanwhile.
func (s *sharing) idles(d time.Duration) bool {
	before := s.network.Traffic().Bytes
	s.sleep(d)
	return s.network.Traffic().Bytes-before < 100<<10
}

// checkHeap compares the charges with the heap. Only slow clients and those behind them may be left.
func (s *sharing) checkHeap(before, connections int) {
	const caches, connection = 6 << 20, 256 << 10
	heap, charged := gatewayHeap()-before, s.metric(charges)
	s.say("%d connections hold %d KiB, and are charged %d KiB", connections, heap>>10, charged>>10)
	s.check(cost, heap <= charged*5/4+caches+connections*connection && charged <= maxCharged,
		"the requests hold %d MiB, and are charged %d MiB", heap>>20, charged>>20)
}

// checkPrompt sends requests with a body of this size, which must not wait for the slow clients.
func (s *sharing) checkPrompt(from *memnet.Host, what string, size int) {
	value := strings.Repeat("v", size)
	for _, k := range []requestKind{
		{light: restText("GET /v1/kv/tiny", "")},
		{light: restText("PUT /v1/kv/tiny?current=true", value, failing)},
		{light: restText("GET /v1/kv?prefix=tiny&values=true", "")},
		{light: restText("GET /v1/kv?prefix=tiny&values=true", "", "Accept: application/x-ndjson")},
		{light: restText("POST /v1/batch", strings.Repeat(`{"op":"get","key":"tiny"}`+"\n", 2))},
		{light: redisText("MGET tiny absent", "SETNX tiny "+value), replies: 2},
	} {
		s.beside(func() {
			began := time.Now()
			var err error
			s.outside(func() { err = s.once(from, &k) })
			s.check(progress, err == nil && time.Since(began) < 800*time.Millisecond,
				"%s takes %v: %.40q: %v", what, time.Since(began), k.light, err)
		})
	}
}

const charges = "http_body_bytes|http_answer_bytes|read_ahead_bytes|held_batch_bytes"

// metric returns the sum of the gateway's metrics whose names match.
func (s *sharing) metric(names string) (sum int) {
	s.outside(func() {
		conn := s.dial(s.desk.Host, &requestKind{})
		defer conn.Close()
		need(io.WriteString(conn, "GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n"))
		lines := regexp.MustCompile(`\nkring_gateway_(?:`+names+`) (\S+)`).FindAllSubmatch(need(io.ReadAll(conn)), -1)
		if len(lines) == 0 {
			panic("no metric matches " + names)
		}
		for _, line := range lines {
			sum += int(need(strconv.ParseFloat(string(line[1]), 64)))
		}
	})
	return sum
}

// gatewayHeap estimates the live bytes that the gateway and its Go client have allocated, from the heap profile.
func gatewayHeap() (size int) {
	runtime.GC()
	runtime.GC() // empties the pools
	count, _ := runtime.MemProfile(nil, false)
	records := make([]runtime.MemProfileRecord, 2*count)
	count, _ = runtime.MemProfile(records, false)
	for i := range records[:count] {
		r, stack := &records[i], ""
		for _, pc := range r.Stack() {
			stack += runtime.FuncForPC(pc).Name() + " "
		}
		ours := strings.Contains(stack, "kring/gateway/") || strings.Contains(stack, "kring/ring/client.")
		if ours && !strings.Contains(stack, "/memnet.") {
			sampled := 1 - math.Exp(-float64(r.InUseBytes()/r.InUseObjects())/float64(runtime.MemProfileRate))
			size += int(float64(r.InUseBytes()) / sampled)
		}
	}
	return size
}

// exchange sends the request of a crowd, and returns the size of its answer. A slow client stalls until resume.
func (s *sharing) exchange(c *crowd, from *memnet.Host, resume time.Time) (size int, err error) {
	conn := s.dial(from, &requestKind{replies: c.replies})
	defer conn.Close()
	must(conn.SetDeadline(time.Now().Add(2 * time.Minute)))
	var sent atomic.Bool
	go func() { // the reader learns of a failed write
		const last = 30
		end := max(len(c.request)-last, 0)
		if _, err := conn.Write(c.request[:end]); err == nil && c.sendsSlowly {
			<-time.After(time.Until(resume))
		}
		sent.Store(true)
		_, _ = conn.Write(c.request[end:])
	}()
	var seen answerSink
	if c.receivesSlowly && c.name != proxied {
		<-time.After(time.Until(resume))
	}
	if c.replies > 0 {
		err := readReplies(bufio.NewReaderSize(io.TeeReader(conn, &seen), 64<<10), c.replies)
		return seen.size, err
	}
	answer, err := http.ReadResponse(bufio.NewReaderSize(conn, 64<<10), nil)
	if err != nil {
		return 0, err
	}
	defer answer.Body.Close()
	if c.name == proxied && !sent.Load() {
		return 0, errors.New("the answer begins before the body has ended")
	}
	_, err = io.Copy(&seen, answer.Body)
	return seen.size, cmp.Or(seen.failure, err)
}

// answerSink measures an answer, and records its first error other than a failed condition.
type answerSink struct {
	size    int
	failure error
}

func (a *answerSink) Write(p []byte) (int, error) {
	a.size += len(p)
	for rest := p; len(rest) > 0 && a.failure == nil; {
		if _, rest, _ = bytes.Cut(rest, []byte(`"code":"`)); len(rest) > 0 && rest[0] != 'p' {
			a.failure = fmt.Errorf("%.300s", p[max(len(p)-len(rest)-200, 0):])
		}
	}
	return len(p), nil
}
