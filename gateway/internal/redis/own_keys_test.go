package redis

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/pubsub"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

func (m *memory) bytesUnder(prefix string) (bytes int) {
	for _, item := range m.items(client.Range{Prefix: []byte(prefix)}) {
		bytes += len(item.Value)
	}
	return bytes
}

// reader returns a connection with a token that may only read.
func (d *testFrontend) reader() *peer {
	p := d.dial()
	p.expect("auth " + d.grant(1, &kringv1.Token{Name: "reader", Read: [][]byte{[]byte("k")}})[0] + " => +OK")
	return p
}

func TestScriptsOfAReaderAreBounded(t *testing.T) {
	d := open(t, newMemory())
	p, other := d.reader(), open(t, d.store).dial()
	var shas []string
	for i := range 30 {
		shas = append(shas, p.do("script", "load", fmt.Sprintf("return %d --%s", i, strings.Repeat("x", 200_000)))[1:])
		p.expect(fmt.Sprintf("evalsha %s 0 => :%d", shas[i], i))
	}
	require.LessOrEqual(t, d.store.bytesUnder(layout.ScriptsPrefix), maxReadOnlyTokenScriptBytes)
	other.expect("evalsha "+shas[0]+" 0 => :0", "evalsha "+shas[29]+" 0 => -NOSCRIPT…")

	writes := d.store.writeCount()
	p.do("script", "load", "return 0 --"+strings.Repeat("x", 200_000))
	require.Equal(t, writes, d.store.writeCount(), "a stored script is not written again")
}

func TestCursorsOfAReaderAreBounded(t *testing.T) {
	slowtest.Mark(t)
	d := open(t, newMemory())
	for i := range 1300 {
		d.store.set(t, fmt.Sprintf("k%04d%s", i, strings.Repeat("x", 4000*(i/1000))), "v")
	}
	p := d.reader()
	scan := func(count int) string {
		p.send([]string{"scan", "0", "match", "k*y", "count", strconv.Itoa(count)})
		return p.read().items[0].text
	}
	require.Equal(t, scan(1000), scan(1000))
	var last string
	for count := 1000; count < 1300; count++ {
		last = scan(count)
	}
	require.LessOrEqual(t, d.store.bytesUnder(layout.CursorsPrefix), maxCursorBytes)
	open(t, d.store).dial().expect("scan " + last + " => *[$0 *[$k1299…")
}

func TestCountsOfSubscribersAreBounded(t *testing.T) {
	d := open(t, newMemory())
	other := open(t, d.store, func(c *core.Config, _ *Config) { c.ID = "g2" }).dial()
	p, command := d.reader(), numbered("subscribe", 1000, "k#"+strings.Repeat("x", 4000))
	p.send(command)
	all := append([]string{"pubsub", "numsub"}, command[1:]...)
	await.Until(t, "NUMSUB to count all channels", func() bool { return strings.Count(other.do(all...), " :1") == 1000 })
	require.Less(t, d.store.bytesUnder(layout.SubscriberCountsPrefix), 2*pubsub.MaxLongNameBytes)
	p.Close()
}

func TestReadsNeedNoSpace(t *testing.T) {
	d := open(t, newMemory())
	p := d.dial()
	require.Equal(t, "+OK", p.do(numbered("mset", 1001, "k#", "v")...))
	d.store.intercept(func(_ context.Context, ops []client.Op) error {
		if anyWrite(ops) {
			return kverr.New(kverr.DiskFull, "full")
		}
		return nil
	})
	p.send([]string{"scan", "0"})
	p.expect("scan " + p.read().items[0].text + " => *[$0 *[$k999]]")
	p.expect("evalsha "+p.do("script", "load", "return redis.call('get', 'k1')")[1:]+" 0 => $v", "subscribe c => *[$subscribe $c :1]")
}
