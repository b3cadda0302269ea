package redis

import (
	"bufio"
	"net/netip"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/memnet"
)

// TestScriptsShareProcessors runs on virtual time, so it takes the processors itself.
func TestScriptsShareProcessors(t *testing.T) {
	const long = "for i = 1, 100000 do end return redis.call('incr', KEYS[1])"
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New(0)
		l, err := network.Host(netip.MustParseAddr("127.1.0.1")).Listen("127.1.0.1:1")
		require.NoError(t, err)
		d := openAt(t, l, newMemory())
		send := func(host string, args ...string) *peer {
			conn, err := network.Host(netip.MustParseAddr(host)).Dial(t.Context(), d.address)
			require.NoError(t, err)
			t.Cleanup(func() { conn.Close() })
			p := &peer{conn, t, bufio.NewReader(conn)}
			p.send(args)
			synctest.Wait()
			return p
		}
		const heavy, light = "127.1.0.2", "127.1.0.3"
		send(heavy, numbered("rpush list", 20_000, "#")...).requireNext(":20000")

		d.CPUSlots.Add(d.CPUSlots.Limit())
		var scripts []*peer
		for i := range 8 {
			scripts = append(scripts, send(heavy, "eval", long, "1", strconv.Itoa(i)))
		}
		sameKey, reply := send(heavy, "eval", long, "1", "0"), send(heavy, "lrange", "list", "0", "-1")
		require.Equal(t, len(scripts)+1, d.CPUSlots.Stats().Waiting)
		send(light, "eval", "return 7", "0").requireNext(":7")

		<-time.After(2 * commandTimeout)
		d.CPUSlots.Add(-1)
		for _, p := range scripts {
			p.requireNext(":1")
		}
		sameKey.requireNext(":2")
		require.Contains(t, reply.read().String(), "19999")
		require.Equal(t, d.CPUSlots.Limit()-1, d.CPUSlots.Used())
	})
}
