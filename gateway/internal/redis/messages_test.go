package redis

import (
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/pubsub"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/testkit/await"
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
	store.once(func(ops []client.Op) bool { return anyWrite(ops) && string(ops[len(ops)-1].Key) == "n" }, func() { store.set(t, "n", "41") })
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
		d.store.announce(&client.Change{Kind: kind, Stall: &client.Stall{Offline: true}})
		d.store.mu.Unlock()
		p.requireClosed()
	}

	d := open(t, newMemory())
	slow, publisher := d.dial(), d.dial()
	slow.expect("subscribe c => *[$subscribe $c :1]")
	for sent := 0; testutil.ToFloat64(d.metrics.droppedSubscribers) == 0; sent++ {
		require.Less(t, sent, 200, "the gateway holds 100 MB for one subscriber")
		publisher.do("publish", "c", strings.Repeat("x", 500_000))
	}
	slow.requireClosed()
}

func TestLimitOfChannels(t *testing.T) {
	p := open(t, newMemory()).dial()
	p.requireAnswer("-LIMIT this gateway has reached its limit of 50000 subscribed channels…", p.do(numbered("subscribe", pubsub.MaxTopics+1, "c#")...))
	p.expect("get k => $nil")
}

func TestMessagesCommitWithTheirWrites(t *testing.T) {
	d := open(t, newMemory())
	p, other := d.dial(), d.dial()
	stored := func() []string {
		texts, _ := resp.ParseStrings(string(d.store.items(client.OneKey([]byte(layout.MessagesKey)))[0].Value))
		return texts[1:]
	}
	p.expect("publish c 1 => :0", "set k 1 => +OK", "multi => +OK", "publish c 2 => +QUEUED", "incr k => +QUEUED", "exec => *[:0 :2]")
	require.Equal(t, 1, d.store.writeCount())
	require.Equal(t, []string{"c", "1", "c", "2"}, stored())

	p.expect("watch k => +OK")
	d.store.once(anyWrite, func() { d.store.set(t, "k", "3") })
	p.expect("multi => +OK", "publish c lost => +QUEUED", "exec => *nil")
	require.Equal(t, []string{"c", "1", "c", "2"}, stored())

	// A message depends on what its script has read, also without a write.
	d.store.once(anyWrite, func() { d.store.set(t, "k", "4") })
	require.Equal(t, ":0", p.do("eval", "return redis.call('publish', 'c', redis.call('get', 'k'))", "0"))
	require.Equal(t, []string{"c", "4"}, stored())

	// Messages that exceed one value together are still one write.
	large, writes := strings.Repeat("x", 600_000), d.store.writeCount()
	other.expect("multi => +OK", "publish c "+large+" => +QUEUED", "publish c "+large+" => +QUEUED", "exec => *[:0 :0]")
	require.Equal(t, writes+1, d.store.writeCount())

	other.expect("multi => +OK", "set k 5 => +QUEUED", "publish c "+large+large+" => +QUEUED", "exec => -LIMIT the message has…", "get k => $4")
}

func TestAnswerFollowsEarlierMessages(t *testing.T) {
	d := open(t, newMemory())
	p := d.dial()
	p.expect("subscribe c => *[$subscribe $c :1]")
	// The message is stored, and reaches the gateway only when the gateway asks for it.
	late := &client.Change{Kind: client.ChangePut, Item: client.Item{Key: []byte(layout.MessagesKey), Version: 100, Value: resp.AppendStrings(nil, []string{"id", "c", "m"})}}
	d.store.mu.Lock()
	d.store.values[layout.MessagesKey] = client.Value{Result: client.Result{Version: late.Version}}
	d.store.mu.Unlock()
	d.store.once(func(ops []client.Op) bool { return string(ops[0].Key) == layout.MessagesKey }, func() {
		d.store.mu.Lock()
		defer d.store.mu.Unlock()
		d.store.announce(late)
	})
	require.Equal(t, "*[$message $c $m]", p.do("ping"))
	require.Equal(t, "*[$pong $]", p.read().String())
}
