package redis

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/pubsub"
	"github.com/kringdb/kring/internal/testkit/await"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

func (p *peer) selectEvents(letters string) {
	p.t.Helper()
	require.Equal(p.t, "+OK", p.do("config", "set", pubsub.NotifySettingName, letters))
}

// listen returns a subscriber of channels, or of patterns if the names have a star.
func (d *testFrontend) listen(names ...string) *peer { return d.dial().listen(names...) }

func (p *peer) listen(names ...string) *peer {
	p.t.Helper()
	for _, name := range names {
		command := map[bool]string{false: "subscribe", true: "psubscribe"}[strings.Contains(name, "*")]
		p.expect(fmt.Sprintf("%s %s => *[$%[1]s $%[2]s …", command, name))
	}
	return p
}

// requireEvents reads messages of the form "CHANNEL TEXT".
func (p *peer) requireEvents(want ...string) {
	p.t.Helper()
	for _, event := range want {
		items := p.read().items
		require.Equal(p.t, event, items[len(items)-2].text+" "+items[len(items)-1].text)
	}
}

func (m *memory) interrupt(change client.Change) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.announce(&change)
}

func TestNotificationsAsInRedis(t *testing.T) {
	socket, d := redisSocket(t), open(t, newMemory())
	var seen [2][]string
	for side, connect := range []func() *peer{func() *peer { return dial(t, "unix", socket) }, d.dial} {
		p := connect()
		note := func(text string) { seen[side] = append(seen[side], text) }
		for _, letters := range []string{"KEA", "", "xE", "EKdtexzhsl$g", "gg$K", "Kq", "a"} {
			note(p.do("config", "set", "Notify-Keyspace-Events", letters) + p.do("config", "get", "notify-*"))
		}
		p.expect("select 3 => +OK")
		for _, c := range []struct {
			letters, topic string
			events         int
		}{
			{"KEA", "*", 10}, {"K$g", "__keyspace@3__:a*", 3}, {"K$g", "__keyspace@3__:a", 3}, {"Eg", "__key*__:*", 2}, {"KEA", "__keyevent@3__:del", 2},
			{"E$", "__keyevent@*__:set", 3}, {"KEA", "__keyspace@*__:b", 2},
		} {
			p.selectEvents(c.letters)
			subscriber := connect().listen(c.topic)
			for _, line := range []string{"set a 1", "set b 1", "del absent", "get a", "del b", "set a 2", "del a"} {
				p.do(strings.Fields(line)...)
			}
			for range c.events {
				note(subscriber.read().String())
			}
			subscriber.expect("reset => …")
			subscriber.Close()
			await.Until(t, "the watches to end", func() bool { return d.store.watches.Load() == 0 })
		}
	}
	require.Equal(t, seen[0], seen[1])
}

func TestNotificationsCrossGatewaysAndFrontends(t *testing.T) {
	store := newMemory()
	first, second := open(t, store, smallPages), open(t, store, func(c *core.Config, _ *Config) { c.ID = "g2" })
	p := first.dial()
	p.selectEvents("KEA")
	second.dial().expect("config get notify-keyspace-events => *[$notify-keyspace-events $AKE]")
	all, one := second.listen("__keyevent@*"), second.listen("__keyspace@0__:rest")
	store.set(t, "rest", "v", client.TTL(time.Millisecond))
	await.Until(t, "the expiry", func() bool { return p.do("exists", "rest") == ":0" })
	one.requireEvents("__keyspace@0__:rest set", "__keyspace@0__:rest expired")

	// Pages, anchors, messages, scripts and keys that no database has cause no event.
	require.Equal(t, ":300", p.do(numbered("sadd large", 300, "m#")...))
	p.expect("publish c m => :0", "script load return(1) => …")
	store.set(t, ".redis/16/k", "v")
	p.expect("select 15 => +OK", "hset h f v => :1", "hset h g v => :1")
	p.expect("flushdb => +OK")
	all.requireEvents("__keyevent@0__:set rest", "__keyevent@0__:expired rest", "__keyevent@0__:set large", "__keyevent@15__:set h", "__keyevent@15__:del h")
}

func TestSettingStartsAndStopsTheWatches(t *testing.T) {
	var log bytes.Buffer
	d := open(t, newMemory(), func(c *core.Config, _ *Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	p, other := d.dial(), open(t, d.store).dial()
	awaitKeyWatches := func(n int64) {
		t.Helper()
		await.Until(t, "the watches", func() bool { return d.store.watches.Load() == 2+n }) // with those of messages and of the setting
	}
	subscriber := d.listen("news", "*", "__keyevent@1__:del", "__keyevent@1__:set")
	p.expect("set off 1 => +OK")
	awaitKeyWatches(0)

	p.selectEvents("K$")
	p.expect("set on 1 => +OK")
	subscriber.requireEvents("__keyspace@0__:on set")
	awaitKeyWatches(2)
	subscriber.expect("unsubscribe __keyevent@1__:del => …", "unsubscribe __keyevent@1__:set => …")
	awaitKeyWatches(1)

	other.selectEvents("K")
	awaitKeyWatches(0)
	p.expect("set off 2 => +OK", "publish last m => :1")
	subscriber.requireEvents("last m")
	d.stop()
	require.Regexp(t, "gets no keyspace notifications.* channel=__keyevent@1__:del", log.String())
}

func TestRefusalsOfTheSetting(t *testing.T) {
	d := open(t, newMemory())
	p := d.dial()
	p.expect("config set notify-keyspace-events KEAn => -LIMIT Kring sends no events for…", "config set maxmemory 1 => -ERR unknown…")
	p.requireAnswer("-LIMIT this gateway has reached its limit of 4096 keys…", p.do(numbered("subscribe", pubsub.MaxScopes+1, "__keyspace@0__:#")...))
	d.store.set(t, layout.NotifySettingKey, "KEA?")
	p.expect("config get notify-keyspace-events => *[$notify-keyspace-events $]")
}

func TestNotificationsNeedTheRightToTheKey(t *testing.T) {
	d := open(t, newMemory())
	secrets := d.grant(1, shopToken(), &kringv1.Token{Name: "root", Admin: true}, &kringv1.Token{Name: "names", Read: [][]byte{[]byte("_")}})
	as := func(token int) *peer {
		p := d.dial()
		p.expect("auth " + secrets[token] + " => +OK")
		return p
	}
	shop, root := as(0), as(1)
	shop.expect("config set notify-keyspace-events KEA => -NOPERM…")
	root.selectEvents("KEA")
	shop.selectEvents("AEK")
	root.listen("__keyspace@0__:secret/1")
	shop.expect("subscribe __keyspace@0__:secret/1 => -NOPERM…", "subscribe __keyspace@0__:shop => -NOPERM…", "psubscribe __keyspace@0__:se* => -NOPERM…",
		"subscribe __keyevent@1__:del => -NOPERM…", "psubscribe * => -NOPERM…", "psubscribe __keys* __keyhole* => -NOPERM…", "pubsub channels => *[]")

	events, spaces, names := as(0).listen("__keyevent@0__:set"), as(0).listen("__keyspace@*"), as(2).listen("_*")
	writer := as(1)
	writer.expect("publish __keyevent@0__:set secret/2 => …")
	names.requireEvents("__keyevent@0__:set secret/2")
	for _, key := range []string{"secret/1", "shop/1", "_own"} {
		writer.expect("set " + key + " v => +OK")
	}
	events.requireEvents("__keyevent@0__:set shop/1")
	spaces.requireEvents("__keyspace@0__:shop/1 set")
	names.requireEvents("__keyspace@0__:_own set")
}

func TestSubscriberThatWouldMissANotificationIsDisconnected(t *testing.T) {
	d := open(t, newMemory())
	p, others := d.dial(), d.listen("news", "__keyspace@0__:other")
	p.selectEvents("KA")
	of := client.Item{Key: []byte("k")} // so that only one watch gets the change
	for _, change := range []client.Change{{Kind: client.ChangeReset, Item: of}, {Kind: client.ChangeStalled, Item: of, Stall: &client.Stall{}}} {
		subscriber := d.listen("__keyspace@0__:k*")
		d.store.interrupt(client.Change{Kind: client.ChangeStalled, Item: of, Stall: &client.Stall{Offline: true}})
		p.expect("set k v => +OK")
		subscriber.requireEvents("__keyspace@0__:k set")
		d.store.interrupt(change)
		subscriber.requireClosed()
	}
	p.expect("set other v => +OK")
	others.requireEvents("__keyspace@0__:other set")
}

func TestSubscriptionThatCannotBeginEndsItsConnection(t *testing.T) {
	d := open(t, newMemory())
	d.store.intercept(func(context.Context, []client.Op) error { return kverr.New(kverr.Unavailable, "offline") })
	for _, channel := range []string{"news", "__keyevent@0__:del"} {
		p := d.dial()
		p.expect("subscribe " + channel + " => -UNAVAILABLE…")
		p.requireClosed()
	}
	d.dial().expect("config get maxmemory => *[$maxmemory $0]", "config get notify* => -UNAVAILABLE…")
}

func TestNotificationsAndBlockingPopsShareTheMemoryForWatches(t *testing.T) {
	d := open(t, newMemory(), func(c *core.Config, _ *Config) {
		c.MaxWatchStateBytes = int64(10 * core.KeyWatchBytes(""))
	})
	const refusal = "-UNAVAILABLE this gateway has reached its limit of watchers and awaited keys…"
	subscriber, worker := d.dial(), d.dial()
	subscriber.selectEvents("KEA")
	greedy := d.dial()
	greedy.requireAnswer(refusal, greedy.do(numbered("subscribe", 11, "__keyspace@0__:#")...))
	subscriber.do(numbered("subscribe", 6, "__keyspace@0__:#")...)
	worker.expect("blpop a b c d e 0.01 => " + refusal)
	require.NoError(t, subscriber.Close())
	await.Until(t, "the watches have ended", func() bool { return d.WatchMemory.Used() == 0 })
	require.NotContains(t, worker.do("blpop", "a", "b", "c", "d", "e", "0.01"), "UNAVAILABLE")
}
