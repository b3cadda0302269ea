package redis

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/seeded"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// The forms of TestRandomClients. L is a list, Z a sorted set, X a stream, S a string, K any of them, and v a value that is never used again.
var (
	changeForms = strings.Split("rpush L v;lpush L v v;lpop L;rpoplpush L L;ltrim L 1 -1;lrem L 0 absent;lset L 0 v;llen L;lrange L 0 -1;"+
		"zadd Z 1 v;zadd Z 1 same;zrem Z same;zpopmin Z;zcard Z;zremrangebyscore Z 5 6;zunionstore Z 1 Z;xadd X # f v;xtrim X maxlen 100;xlen X;"+
		"xgroup create X g $ mkstream;xreadgroup group g c streams X >;xack X g 1-1;set S v;set S same;set S v nx;getdel S;append S v;"+
		"del K;del K K;exists K;rename L L;rename K K;renamenx K K;expire K 100000;persist K;pexpireat K 1;sinterstore K absent", ";")
	waitForms = strings.Split("blpop L 0;brpop L L 0;blmove L L left right 0;brpoplpush L L 0;blmpop 0 1 L left count 2;bzpopmin Z 0;"+
		"xread block 0 streams X $;xreadgroup group g c block 0 streams X >", ";")
	clientKeys = map[string][]string{
		"L": {"l1", "l2"}, "Z": {"z"}, "X": {"x"}, "S": {"s"}, "K": {"l1", "l2", "z", "x", "s"},
		"W": {"l1", "l2", "z", "s"}, // in Kring, a change of a consumer group also counts for WATCH
	}
)

// twinClient is one connection to Redis, and one to a frontend.
type twinClient struct {
	theirs, ours *peer
	frontend     *testFrontend
	id           string   // at Redis
	waits        []string // its blocking command; nil: none
}

// twinClients runs the same steps against Redis and two frontends.
type twinClients struct {
	t         *testing.T
	random    *rand.Rand
	frontends []*testFrontend
	clients   []*twinClient
	admin     *peer
	values    int
	steps     []string
}

// TestRandomClients compares Kring with redis-server while several connections at two gateways wait, watch and commit. Each step
// begins when the waiters of the step before have their answers, so Redis has only one correct result.
func TestRandomClients(t *testing.T) {
	slowtest.Mark(t)
	socket := redisSocket(t)
	admin := dial(t, "unix", socket)
	for seed := range seeded.Each(t, 0, 30) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			store := newMemory()
			w := &twinClients{t: t, random: rand.New(rand.NewPCG(seed, 2)), frontends: []*testFrontend{open(t, store), open(t, store)}, admin: admin}
			admin.do("client", "kill", "type", "normal")
			admin.expect("flushall => +OK")
			for i := range 6 {
				c := &twinClient{theirs: dial(t, "unix", socket), frontend: w.frontends[i%2], ours: w.frontends[i%2].dial()}
				c.id = c.theirs.do("client", "id")[1:]
				w.clients = append(w.clients, c)
			}
			for range 150 {
				w.step()
			}
		})
	}
}

func (w *twinClients) fill(forms []string) []string {
	args := strings.Fields(forms[w.random.IntN(len(forms))])
	for i, word := range args {
		switch keys := clientKeys[word]; {
		case keys != nil:
			args[i] = keys[w.random.IntN(len(keys))]
		case word == "v" || word == "#":
			w.values++
			args[i] = fmt.Sprint(w.values)
		}
	}
	return args
}

func (w *twinClients) waiting() (waiters []*twinClient) {
	return slices.DeleteFunc(slices.Clone(w.clients), func(c *twinClient) bool { return c.waits == nil })
}

func (w *twinClients) step() {
	i := w.random.IntN(len(w.clients))
	c, waiters := w.clients[i], w.waiting()
	if c.waits != nil {
		return
	}
	var commands [][]string
	switch n := w.random.IntN(10); {
	// There is no order between the waiters of different gateways.
	case n < 2 && len(waiters) < 3 && (len(waiters) == 0 || waiters[0].frontend == c.frontend):
		c.waits = w.fill(waitForms)
		commands = append(commands, c.waits)
	case n < 4:
		commands = append(commands, w.fill([]string{"watch W", "watch W W"}))
	case n < 7:
		commands = append(commands, []string{"multi"})
		for range w.random.IntN(3) {
			commands = append(commands, w.fill(changeForms))
		}
		commands = append(commands, []string{"exec"})
	default:
		commands = append(commands, w.fill(changeForms))
	}
	w.steps = append(w.steps, fmt.Sprintf("client %d: %s", i, commands))
	c.theirs.send(commands...)
	c.ours.send(commands...)
	if c.waits == nil {
		for range commands {
			w.compare(c)
		}
	} else {
		await.Until(w.t, "Redis has the command", func() bool { return strings.Contains(w.describe(c), "cmd="+c.waits[0]+" ") })
	}
	w.settle()
}

func (w *twinClients) describe(c *twinClient) string { return w.admin.do("client", "list", "id", c.id) }

func (w *twinClients) compare(c *twinClient) {
	require.Equal(w.t, c.theirs.read().String(), c.ours.read().String(), strings.Join(w.steps[max(len(w.steps)-40, 0):], "\n"))
}

// settle compares the answers of the waiters that Redis has served, and waits until Kring has the same waiters left.
func (w *twinClients) settle() {
	for _, c := range w.waiting() {
		if !strings.Contains(w.describe(c), "flags=b") {
			w.compare(c)
			c.waits = nil
			c.theirs.expect("ping => +PONG") // so that the next blocking command is not the last one already
		}
	}
	await.Until(w.t, "the same clients wait", func() bool {
		return int(w.frontends[0].waiters.Len()+w.frontends[1].waiters.Len()) == len(w.waiting())
	})
}

func TestWatchSeesWhatAWaiterTakes(t *testing.T) {
	store := newMemory()
	d := open(t, store)
	p, waiter, producer := d.dial(), d.dial(), d.dial()
	wait := func() {
		waiter.send([]string{"blpop", "q", "0"})
		await.Until(t, "the client waits", func() bool { return d.waiters.Len() == 1 })
	}
	wait()
	p.expect("watch q => +OK")
	producer.expect("rpush q a => :1")
	require.Equal(t, "*[$q $a]", waiter.read().String())
	p.expect("multi => +OK", "llen q => +QUEUED", "exec => *nil")

	// The push of another gateway has not reached the waiter yet.
	wait()
	producer.expect("rpush other b => :1")
	store.mu.Lock()
	store.values["q"] = store.values["other"]
	store.mu.Unlock()
	p.expect("watch q => +OK")
	length := p.do("llen", "q")
	p.expect("multi => +OK", "llen q => +QUEUED", "set done 1 => +QUEUED")
	require.Contains(t, []string{"*nil", "*[" + length + " +OK]"}, p.do("exec"))
}
