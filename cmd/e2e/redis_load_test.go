package e2e

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sort"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/backoff"
)

const (
	livePrefix = "live/"              // has the keys that checkMoment reads
	kept       = livePrefix + "kept/" // without those that are meant to expire

	redisAccounts = 20
	writerSlots   = 50  // keys that each writer overwrites in turn
	hashFields    = 600 // make the hash a tree
	jobBacklog    = 300 // makes the queue a tree
	leaseElements = 4
	briefTTL      = 1500 * time.Millisecond
)

// renameScript replaces the oldest field of the hash by a new one, and renames the hash. From time to time, it also stores a
// tree that expires.
const renameScript = `local from, to = KEYS[1], KEYS[2]
	if redis.call('exists', from) == 0 then from, to = to, from end
	repeat
		local n = redis.call('incr', KEYS[3])
		redis.call('hset', from, n, string.rep('v', 80))
		redis.call('hdel', from, n - ARGV[1])
	until n >= tonumber(ARGV[1])
	if redis.call('exists', KEYS[4]) == 0 then
		for i = 1, 4 do redis.call('rpush', KEYS[4], string.rep('e', 100000)) end
		redis.call('pexpire', KEYS[4], ARGV[2])
	end
	return redis.call('rename', from, to)`

// Each script leaves a state that checkMoment can recognize.
const (
	produceScript = `repeat redis.call('rpush', KEYS[1], redis.call('incr', KEYS[2]) .. ' ' .. string.rep('j', 150))
		until redis.call('llen', KEYS[1]) >= tonumber(ARGV[1])`
	renewScript = `if redis.call('exists', KEYS[1]) == 0 then
			for i = 1, ARGV[1] do redis.call('rpush', KEYS[1], i .. string.rep('e', 20000)) end
		end
		return redis.call('pexpire', KEYS[1], ARGV[2], redis.call('pttl', KEYS[1]) < 0 and 'nx' or 'gt')`
)

// sent is a write that was repeated until it was acknowledged, or until the load stopped.
type sent struct{ began, acknowledged time.Time }

// redisLoad is the checked load for Redis's port. It runs a bank, a job queue, a renamed hash, short TTLs and numbered writes. Their keys
// show whether a store has the state of one moment. It also runs counters, whose history must be linearizable.
type redisLoad struct {
	redis   *redis.Client
	running context.Context
	clients sync.WaitGroup
	stop    func()

	history redisHistory
	writers [4][]sent
	brief   []sent // writes of keys with briefTTL
}

// redisPace has the pauses between two commands of a client.
type redisPace struct{ writers, counters time.Duration }

// startRedisLoad returns after the first write of each kind. The counters use all ports, and the other clients use the first.
func startRedisLoad(t *testing.T, pace redisPace, ports ...*redis.Client) *redisLoad {
	t.Helper()
	running, cancel := context.WithCancel(t.Context())
	l := &redisLoad{redis: ports[0], running: running, history: redisHistory{applied: map[string]bool{}}}
	l.stop = func() { cancel(); l.clients.Wait() }
	t.Cleanup(l.stop)
	l.startWriters(t, pace.writers)
	require.NoError(t, persist(running, func(ctx context.Context) error {
		const create = "for _, key in ipairs(KEYS) do redis.call('hsetnx', key, 'n', 0) end return 1"
		return l.redis.Eval(ctx, create, []string{"single", "left", "right"}).Err()
	}))
	for worker := range 6 {
		l.clients.Go(func() {
			for i := worker; backoff.Sleep(running, pace.counters); i++ { // the pause leaves gaps in which a WATCH can win
				l.history.run(t.Context(), ports[worker%len(ports)], i%len(l.history.done))
			}
		})
	}
	return l
}

func (l *redisLoad) startWriters(t *testing.T, pause time.Duration) {
	c := l.redis
	for range 2 {
		l.repeat(t, pause, new([]sent), func(ctx context.Context, _ int) error {
			_, err := c.TxPipelined(ctx, func(p redis.Pipeliner) error {
				for _, amount := range []int64{7, -7} {
					p.IncrBy(ctx, fmt.Sprint(kept, "bank/", rand.N(redisAccounts)), amount)
				}
				return nil
			})
			return err
		})
	}
	rarely := pause + 50*time.Millisecond
	script := func(text string, keys []string, args ...any) {
		l.repeat(t, rarely, new([]sent), func(ctx context.Context, _ int) error {
			return c.Eval(ctx, "do "+text+" end return 1", keys, args...).Err()
		})
	}
	script(renameScript, []string{kept + "hash/a", kept + "hash/b", kept + "fields", livePrefix + "brief/list"}, hashFields, briefTTL.Milliseconds())
	script(produceScript, []string{kept + "jobs", kept + "produced"}, jobBacklog)
	script(renewScript, []string{kept + "lease"}, leaseElements, briefTTL.Milliseconds())
	l.repeat(t, rarely, new([]sent), func(ctx context.Context, _ int) error {
		return c.BLMove(ctx, kept+"jobs", kept+"done", "left", "right", time.Second).Err()
	})
	l.repeat(t, rarely, &l.brief, func(ctx context.Context, i int) error {
		return c.Set(ctx, fmt.Sprint(livePrefix, "brief/", i), "", briefTTL).Err()
	})
	for w := range l.writers {
		l.repeat(t, pause, &l.writers[w], func(ctx context.Context, i int) error {
			return c.Set(ctx, fmt.Sprint(kept, "writer/", w, "/", i%writerSlots), i, 0).Err()
		})
	}
}

// repeat starts a client that sends each write after the acknowledgement of the one before. It returns after the first write.
func (l *redisLoad) repeat(t *testing.T, pause time.Duration, log *[]sent, write func(ctx context.Context, i int) error) {
	once := func(i int) {
		w := sent{began: time.Now(), acknowledged: time.Now().AddDate(1, 0, 0)}
		if err := persist(l.running, func(context.Context) error { return write(t.Context(), i) }); err == nil {
			w.acknowledged = time.Now()
		} else if l.running.Err() == nil {
			t.Errorf("a write has failed for minutes: %v", err)
		}
		*log = append(*log, w)
	}
	once(0)
	l.clients.Go(func() {
		for i := 1; backoff.Sleep(l.running, pause); i++ {
			once(i)
		}
	})
}

// check stops the clients, and returns all violations in their answers and in their store. The cluster must be healthy.
func (l *redisLoad) check(ctx context.Context) error {
	l.stop()
	var fields map[string]string
	if err := persist(ctx, func(ctx context.Context) (err error) {
		fields, err = l.redis.HGetAll(ctx, "left").Result()
		return err
	}); err != nil {
		return err
	}
	return errors.Join(l.history.check(), l.history.checkFields(fields), l.checkMoment(ctx, l.redis, livePrefix, time.Now(), time.Now()))
}

// checkMoment reads a copy of the keys, which has prefix in place of livePrefix. The copy must have the state of one moment: all writes that
// were acknowledged before from, and none that began after to. The clients must have stopped.
func (l *redisLoad) checkMoment(ctx context.Context, c *redis.Client, prefix string, from, to time.Time) error {
	m, total := &moment{ctx: ctx, redis: c, prefix: prefix}, 0
	for _, balance := range m.numbers("kept/bank/", redisAccounts) {
		total += balance
	}
	m.expect(total == 0, "the bank has a total of %d", total)

	a, b, newest := m.fields("kept/hash/a"), m.fields("kept/hash/b"), m.number("kept/fields")
	m.expect(len(a) == 0 || len(b) == 0, "the hash has both names")
	var want []string
	for i := range hashFields {
		want = append(want, strconv.Itoa(newest-i))
	}
	fields := slices.Sorted(slices.Values(slices.Concat(a, b)))
	m.expect(slices.Equal(fields, slices.Sorted(slices.Values(want))), "the hash must end with field %d, and has %v", newest, fields)
	for _, key := range []string{"brief/list", "kept/lease"} {
		n := len(m.list(key))
		m.expect(n == 0 || n == leaseElements, "%s has %d elements", key, n)
	}

	jobs, produced := slices.Concat(m.list("kept/done"), m.list("kept/jobs")), m.number("kept/produced")
	ordered := 0
	for ordered < len(jobs) && strings.HasPrefix(jobs[ordered], fmt.Sprint(ordered+1, " ")) {
		ordered++
	}
	m.expect(len(jobs) == produced && ordered == produced, "the queue has %d of %d jobs, and the first %d in order", len(jobs), produced, ordered)

	for w, writes := range l.writers {
		slots, count, want := m.numbers(fmt.Sprint("kept/writer/", w, "/"), writerSlots), 0, map[int]int{}
		for _, i := range slots {
			count = max(count, i+1)
		}
		for i := max(count-writerSlots, 0); i < count; i++ {
			want[i%writerSlots] = i
		}
		m.expect(maps.Equal(want, slots), "writer %d has a gap: %v", w, slots)
		acknowledged, _ := around(writes, from)
		_, begun := around(writes, to)
		m.expect(count >= acknowledged, "writer %d has %d writes, but %d were acknowledged", w, count, acknowledged)
		m.expect(count <= begun, "writer %d has %d writes, but only %d had begun", w, count, begun)
	}
	return m.err
}

// unexpired returns how many keys with briefTTL must exist at a moment.
func (l *redisLoad) unexpired(at time.Time) int {
	acknowledged, _ := around(l.brief, at)
	_, expired := around(l.brief, at.Add(-briefTTL))
	return acknowledged - expired
}

// around returns how many writes were acknowledged before a moment, and how many began before its millisecond ended.
func around(writes []sent, moment time.Time) (acknowledged, begun int) {
	return sort.Search(len(writes), func(i int) bool { return !writes[i].acknowledged.Before(moment) }),
		sort.Search(len(writes), func(i int) bool { return !writes[i].began.Before(moment.Add(time.Millisecond)) })
}

// moment reads the keys below a prefix. It collects failed reads and violations in err.
type moment struct {
	ctx    context.Context
	redis  *redis.Client
	prefix string
	err    error
}

func (m *moment) expect(ok bool, format string, args ...any) {
	if !ok {
		m.err = errors.Join(m.err, fmt.Errorf(format, args...))
	}
}

func (m *moment) list(key string) []string {
	elements, err := m.redis.LRange(m.ctx, m.prefix+key, 0, -1).Result()
	m.expect(err == nil, "read %s: %v", key, err)
	return elements
}

func (m *moment) fields(key string) []string {
	fields, err := m.redis.HKeys(m.ctx, m.prefix+key).Result()
	m.expect(err == nil, "read %s: %v", key, err)
	return fields
}

func (m *moment) number(key string) int {
	n, err := m.redis.Get(m.ctx, m.prefix+key).Int()
	m.expect(err == nil, "read %s: %v", key, err)
	return n
}

// numbers returns the values of the keys from prefix+"0" on that exist, by their numbers.
func (m *moment) numbers(prefix string, count int) map[int]int {
	var keys []string
	for i := range count {
		keys = append(keys, fmt.Sprint(m.prefix, prefix, i))
	}
	values, err := m.redis.MGet(m.ctx, keys...).Result()
	m.expect(err == nil, "read %s: %v", prefix, err)
	found := map[int]int{}
	for i, v := range values {
		if text, ok := v.(string); ok {
			found[i], err = strconv.Atoi(text)
			m.expect(err == nil, "%s: %v", keys[i], err)
		}
	}
	return found
}
