package redis

import (
	"maps"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/command"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/access"
	"github.com/kringdb/kring/ring/client"
)

// grant replaces the cluster's tokens, and returns their secrets.
func (d *testFrontend) grant(version uint64, tokens ...*kringv1.Token) (secrets []string) {
	for _, token := range tokens {
		secret, hash, err := access.NewSecret()
		require.NoError(d.t, err)
		token.Hash, secrets = hash, append(secrets, secret)
	}
	d.UpdateAccessList(&kringv1.HeartbeatResponse{Access: &kringv1.AccessList{Version: version, Tokens: tokens}})
	return secrets
}

func shopToken() *kringv1.Token {
	return &kringv1.Token{Name: "shop", Write: [][]byte{[]byte("shop/")}, Read: [][]byte{[]byte("prices/")}}
}

func TestLogin(t *testing.T) {
	d := open(t, newMemory())
	secret := d.grant(1, shopToken())[0]
	p := d.dial()
	p.requireAnswer("-NOAUTH…", p.do(numbered("mget", 20, "shop/#")...))
	p.expect("get shop/a => -NOAUTH Authentication required.…", "ping => -NOAUTH…", "multi => -NOAUTH…", "hello 3 => -NOAUTH…",
		"auth wrong => -WRONGPASS…", "auth anyone "+secret+" => +OK", "auth wrong => -WRONGPASS…",
		strings.Join(numbered("exists", 20, "shop/#"), " ")+" => :0",
		"reset => +RESET", "get shop/a => -NOAUTH…", "hello 3 auth default "+secret+" => %[$server $redis…", "get shop/a => _")

	subscriber := d.dial()
	subscriber.expect("auth "+secret+" => +OK", "subscribe shop/news => *[$subscribe $shop/news :1]")
	waiter := d.dial()
	waiter.expect("auth " + secret + " => +OK")
	waiter.send([]string{"brpop", "shop/jobs", "0"})
	d.awaitWaiters(1)
	p.expect("multi => +OK", "set shop/a 1 => +QUEUED")
	other := d.grant(2, &kringv1.Token{Name: "other", Admin: true})[0]
	d.dial().expect("auth "+other+" => +OK", "lpush shop/jobs a => :1", "llen shop/jobs => :1")
	waiter.requireNext("-NOAUTH…")
	p.expect("exec => -NOAUTH…", "get shop/a => -NOAUTH…")
	subscriber.requireClosed()
	require.Empty(t, d.store.items(client.OneKey([]byte("shop/a"))))
}

func TestTokenReachesOnlyItsPrefix(t *testing.T) {
	d := open(t, newMemory())
	secrets := d.grant(1, shopToken(), &kringv1.Token{Name: "root", Admin: true})
	shop, root := d.dial(), d.dial()
	shop.expect("auth " + secrets[0] + " => +OK")
	root.expect("auth " + secrets[1] + " => +OK")
	require.Equal(t, "+OK", root.do(numbered("mset", 1001, "secret/#", "v")...))
	writes := d.store.writeCount()

	// Each command gets a foreign key in each position of a key, directly and from a script.
	for _, spec := range command.All() {
		args := append([]string{spec.Name}, numbered("", max(spec.Arity, 2-spec.Arity)-1, "shop/#")...)
		if form, ok := map[string]string{
			"xread": "streams shop/0 0", "xreadgroup": "group g c streams shop/0 >", "xgroup": "destroy shop/0 g", "xinfo": "groups shop/0",
			"memory": "usage shop/0", "blmpop": "0 2 shop/0 shop/1 left", "bzmpop": "0 2 shop/0 shop/1 min",
		}[spec.Name]; ok {
			args = strings.Fields(spec.Name + " " + form)
		} else if spec.MovableKeys {
			args[1+strings.Count(spec.Name, "store")] = "2"
		}
		require.NotEmpty(t, maps.Collect(spec.Keys(args)), spec.Name)
		for key, how := range spec.Keys(args) {
			foreign := map[bool]string{false: "secret/1", true: "prices/1"}[how&command.Writes != 0]
			changed := strings.Fields(strings.Replace(strings.Join(args, " "), key, foreign, 1))
			shop.requireAnswer("-NOPERM…", shop.do(changed...), changed)
			if answer := shop.do(append([]string{"eval", "return redis.pcall(unpack(ARGV))", "0"}, changed...)...); !spec.Blocks {
				shop.requireAnswer("-NOPERM…", answer, changed)
			} else {
				require.Regexp(t, "^-NOPERM|not allowed from script", answer)
			}
		}
	}
	root.expect("subscribe secret/channel => *[$subscribe $secret/channel :1]")
	shop.expect("keys * => -NOPERM…", "keys s* => -NOPERM…", "keys shop?* => -NOPERM…", "scan 0 => -NOPERM…", "dbsize => -NOPERM…",
		"flushdb => -NOPERM…", "flushall => -NOPERM…", "script flush => -NOPERM…", "watch secret/1 => -NOPERM…", "unwatch => +OK",
		"publish prices/1 x => -NOPERM…", "subscribe shop/a secret/channel => -NOPERM…", "psubscribe s* => -NOPERM…",
		"pubsub numsub secret/channel => -NOPERM…", "pubsub channels => *[]",
		"multi => +OK", "set shop/a 1 => +QUEUED", "get secret/1 => -NOPERM…", "exec => -EXECABORT…",
		"select 1 => +OK", "get shop/a => -NOPERM…", "select 0 => +OK", "keys shop/* => *[]", "get prices/1 => $nil")
	shop.requireAnswer("-NOPERM…", shop.do("eval", "redis.call('select', 1) return redis.pcall('get', 'shop/a')", "0"))
	shop.requireAnswer("-NOPERM…", shop.do("eval", "return redis.pcall('publish', 'secret/channel', 'x')", "0"))
	shop.requireAnswer("-NOPERM…", shop.do("eval", "return redis.pcall('get', KEYS[1])", "1", "secret/1"))
	root.expect("unsubscribe => *[$unsubscribe $secret/channel :0]")
	root.expect("set prices/0 v => +OK")
	root.send([]string{"scan", "0"})
	shop.expect("scan " + root.read().items[0].text + " match prices/* => *[$0 *[$prices/0]]") // the cursor of a foreign key is unknown
	d.stop()
	require.Len(t, d.store.values, 1001+2, "the secrets, the price and the cursor, after %d writes", d.store.writeCount()-writes)
}

// TestRateLimitKeepsTheMeaningOfAPipeline uses a token that allows one command.
func TestRateLimitKeepsTheMeaningOfAPipeline(t *testing.T) {
	d := open(t, newMemory())
	secret := d.grant(1, &kringv1.Token{Name: "slow", Admin: true, RequestsPerSecond: 1})[0]
	p := d.dial()
	p.expect("auth " + secret + " => +OK")
	for !strings.HasPrefix(p.do("ping"), "-UNAVAILABLE") {
		continue
	}
	p.expect("select 1 => +OK", "multi => +OK")
	for !strings.HasPrefix(p.do("incr", "n"), "-UNAVAILABLE") {
		continue
	}
	p.expect("exec => -EXECABORT…")
	require.Zero(t, d.store.writeCount())
}

func TestFlushOfDatabaseZeroNeedsItsFlag(t *testing.T) {
	open(t, newMemory(), func(_ *core.Config, c *Config) { c.AllowFlush = false }).dial().expect(
		"set a 1 => +OK", "flushdb => -LIMIT FLUSHDB would also delete the keys of REST applications…", "select 1 => +OK", "set a 1 => +OK",
		"flushall => -LIMIT FLUSHALL would also…", "flushdb => +OK", "dbsize => :0", "select 0 => +OK", "dbsize => :1")
}

func TestReaderDelaysNoWriter(t *testing.T) {
	d := open(t, newMemory())
	secrets := d.grant(1, shopToken(), &kringv1.Token{Name: "root", Admin: true})
	reader, writer := d.dial(), d.dial()
	reader.expect("auth " + secrets[0] + " => +OK")
	writer.expect("auth "+secrets[1]+" => +OK", "mset prices/1 a prices/2 a => +OK")
	// While the script waits for its second key, the writer must get the turn of the first.
	d.store.once(func(ops []client.Op) bool { return string(ops[0].Key) == "prices/2" }, func() { writer.expect("append prices/1 b => :2") })
	require.Equal(t, "$aba", reader.do("eval", "return redis.call('get', KEYS[1]) .. redis.call('get', 'prices/2')", "1", "prices/1"))
	require.Zero(t, d.store.reservations.Load())
}
