package e2e

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/freeport"
	"github.com/kringdb/kring/internal/stats"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// skewedKeys yields the same keys and values in every run. Their prefixes differ in number, in sizes and in hash tags.
func skewedKeys(n int) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		r, noise := rand.New(rand.NewPCG(1, 2)), make([]byte, 4<<20)
		for i := range noise {
			noise[i] = "abcdefghijklmnop"[r.IntN(16)]
		}
		tenants := rand.NewZipf(r, 1.2, 1, 499)
		around := func(median, most float64) int { return int(min(median*math.Exp(1.2*r.NormFloat64()), most)) }
		for i := range n {
			var key string
			var size int
			switch x := r.IntN(10000); {
			case x < 4000:
				key, size = fmt.Sprintf("user:%d:profile", i), 60+r.IntN(140)
			case x < 6500:
				key, size = fmt.Sprintf("session/%016x", r.Uint64()), 40
			case x < 8000:
				key, size = fmt.Sprintf("events/%02d/%d", min(int(r.ExpFloat64()*4), 29), i), around(100, 64<<10)
			case x < 8800:
				key, size = fmt.Sprintf("cart:{big}:%d", i), 80
			case x < 9500:
				key, size = fmt.Sprintf("tenant/{t%d}/%d", tenants.Uint64(), i), 20+r.IntN(200)
			case x < 9900:
				key, size = fmt.Sprintf("%016x", r.Uint64()), 30
			case x < 9998:
				key, size = fmt.Sprintf("logs/%d", i), 1000+r.IntN(2000)
			default:
				key, size = fmt.Sprintf("img/%d", i), around(60<<10, 1<<20)
			}
			if !yield(key, noise[r.IntN(2<<20):][:size]) {
				return
			}
		}
	}
}

// loadSkewed stores the keys, in one transaction for many keys of a partition.
func loadSkewed(t *testing.T, c *client.Client, n int) {
	partitions := len(c.Table().Partitions)
	pending, bytes := make([][]client.Op, partitions), make([]int, partitions)
	var storing errgroup.Group
	storing.SetLimit(6)
	store := func(p ring.PartitionID) {
		if ops := pending[p]; len(ops) > 0 {
			storing.Go(func() error { _, err := c.Atomic(t.Context(), ops); return err })
		}
		pending[p], bytes[p] = nil, 0
	}
	for key, value := range skewedKeys(n) {
		p := ring.PartitionOf([]byte(key), uint32(partitions))
		pending[p], bytes[p] = append(pending[p], client.Op{Key: []byte(key), Value: value}), bytes[p]+len(value)
		if len(pending[p]) == 1000 || bytes[p] > 1<<20 {
			store(p)
		}
	}
	for p := range pending {
		store(ring.PartitionID(p))
	}
	require.NoError(t, storing.Wait())
}

// TestUsageFigures measures the time and the error of kring du, and the latency of clients beside it. KRING_E2E_USAGE is the
// number of keys. With KRING_E2E_USAGE_DATA, they stay in that directory for the next run.
func TestUsageFigures(t *testing.T) {
	slowtest.Mark(t)
	if os.Getenv("KRING_E2E_USAGE") == "" {
		t.Skip("set KRING_E2E_USAGE=10000000")
	}
	n, err := strconv.Atoi(os.Getenv("KRING_E2E_USAGE"))
	require.NoError(t, err)
	ports, err := freeport.Find(1)
	require.NoError(t, err)
	address := fmt.Sprint("127.0.0.1:", ports[0])
	d := startDev(t, "--processes", "--redis", address, "--data", cmp.Or(os.Getenv("KRING_E2E_USAGE_DATA"), t.TempDir()))
	seed := regexp.MustCompile(`coordinator +(127\S+)`).FindStringSubmatch(d.text.String())[1]
	c, err := client.Open(t.Context(), client.Config{Seeds: client.StaticSeeds(seed), Timeout: healthyWithin})
	require.NoError(t, err)
	defer c.Close()
	const hash, fields, fieldBytes = "user:ranking", 20_000, 1000
	if d.ok(t, "ls", "--limit", "1", "session/") == "" {
		loadSkewed(t, c, n)
	}
	redis := redisClient(t, address, 2, 0)
	for i := int(redis.HLen(t.Context(), hash).Val()); i < fields; i += 1000 {
		require.NoError(t, redis.Eval(t.Context(), `for i = 1, 1000 do redis.call('hset', KEYS[1], ARGV[1] + i, ARGV[2]) end return 1`,
			[]string{hash}, 1_000_000+i, strings.Repeat("v", fieldBytes-7)).Err())
	}

	prefixes := []string{"", "user:", "events/", "tenant/", "cart:"}
	truth := map[[2]string]api.Amount{} // keyed by prefix and part; the total has the part "*"
	count := func(key string, size int) {
		for _, prefix := range prefixes {
			if rest, ok := strings.CutPrefix(key, prefix); ok {
				part := rest[:strings.IndexAny(rest, "/:")+1]
				for _, row := range [][2]string{{prefix, "*"}, {prefix, part}} {
					if prefix != "user:" || row[1] == "*" || part == "" { // its parts are millions, and none is large
						truth[row] = api.Amount{Keys: truth[row].Keys + 1, Bytes: truth[row].Bytes + uint64(len(key)+size)}
					}
				}
			}
		}
	}
	for key, value := range skewedKeys(n) {
		count(key, len(value))
	}
	count(hash, fields*fieldBytes)
	d.ok(t, "del", "--prefix", "probe/")
	t.Log("\n" + d.ok(t, "du"))
	for _, prefix := range prefixes {
		requireUsage(t, d, prefix, truth)
	}

	p99 := func(work func()) time.Duration {
		all := slices.Sorted(slices.Values(latenciesDuring(t, c, n, work)))
		return all[len(all)*99/100].Round(10 * time.Microsecond)
	}
	var alone, beside []time.Duration
	for range 11 {
		alone = append(alone, p99(func() { <-time.After(3 * time.Second) }))
		beside = append(beside, p99(func() { requireUsage(t, d, "", truth) }))
	}
	for name, rounds := range map[string][]time.Duration{"without kring du": alone, "with kring du": beside} {
		t.Logf("p99 %s: %v in the median of %v", name, stats.Median(rounds), rounds)
	}
	d.stop(t)
}

// requireUsage checks the time of kring du, and the total and every part with at least 5% of its bytes.
func requireUsage(t *testing.T, d *devRun, prefix string, truth map[[2]string]api.Amount) {
	var v api.Usage
	began := time.Now()
	require.NoError(t, json.Unmarshal([]byte(d.ok(t, "du", prefix, "-o", "json")), &v))
	took, found := time.Since(began), map[string]api.Amount{"*": v.Total}
	for _, p := range v.Parts {
		found[strings.TrimPrefix(p.Prefix, prefix)] = p.Amount
	}
	worst, rows := 0.0, 0
	for row, want := range truth {
		if got := found[row[1]]; row[0] == prefix && 20*want.Bytes >= truth[[2]string{prefix, "*"}].Bytes {
			worst = max(worst, math.Abs(float64(got.Bytes)/float64(want.Bytes)-1), math.Abs(float64(got.Keys)/float64(want.Keys)-1))
			rows++
		}
	}
	t.Logf("kring du %q: %.1f s, %d of %d keys read, largest error of %d rows %.1f%%", prefix, took.Seconds(), v.KeysRead, v.Total.Keys, rows, 100*worst)
	if took > 5*time.Second || worst > 0.1 {
		t.Errorf("kring du %q is too slow, or wrong by more than 10%%: %+v", prefix, v)
	}
}

// latenciesDuring sends 2,000 requests a second while work runs. One in ten is a write, and the others read any of the n keys.
func latenciesDuring(t *testing.T, c *client.Client, n int, work func()) (all []time.Duration) {
	const clients, every = 20, 10 * time.Millisecond
	ctx, stop := context.WithCancel(t.Context())
	var mu sync.Mutex
	var running errgroup.Group
	for range clients {
		running.Go(func() (err error) {
			for due := time.Now().Add(rand.N(every)); ctx.Err() == nil; due = due.Add(every) {
				began := due // a request that is late because of the one before has waited, too
				if wait := time.Until(due); wait > 0 {
					<-time.After(wait)
					began = time.Now()
				}
				if i := rand.IntN(n); i%10 == 0 {
					_, err = c.Put(t.Context(), fmt.Append(nil, "probe/", i%1000), make([]byte, 100))
				} else {
					_, err = c.Get(t.Context(), fmt.Appendf(nil, "user:%d:profile", i))
				}
				if err != nil && kverr.CodeOf(err) != kverr.NotFound {
					return err
				}
				mu.Lock()
				all = append(all, time.Since(began))
				mu.Unlock()
			}
			return nil
		})
	}
	work()
	stop()
	require.NoError(t, running.Wait())
	return all
}
