package e2e

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// threeZones has the zones of the first three nodes and gateways.
var threeZones = map[string]string{"n1": "a", "n2": "b", "n3": "c", "g1": "a", "g2": "b", "g3": "c"}

var zoneReadsSample = regexp.MustCompile(`^kring_gateway_zone_reads_total\{.*outcome="(\w+)"`)

// zoneReads returns the reads of a gateway by their outcome.
func (f *fixture) zoneReads(t *testing.T, gateway int) map[string]float64 {
	t.Helper()
	reads := map[string]float64{}
	require.NoError(t, samples(t.Context(), f.bases[gateway], func(sample string, value float64) {
		if match := zoneReadsSample.FindStringSubmatch(sample); match != nil {
			reads[match[1]] = value
		}
	}))
	return reads
}

// awaitNearReads repeats read until a follower has answered a read of the gateway.
func (f *fixture) awaitNearReads(t *testing.T, gateway int, read func(i int)) {
	t.Helper()
	before, i := f.zoneReads(t, gateway)["follower"], 0
	await.Until(t, "a follower answers", func() bool {
		read(i)
		i++
		return f.zoneReads(t, gateway)["follower"] > before
	})
}

// TestNearReads has all primaries in zone a. It writes through the gateway there, and reads through the one in zone b.
func TestNearReads(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	b := startBreakable(t, local.TopologySpec{Coordinators: 1, Nodes: 3, Gateways: 2, Partitions: 8, Redis: true}, isolation{zones: threeZones})
	b.succeeds(t, "sideline", "--auto", "off")
	b.preferZoneA(t)
	ctx := t.Context()
	put := func(value string) {
		_, err := b.rest[0].Put(ctx, []byte("k"), []byte(value), rest.PutOptions{})
		require.NoError(t, err)
	}
	writer, reader := redisClient(t, b.redis[0], 2, 0), redisClient(t, b.redis[1], 2, 0)
	near, err := bench.NewREST(bench.RESTConfig{Addresses: b.bases[1:]})
	require.NoError(t, err)
	defer func() { require.NoError(t, near.Close()) }()
	for frontend, read := range map[string]func() string{
		"REST": func() string {
			value, err := b.get(ctx, 1, []byte("k"))
			require.NoError(t, err)
			return string(value)
		},
		"batch": func() string {
			answer, err := near.Send(ctx, bench.Request{Method: http.MethodPost, Path: api.BatchPath, Body: []byte(`{"op":"get","key":"k"}` + "\n")})
			require.NoError(t, err)
			return string(answer.Body)
		},
		"Redis": func() string { return reader.Get(ctx, "k").Val() },
	} {
		for round := range 3 {
			value := fmt.Sprint(frontend, round)
			put(value)
			b.awaitNearReads(t, 1, func(int) { require.Contains(t, read(), value) })
		}
	}

	const fill = `for i = 1, 2000 do redis.call('hset', KEYS[1], i, string.rep('v', 100)) end return 1`
	await.Until(t, "a follower answers for the head and the pages of a tree", func() bool {
		require.NoError(t, writer.Del(ctx, "hash").Err())
		require.NoError(t, writer.Eval(ctx, fill, []string{"hash"}).Err())
		b.awaitNearReads(t, 1, func(int) { require.EqualValues(t, 1, reader.Exists(ctx, "hash").Val()) })
		before := b.zoneReads(t, 1)["follower"]
		require.Equal(t, strings.Repeat("v", 100), reader.HGet(ctx, "hash", "1000").Val())
		return b.zoneReads(t, 1)["follower"] >= before+2
	})

	await.Until(t, "bench and top show the zones", func() bool {
		const cmd = "bench run --workload c --keys 20 --rate 200 --duration 500ms --quiet --addr "
		return strings.Contains(b.succeeds(t, strings.Fields(cmd+b.bases[1])...), `in zone "a": 100% of`) &&
			regexp.MustCompile(`\nnear zone b reads [1-9]\d* near [1-9]`).MatchString(b.succeeds(t, "top", "--count", "1"))
	})

	require.NoError(t, b.Kill("n2"))
	for round := range 3 {
		put(fmt.Sprint(round))
		require.Equal(t, fmt.Sprint(round), reader.Get(ctx, "k").Val(), "the primary answers in place of the dead copy")
	}
}

// preferZoneA moves all primaries to n1, and waits until the gateways know that.
func (b *breakable) preferZoneA(t *testing.T) {
	t.Helper()
	b.succeeds(t, "primaries", "a")
	b.awaitPrimariesOnN1(t)
}

func (b *breakable) awaitPrimariesOnN1(t *testing.T) {
	t.Helper()
	b.until(t, "n1 is the primary of all partitions", func(ctx context.Context) bool {
		members, err := b.rest[0].Members(ctx)
		return err == nil && members.Nodes[0].Primaries == int(b.Topology().Partitions)
	})
	b.waitHealthy(t)
}
