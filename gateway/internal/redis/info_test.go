package redis

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/testkit/await"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/client"
)

// info returns the fields of a section.
func (p *peer) info(section string) map[string]string {
	fields := map[string]string{}
	for line := range strings.Lines(p.do("info", section)) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			fields[name] = value
		}
	}
	return fields
}

func TestInfoCountsAsRedisDoes(t *testing.T) {
	var counted [2]map[string]string
	for side, p := range []*peer{startRedis(t), open(t, newMemory()).dial()} {
		p.expect("set a 1 => +OK", "get a => $1", "get b => $nil", "mget a b c => …", "exists a b => :1", "ttl b => :-2", "incr a => :2",
			"hset h f v => :1", "hget h other => $nil", "hget a f => -WRONGTYPE…", "get => -ERR wrong…", "getex a => $2", "getdel b => $nil",
			"del b => :0", "multi => +OK", "get a => +QUEUED", "exec => *[$2]", "select 99 => -ERR…", "sunionstore u x y => :0")
		counted[side] = map[string]string{}
		for name, value := range p.info("all") {
			switch {
			case name == "cmdstat_info": // Redis counts a command at its end
			case strings.HasPrefix(name, "cmdstat_"):
				parts := strings.Split(value, ",")
				counted[side][name] = fmt.Sprint(parts[0], parts[3:])
			case strings.HasPrefix(name, "keyspace_"), name == "total_error_replies", name == "evicted_keys", name == "total_net_input_bytes":
				counted[side][name] = value
			}
		}
	}
	require.Equal(t, counted[0], counted[1])
}

func TestInfoCountsOnceAndMeasuresTheWait(t *testing.T) {
	d := open(t, newMemory())
	p := d.dial()
	d.store.once(anyWrite, func() { d.store.set(t, "k", "1") })
	p.expect("eval return{redis.call('get','k'),redis.call('set','k',2)} 0 => *[$1 +OK]")
	stats := p.info("stats")
	require.Equal(t, []string{"1", "0"}, []string{stats["keyspace_hits"], stats["keyspace_misses"]}, "only the try that commits")
	require.NotContains(t, p.do("info"), "cmdstat")

	d.store.intercept(func(context.Context, []client.Op) error {
		<-time.After(10 * time.Millisecond) // a slow cluster
		return nil
	})
	p.expect("strlen k => :1")
	require.Regexp(t, `^calls=1,usec=\d{5,},usec_per_call=\d{5,}\.00,`, p.info("commandstats")["cmdstat_strlen"])
}

func TestInfoCountsSentBytes(t *testing.T) {
	d := open(t, newMemory())
	subscriber, p, text := d.dial(), d.dial(), strings.Repeat("x", 500_000)
	subscriber.expect("subscribe c => *[$subscribe $c :1]")
	p.expect("publish c " + text + " => :1")
	message := resp.Push(resp.Bulk("message"), resp.Bulk("c"), resp.Bulk(text)).Append(nil, 2)
	subscriber.read()
	want := len("*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n") + len(":1\r\n") + len(message)
	await.Until(t, "the count of all bytes", func() bool { return d.stats.bytesSent.Load() == int64(want) })
	stats := p.info("stats")
	require.Equal(t, []string{strconv.Itoa(want), "1"}, []string{stats["total_net_output_bytes"], stats["pubsub_channels"]})
}

func TestExpiredKeysNeverFall(t *testing.T) {
	d := open(t, newMemory())
	const silent = -1
	for _, step := range []struct {
		ofNodes []int
		want    uint64
	}{
		{[]int{5, 7}, 12}, {[]int{6, silent}, 13}, {nil, 13}, {[]int{6, 9}, 15},
		{[]int{0, 9}, 15}, {[]int{2, 9}, 17}, {[]int{3}, 18}, // a restart, and a removal
	} {
		d.store.mu.Lock()
		d.store.nodes = nil
		for i, n := range step.ofNodes {
			node := &kringv1.NodeInfo{Member: &kringv1.Member{NodeId: strconv.Itoa(i)}}
			if n != silent {
				node.Load = &kringv1.Load{ExpiredKeys: uint64(n)}
			}
			d.store.nodes = append(d.store.nodes, node)
		}
		d.store.mu.Unlock()
		require.NoError(t, d.keyspaceStats.countExpired(t.Context()))
		require.Equal(t, step.want, d.keyspaceStats.expiredTotal, step.ofNodes)
	}
	require.Equal(t, "18", d.dial().info("stats")["expired_keys"])
}
