package redis

import (
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/await"
	"github.com/kringdb/kring/ring/client"
)

func TestMessagesCrossGateways(t *testing.T) {
	store := newMemory()
	first, second := open(t, store), open(t, store, func(c *core.Config, _ *Config) { c.ID = "g2" })
	publisher, near, far := first.dial(), first.dial(), second.dial()
	publisher.expect("publish news earlier => :0")
	near.expect("subscribe news => *[$subscribe $news :1]", "get k => -ERR Can't execute 'get'…", "ping => *[$pong $]")
	far.expect("hello 3 => …", "subscribe news => >[$subscribe $news :1]", "psubscribe n* => >[$psubscribe $n* :2]", "get k => _")
	await.Until(t, "NUMSUB to count both gateways", func() bool { return publisher.do("pubsub", "numsub", "news") == "*[$news :2]" })

	// The script loses its first commit, and still publishes once.
	store.once(func(ops []client.Op) bool { return anyWrite(ops) && string(ops[0].Key) == "n" }, func() { store.set(t, "n", "41") })
	require.Equal(t, ":1", publisher.do("eval", "return redis.call('publish', 'news', redis.call('incr', 'n'))", "0"))
	publisher.expect("publish news last => :1")
	for _, text := range []string{"42", "last"} {
		require.Equal(t, "*[$message $news $"+text+"]", near.read().String())
		require.Equal(t, ">[$message $news $"+text+"]", far.read().String())
		require.Equal(t, ">[$pmessage $n* $news $"+text+"]", far.read().String())
	}
	far.Close()
	await.Until(t, "NUMSUB to forget the subscriber", func() bool { return publisher.do("pubsub", "numsub", "news") == "*[$news :1]" })
	near.expect("unsubscribe => *[$unsubscribe $news :0]", "get n => $42")
}

func TestSubscriberThatWouldMissMessagesIsDisconnected(t *testing.T) {
	for _, kind := range []client.ChangeKind{client.ChangeReset, client.ChangeStalled} {
		d := open(t, newMemory())
		p := d.dial()
		p.expect("subscribe c => *[$subscribe $c :1]")
		d.store.mu.Lock()
		d.store.announce(&client.Change{Kind: kind})
		d.store.mu.Unlock()
		p.requireClosed()
	}

	d := open(t, newMemory())
	slow, publisher := d.dial(), d.dial()
	slow.expect("subscribe c => *[$subscribe $c :1]")
	for sent := 0; testutil.ToFloat64(d.metrics.dropped) == 0; sent++ {
		require.Less(t, sent, 200, "the gateway holds 100 MB for one subscriber")
		publisher.do("publish", "c", strings.Repeat("x", 500_000))
	}
	slow.requireClosed()
}

func TestLimitOfChannels(t *testing.T) {
	p := open(t, newMemory()).dial()
	p.requireAnswer("-ERR this gateway has reached its limit of 50000 subscribed channels…", p.do(numbered("subscribe", maxTopics+1, "c#")...))
	p.expect("get k => $nil")
}
