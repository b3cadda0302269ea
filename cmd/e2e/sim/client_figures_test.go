//go:build sim

package sim

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/system"
	"github.com/kringdb/kring/ring/client"
)

// TestFiguresEqualWhatClientsSaw compares the figures about clients with the count of the senders.
func TestFiguresEqualWhatClientsSaw(t *testing.T) {
	for name, secure := range map[string]bool{"plain": false, "identities": true} {
		t.Run(name, func(t *testing.T) {
			o, err := simulate(t, 1, func(w *world) {
				w.network.SetLatency(50 * time.Microsecond)
				if secure {
					w.secure()
				}
				compareClientFigures(w.newCluster("", shape{
					Coordinators: 3, Nodes: 3, Gateways: 2, Partitions: 16, Replicas: 3, MinInSync: 2,
				}))
			})
			require.NoError(t, err)
			require.Empty(t, o.Violations, o.dir)
		})
	}
}

func compareClientFigures(c *cluster) {
	const nodeDistance = 4 * time.Millisecond // so that the way to a gateway is a small part of each latency
	for _, n := range c.of(identity.Node) {
		c.network.Slow(n.ip, nodeDistance)
	}
	s := startSenders(c)
	c.sleep(7 * time.Second)
	s.compareViews()

	c.beside(func() {
		for ; ; c.sleep(500 * time.Millisecond) {
			s.compareAPI()
		}
	})
	for _, role := range []identity.Role{identity.Node, identity.Gateway} {
		joiner := c.add(role)
		c.network.Slow(joiner.ip, nodeDistance)
		joiner.start()
		c.await("the member has joined", c.notWhole)
	}
	for _, id := range []string{"g2", "n1"} {
		c.server(id).stop()
		c.sleep(time.Second)
		c.server(id).start()
		c.await("the member is back", c.notWhole)
	}
	c.check(truth, s.maxErrors == 0, "planned changes are shown with %.1f errors/s", s.maxErrors)

	powerOn := c.server("n2").cutPower()
	c.sleep(4 * time.Second)
	c.check(truth, s.maxErrors > 0, "the requests that a dead node has delayed have not timed out")
	powerOn()
	c.server("n2").start()
	c.await("the node is back", c.notWhole)

	leader := s.leader()
	leader.kill()
	c.sleep(8 * time.Second)
	c.check(truth, s.sawUnknown, "a new leader has shown figures at once")
	leader.start()
	c.await("the coordinator is back", c.notWhole)
	c.sleep(5 * time.Second)
	s.compareViews()
}

// senders send each kind of request at a fixed rate, and count the answers without any code of the product.
type senders struct {
	*cluster
	http *http.Client

	answersMu sync.Mutex
	answers   []sentRequest

	maxErrors  float64
	sawUnknown bool
}

type sentRequest struct {
	ended         time.Time
	took          time.Duration
	timed, failed bool
}

// sentKind sends so many requests in one call. It returns an error only for a failure of the cluster.
type sentKind struct {
	requests int
	timed    bool
	send     func(ctx context.Context, key string) error
}

// senderTimeout is shorter than a failover.
const senderTimeout = 400 * time.Millisecond

func startSenders(c *cluster) *senders {
	transport := &http.Transport{DialContext: system.Dialer(&plainDialer), MaxIdleConnsPerHost: 64}
	s := &senders{cluster: c, http: &http.Client{Transport: transport}}
	config, gateway := c.clientConfig(), c.gateways()[0]
	direct := need(ask(c.world, func(ctx context.Context) (*client.Client, error) { return client.Open(ctx, config) }))
	ports, probed := c.redisClients(), c.gateways()[1]
	kinds := slices.Concat(s.sentRESTKinds(gateway), sentRedisKinds(ports[0]), sentGoKinds(direct), []sentKind{
		{0, false, func(ctx context.Context, _ string) error { return s.request(ctx, "GET", probed+"/readyz", "") }},
		{0, false, func(ctx context.Context, _ string) error { return s.request(ctx, "GET", gateway+"/metrics", "") }},
		{0, false, func(ctx context.Context, _ string) error { return ports[1].Ping(ctx).Err() }},
	})
	const interval = 200 * time.Millisecond
	for i, kind := range kinds {
		c.desk.spawn(func() {
			<-time.After(interval * time.Duration(i) / time.Duration(len(kinds)))
			for n, tick := 0, time.Tick(interval); ; n++ {
				go s.send(kind, fmt.Sprintf("k/%d/%d", i, n%16))
				<-tick
			}
		})
	}
	return s
}

func (s *senders) send(kind sentKind, key string) {
	began := time.Now()
	err := kind.send(context.Background(), key)
	failed := failedLines(0)
	if err != nil && !errors.As(err, &failed) {
		failed = failedLines(kind.requests)
	}
	s.answersMu.Lock()
	defer s.answersMu.Unlock()
	for i := range kind.requests {
		s.answers = append(s.answers, sentRequest{time.Now(), time.Since(began), kind.timed, i < int(failed)})
	}
}

// failedLines is the error of an answer in which only so many lines have failed.
type failedLines int

func (n failedLines) Error() string { return fmt.Sprintf("%d lines have failed", int(n)) }

func (s *senders) open(ctx context.Context, method, url, body string) (*http.Response, error) {
	r := need(http.NewRequestWithContext(ctx, method, url, strings.NewReader(body)))
	if token := s.firstToken(); token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	if strings.HasSuffix(url, "/cluster/watch") {
		r.Header.Set("Accept", "text/event-stream")
	}
	return s.http.Do(r)
}

func (s *senders) fetch(ctx context.Context, method, url, body string) (string, error) {
	answer, err := s.open(ctx, method, url, body)
	if err != nil {
		return "", err
	}
	text, err := io.ReadAll(answer.Body)
	if answer.StatusCode >= http.StatusInternalServerError {
		err = errors.New(answer.Status)
	} else if n := strings.Count(string(text), `"retryable":true`); n > 0 {
		err = failedLines(n)
	}
	return string(text), errors.Join(err, answer.Body.Close())
}

func (s *senders) request(ctx context.Context, method, url, body string) error {
	_, err := s.fetch(ctx, method, url, body)
	return err
}

func (s *senders) sentRESTKinds(gateway string) []sentKind {
	kind := func(requests int, timed bool, method, path, body string) sentKind {
		return sentKind{requests, timed, func(ctx context.Context, key string) error {
			fill := strings.NewReplacer("KEY", key, "TIMEOUT", "timeout="+senderTimeout.String())
			return s.request(ctx, method, gateway+fill.Replace(path), fill.Replace(body))
		}}
	}
	return []sentKind{
		kind(1, true, "PUT", "/v1/kv/KEY?TIMEOUT", "value"),
		kind(1, true, "GET", "/v1/kv/KEY?TIMEOUT", ""),
		{1, true, func(ctx context.Context, key string) error { // the gateway has a longer timeout
			ctx, cancel := context.WithTimeout(ctx, senderTimeout)
			defer cancel()
			return s.request(ctx, "GET", gateway+"/v1/kv/"+key, "")
		}},
		kind(1, true, "DELETE", "/v1/kv/KEY?TIMEOUT", ""),
		kind(1, true, "POST", "/v1/kv/KEY?incr=1&TIMEOUT", ""),
		kind(1, false, "GET", "/v1/kv/KEY?nonsense=1", ""),
		kind(1, true, "GET", "/v1/kv?prefix=k/0/", ""),
		kind(1, true, "GET", "/v1/kv?prefix=k/0/&count=true", ""),
		kind(1, true, "POST", "/v1/batch?atomic=true", `{"key":"KEY","value":"1"}`+"\n"+`{"key":"KEY+","value":"2"}`),
		kind(2, true, "POST", "/v1/batch?TIMEOUT", `{"op":"get","key":"KEY"}`+"\n"+`{"op":"get","key":"KEY+"}`),
	}
}

func sentRedisKinds(port *redis.Client) []sentKind {
	kind := func(timed bool, words string) sentKind {
		return sentKind{1, timed, func(ctx context.Context, key string) error {
			var args []any
			for word := range strings.FieldsSeq(strings.ReplaceAll(words, "KEY", key)) {
				args = append(args, word)
			}
			if err := port.Do(ctx, args...).Err(); !errors.Is(err, redis.Nil) {
				return err
			}
			return nil
		}}
	}
	return []sentKind{
		kind(true, "set KEY value"), kind(true, "get KEY"), kind(true, "hset KEY field value"),
		kind(true, "scan 0 match k/0/*"), kind(false, "blpop KEY 0.1"),
		{1, true, func(ctx context.Context, key string) error {
			_, err := port.TxPipelined(ctx, func(p redis.Pipeliner) error {
				return errors.Join(p.Incr(ctx, key).Err(), p.Incr(ctx, key).Err())
			})
			return err
		}},
	}
}

func sentGoKinds(c *client.Client) []sentKind {
	kind := func(requests int, send func(ctx context.Context, key []byte) error) sentKind {
		return sentKind{requests, true, func(ctx context.Context, key string) error {
			ctx, cancel := context.WithTimeout(ctx, senderTimeout)
			defer cancel()
			if err := send(ctx, []byte(key)); !errors.Is(err, client.ErrNotFound) {
				return err
			}
			return nil
		}}
	}
	twoKeys := func(op client.OpKind, key []byte) []client.Op {
		return []client.Op{{Kind: op, Key: key}, {Kind: op, Key: append(slices.Clip(key), '+')}}
	}
	prefix := client.Range{Prefix: []byte("k/0/")}
	return []sentKind{
		kind(1, func(ctx context.Context, key []byte) error { return onlyError(c.Put(ctx, key, key)) }),
		kind(1, func(ctx context.Context, key []byte) error { return onlyError(c.Get(ctx, key)) }),
		kind(1, func(ctx context.Context, key []byte) error { return onlyError(c.DeletePrefix(ctx, key, nil)) }),
		kind(1, func(ctx context.Context, _ []byte) error { return onlyError(c.CountKeys(ctx, prefix)) }),
		kind(1, func(ctx context.Context, key []byte) error {
			return onlyError(c.Atomic(ctx, twoKeys(client.OpPut, key)))
		}),
		kind(1, func(ctx context.Context, key []byte) error {
			return onlyError(c.Atomic(ctx, twoKeys(client.OpGet, key)))
		}),
		kind(1, func(ctx context.Context, key []byte) error {
			return c.Batch(ctx, []client.Op{{Kind: client.OpGet, Key: key}})[0].Err
		}),
		kind(1, func(ctx context.Context, _ []byte) (err error) {
			for _, last := range c.Scan(ctx, prefix) {
				err = last
			}
			return err
		}),
	}
}

// own returns the senders' figures of the 5 s before end. The percentiles are those of ranks that are higher by
// spread.
func (s *senders) own(end time.Time, spread float64) (figures [4]float64) {
	const window = 5 * time.Second
	s.answersMu.Lock()
	defer s.answersMu.Unlock()
	var micros []float64
	for _, a := range s.answers {
		if a.ended.After(end) || a.ended.Before(end.Add(-window)) {
			continue
		}
		figures[0] += 1 / window.Seconds()
		if a.failed {
			figures[1] += 1 / window.Seconds()
		}
		if a.timed {
			micros = append(micros, float64(a.took.Microseconds()))
		}
	}
	slices.Sort(micros)
	figures[2] = micros[int((0.5+4*spread)*float64(len(micros)))]
	figures[3] = micros[int((0.99+spread)*float64(len(micros)))]
	return figures
}

// compare checks the rate, the errors, p50 and p99 of a view. Its figures may be up to two seconds old.
func (s *senders) compare(view string, shown [4]float64) {
	const tolerance = 0.1 // a node that stops or dies takes the last reports of Go clients with it
	for i, name := range []string{"requests/s", "errors/s", "p50", "p99"} {
		low, high := math.Inf(1), 0.0
		for age := time.Duration(0); age <= 2*time.Second; age += 250 * time.Millisecond {
			end := time.Now().Add(-age)
			low, high = min(low, s.own(end, -0.005)[i]), max(high, s.own(end, 0.005)[i])
		}
		s.check(truth, low*(1-tolerance) <= shown[i] && shown[i] <= high*(1+tolerance),
			"%s shows %s of %.1f, and the senders have %.1f to %.1f", view, name, shown[i], low, high)
	}
}

func figuresOf(c api.Clients) [4]float64 {
	return [4]float64{c.RequestsPerSecond, c.ErrorsPerSecond, float64(c.P50Micros), float64(c.P99Micros)}
}

func (s *senders) compareAPI() {
	switch r, err := get[api.Rebalance](s.cluster, api.RebalancePath); {
	case err != nil: // there is no leader
	case r.Clients.Unknown:
		s.sawUnknown = true
	default:
		s.maxErrors = max(s.maxErrors, r.Clients.ErrorsPerSecond)
		s.compare("the API", figuresOf(r.Clients))
	}
}

func (s *senders) leader() *server {
	all := need(ask(s.world, s.rest.Members)).Coordinators
	return s.server(all[slices.IndexFunc(all, func(c api.Coordinator) bool { return c.Leader })].ID)
}

// compareViews compares every view while no request fails.
func (s *senders) compareViews() {
	number := func(text, pattern string) float64 {
		found := regexp.MustCompile(pattern).FindStringSubmatch(text)
		if !s.check(truth, found != nil, "%q is not in %s", pattern, text) {
			return 0
		}
		return need(strconv.ParseFloat(found[1], 64))
	}
	for command, pattern := range map[string]string{"rebalance": `(\d+) requests/s`, "top --count 1": `req/s (\d+)`} {
		text := s.kring(words("%s", command)...).output
		_, text, _ = strings.Cut(text, "clients ")
		s.compare("kring "+command, [4]float64{
			number(text, pattern), float64(strings.Count(text, "errors")),
			1e3 * number(text, `p50 ([\d.]+) ?ms`), 1e3 * number(text, `p99 ([\d.]+) ?ms`),
		})
	}

	url := "http://" + s.leader().address(metricsPort) + "/metrics"
	text := need(ask(s.world, func(ctx context.Context) (string, error) { return s.fetch(ctx, "GET", url, "") }))
	metric := func(name string) float64 { return number(text, `\nkring_coordinator_clients_`+name+` (\S+)`) }
	s.compare("the metrics", [4]float64{
		metric("requests_per_second"), metric("errors_per_second"),
		1e6 * metric("p50_seconds"), 1e6 * metric("p99_seconds"),
	})

	url = s.gateways()[0] + "/v1/cluster/watch"
	s.compare("the dashboard's data", figuresOf(need(ask(s.world, func(ctx context.Context) (api.Clients, error) {
		answer := need(s.open(ctx, "GET", url, ""))
		var now struct{ Rebalance api.Rebalance }
		lines := bufio.NewScanner(answer.Body)
		for lines.Scan() && !strings.Contains(lines.Text(), `"rebalance":{`) {
			continue
		}
		err := json.Unmarshal([]byte(strings.TrimPrefix(lines.Text(), "data: ")), &now)
		return now.Rebalance.Clients, errors.Join(err, answer.Body.Close())
	}))))
}
