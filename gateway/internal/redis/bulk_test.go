package redis

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/ring/client"
)

// removeJobs does what BullMQ does for each old job. It returns the number of keys that it has deleted.
const removeJobs = `local deleted = 0
for _, id in ipairs(redis.call('lrange', KEYS[1], 0, -1)) do
  local key = 'job:' .. id
  local parent = redis.call('hget', key, 'parent')
  if parent then deleted = deleted + redis.call('del', parent) end
  deleted = deleted + redis.call('del', key, key .. ':logs', key .. ':a', key .. ':b', key .. ':c', key .. ':d')
end
redis.call('del', KEYS[1])
return deleted`

func unhurried(_ *core.Config, c *Config) { c.commandTimeout = time.Minute }

func addJobs(p *peer, jobs int) {
	for first := 0; first < jobs; first += 1000 {
		p.send([]string{"eval", `for i = ARGV[1], ARGV[2] do redis.call('hset', 'job:' .. i, 'data', i) redis.call('rpush', KEYS[1], i) end`,
			"1", "old", fmt.Sprint(first), fmt.Sprint(min(first+1000, jobs) - 1)})
		require.Equal(p.t, "$nil", p.read().String())
	}
}

// beforeCommit runs f once, before the first transaction that deletes a key.
func beforeCommit(store *memory, f func()) {
	store.intercept(func(_ context.Context, ops []client.Op) error {
		if len(ops) > 1 && slices.ContainsFunc(ops, func(op client.Op) bool { return op.Kind == client.OpDelete }) {
			store.intercept(nil)
			f()
		}
		return nil
	})
}

func TestBulkScriptPaysOnlyForKeysThatExist(t *testing.T) {
	slowtest.Mark(t)
	const jobs = 11_000
	store := newMemory()
	p := open(t, store, unhurried).dial()
	addJobs(p, jobs)
	p.expect("hset job:7 parent flow => :1", "set flow x => +OK", "rpush job:9:logs line => :1")
	before := store.counts()
	require.Equal(t, fmt.Sprint(":", jobs+2), p.do("eval", removeJobs, "1", "old"))
	require.Less(t, store.counts()[0]-before[0], 200, "reads")
	require.Less(t, store.largestWrite(), jobs+100)
	p.expect("dbsize => :0")
}

// TestBulkScriptIsAtomic changes keys at another gateway between the script's reads and its commit.
func TestBulkScriptIsAtomic(t *testing.T) {
	const jobs = 600
	for name, change := range map[string][]string{
		"an absent key appears":   {"rpush job:500:logs line => :1"},
		"the first absent key":    {"rpush job:0:logs line => :1"},
		"an existing key":         {"set flow x => +OK", "hset job:300 parent flow => :1"},
		"the key it has declared": {"set job:new x => +OK", "del job:new => :1", "hset job:new data 1 => :1", "rpush old new => …"},
	} {
		t.Run(name, func(t *testing.T) {
			store := newMemory()
			p, other := open(t, store, unhurried).dial(), open(t, store).dial()
			addJobs(p, jobs)
			beforeCommit(store, func() { other.expect(change...) })
			require.Equal(t, fmt.Sprint(":", jobs+1), p.do("eval", removeJobs, "1", "old"))
			p.expect("dbsize => :0")
		})
	}
}

// TestBulkTaskOutlastsTheTimeout holds the commit until a command's time is over. A job for its key waits, and others do not.
func TestBulkTaskOutlastsTheTimeout(t *testing.T) {
	slowtest.Mark(t)
	const timeout = 2 * time.Second
	store := newMemory()
	d := open(t, store, func(_ *core.Config, c *Config) { c.commandTimeout = timeout })
	p, behind, beside := d.dial(), d.dial(), d.dial()
	addJobs(p, 400)
	beforeCommit(store, func() {
		behind.send([]string{"rpush", "old", "next"})
		beside.expect("set other 1 => +OK")
		<-time.After(timeout + timeout/10)
	})
	require.Equal(t, ":400", p.do("eval", removeJobs, "1", "old"))
	require.Equal(t, ":1", behind.read().String())
}

// scatteredSet returns a frontend with a sorted set z whose names and scores have unrelated orders.
func scatteredSet(t *testing.T, members int) (*testFrontend, *peer) {
	d := open(t, newMemory(), smallPages, unhurried, func(_ *core.Config, c *Config) { c.sweepInterval = time.Hour })
	p := d.dial()
	for first := 0; first < members; first += 500 {
		zadd := []string{"zadd", "z"}
		for i := first; i < first+500; i++ {
			zadd = append(zadd, fmt.Sprint(i*3001%members), fmt.Sprintf("%06d", i))
		}
		require.Equal(t, ":500", p.do(zadd...))
	}
	return d, p
}

func TestRemovalOfScatteredElementsStagesPages(t *testing.T) {
	slowtest.Mark(t)
	const members = 12_000
	d, p := scatteredSet(t, members)
	sweep := func() {
		_, err := d.sweeper.Sweep(t.Context(), "")
		require.NoError(t, err)
	}
	leased := func() (marks []client.Item) {
		return slices.DeleteFunc(d.store.items(client.Range{Prefix: []byte(ownkeys.AnchorsPrefix)}), func(item client.Item) bool {
			_, number, _ := tree.ParseKey(string(item.Key))
			return number == 0 || len(item.Value) == 0
		})
	}
	// Before the first commit, the leases end, and a sweeper takes the staged pages.
	beforeCommit(d.store, func() {
		pages := d.store.ofTrees()
		sweep()
		assert.Equal(t, pages, d.store.ofTrees(), "a sweeper spares leased pages")
		assert.NotEmpty(t, leased())
		for _, mark := range leased() {
			d.store.mu.Lock()
			v := d.store.values[string(mark.Key)]
			v.Value = tree.Anchor{ProtectedUntil: 1, Key: string(mark.Key)}.Encode()
			d.store.values[string(mark.Key)] = v
			d.store.mu.Unlock()
		}
		sweep()
		assert.Less(t, d.store.ofTrees(), pages)
	})
	p.expect(fmt.Sprintf("zremrangebyscore z 0 (%d => :%d", members/4, members/4))
	require.Empty(t, leased())
	sweep()
	for i := range members {
		if score := i * 3001 % members; i%5 == 0 && score >= members/4 {
			p.expect(fmt.Sprintf("zscore z %06d => $%d", i, score))
		}
	}
	p.expect(fmt.Sprint("zcard z => :", members*3/4), fmt.Sprint("zremrangebyrank z 0 -2 => :", members*3/4-1))
	sweep()
	// If the frontend's own sweeper has condemned the tree first, it may still be deleting.
	await.Until(t, "the pages are deleted", func() bool { return d.store.ofTrees() < 10 })
}

// TestFlushLeavesNoOldData writes before each of the flush's first deletes.
func TestFlushLeavesNoOldData(t *testing.T) {
	for name, changes := range map[string][]string{
		"a push":                    {"rpush queue new", "rpush queue new", "rpush queue new"},
		"a move to an earlier key":  {"", "rpoplpush queue a"},
		"a key that keeps its move": {"rename queue b", "rename b c", "rename c d", "rename d b"},
	} {
		for _, db := range []string{"0", "3"} {
			t.Run(name+" in "+db, func(t *testing.T) {
				store := newMemory()
				p, other := open(t, store).dial(), open(t, store).dial()
				other.expect("select 5 => +OK", "set stays 1 => +OK")
				for _, p := range []*peer{p, other} {
					p.expect("select " + db + " => +OK")
				}
				p.expect("set a0 old => +OK", "rpush queue old old => :2")
				var writing sync.Mutex
				left := changes
				store.intercept(func(_ context.Context, ops []client.Op) error {
					if ops[0].Kind != client.OpDelete || !writing.TryLock() {
						return nil
					}
					defer writing.Unlock()
					if len(left) > 0 {
						if left[0] != "" {
							other.do(strings.Fields(left[0])...)
						}
						left = left[1:]
					}
					return nil
				})
				p.expect("flushdb => +OK")
				store.intercept(nil)
				for _, item := range store.items(client.Range{}) {
					assert.NotContains(t, string(item.Value), "old", "%s", item.Key)
				}
				other.expect("select 5 => +OK", "get stays => $1")
			})
		}
	}
}
