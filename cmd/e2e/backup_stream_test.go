package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sort"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/testkit/await"
)

// periodsIn returns the periods in the JSON of kring backup list; nil if the text is something else.
func periodsIn(text string) []backup.Period {
	var listed struct{ Periods []backup.Period }
	if json.Unmarshal([]byte(text), &listed) != nil {
		return nil
	}
	return listed.Periods
}

// streamRun is a cluster with a continuous backup.
type streamRun struct {
	*operated // without a fixture: kring dev runs the cluster
	redis     *redis.Client
	target    string
	flags     []string    // of the stream
	token     string      // of the stream
	server    *os.Process // of S3; nil: the target is a directory
	log       string      // the file with the messages of the stream
	stream    *exec.Cmd
}

// TestStream runs a bank, renamed collections and short TTLs while nodes die and join, and while the stream is killed. Then it
// restores random seconds, and compares each with what the clients have seen.
//
//   - KRING_E2E_STREAM=10m repeats the faults for that time, and restores 50 seconds.
//   - KRING_E2E_STREAM_VARIANT=secure-s3 uses a secure cluster, encryption, and rclone as an S3 server that also pauses.
func TestStream(t *testing.T) {
	skipIfShort(t)
	duration, restores := setting(t, "KRING_E2E_STREAM", 0, time.ParseDuration), 50
	if duration == 0 {
		restores = 6
		t.Parallel()
	}
	s := startStreamRun(t, os.Getenv("KRING_E2E_STREAM_VARIANT"), max(duration/4, 15*time.Second))
	load := startStreamLoad(t, s.redis)
	s.startStream(t)
	began := s.awaitMoment(t)
	for round := 0; round == 0 || time.Since(began) < duration; round++ {
		s.faults(t, round)
	}
	ended := s.awaitMoment(t)
	load.stop()
	require.Contains(t, s.ok(t, "status"), "saved up to")
	require.NoError(t, s.stream.Process.Signal(syscall.SIGTERM))
	require.NoError(t, s.stream.Wait())
	messages, err := os.ReadFile(s.log)
	require.NoError(t, err)
	t.Logf("the stream said:\n%s\n%s", messages, s.ok(t, "backup", "verify", s.target))
	require.NotContains(t, string(messages), "the period has ended")
	require.NotContains(t, string(messages), "with tokens", "the stream needs no administrator")

	var ages []time.Duration
	for i := range restores {
		at := began.Add(time.Second + rand.N(ended.Sub(began)-time.Second)).Truncate(time.Second)
		prefix := fmt.Sprintf("restored/%d/", i)
		result := decoded[backup.Restored](t, s.ok(t, "restore", s.target, "--at", backup.Stamp(at), "--prefix", streamPrefix, "--to-prefix", prefix,
			fmt.Sprint("--extend-ttl=", i%2 == 0), "-o", "json"))
		require.False(t, result.Moment.After(at))
		load.check(t, prefix, &result)
		ages = append(ages, at.Sub(result.Moment))
	}
	slices.Sort(ages)
	t.Logf("%d restores of %s are exact. Their moments lie before --at by %s (median) and %s (most)", restores, rounded(ended.Sub(began)),
		ages[len(ages)/2], ages[len(ages)-1])
	if duration > 0 { // the warning takes 30 s
		await.Until(t, "the status warns", func() bool { return strings.Contains(s.ok(t, "status"), "has saved nothing since") })
		t.Log(s.ok(t, "status"))
	}
	require.Contains(t, string(messages), "has all writes up to")
	require.Contains(t, s.ok(t, "status"), "ago in "+s.target)
	s.ok(t, "backup", "--abandon-stream", s.target)
	require.NotContains(t, s.ok(t, "status"), "saved up to")
}

func startStreamRun(t *testing.T, variant string, every time.Duration) *streamRun {
	dir, address := t.TempDir(), loopbackAddress(t)
	s := &streamRun{target: filepath.Join(dir, "backups"), log: filepath.Join(dir, "log"), flags: []string{"--every", every.String()}}
	var d *devRun
	var token string
	if variant == "" {
		d = startDev(t, "--processes", "--redis", address)
	} else {
		require.Equal(t, "secure-s3", variant)
		needPrograms(t, "rclone")
		d, token = startSecure(t, "--processes", "--redis", address)
	}
	t.Cleanup(func() { d.stop(t) })
	s.operated = &operated{env: slices.DeleteFunc(d.with(token).env, func(v string) bool {
		return !strings.HasPrefix(v, "KRING_") && !strings.HasPrefix(v, "XDG_RUNTIME_DIR=") || strings.HasPrefix(v, "KRING_E2E")
	})}
	s.env = append(s.env, "HOME="+dir)
	s.redis = redis.NewClient(&redis.Options{Addr: address, Password: token, MaxRetries: -1, ReadTimeout: callWithin, PoolSize: 16})
	t.Cleanup(func() { require.NoError(t, s.redis.Close()) })
	if variant != "" {
		server, key := loopbackAddress(t), filepath.Join(dir, "backup.key")
		require.NoError(t, os.MkdirAll(filepath.Join(dir, "s3", "bucket"), 0o700))
		s.server, _ = serveProgram(t, server, "rclone", "serve", "s3", filepath.Join(dir, "s3"), "--addr", server, "--auth-key", "operator,secret")
		s.env = append(s.env, "AWS_ENDPOINT_URL=http://"+server, "AWS_ACCESS_KEY_ID=operator", "AWS_SECRET_ACCESS_KEY=secret", "KRING_DECRYPT_WITH="+key)
		s.token = strings.TrimSpace(s.ok(t, "token", "create", "backup", "--read", ""))
		s.target, s.flags = "s3://bucket/kring", append(s.flags, "--encrypt-to", strings.TrimSpace(s.ok(t, "backup", "keygen", key)))
	}
	s.ok(t, "rebalance", "limits", "--guard", "off")
	return s
}

func (s *streamRun) startStream(t *testing.T) {
	kring, err := binary()
	require.NoError(t, err)
	log, err := os.OpenFile(s.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	require.NoError(t, err)
	s.stream = exec.CommandContext(t.Context(), kring, append([]string{"backup", s.target, "--continuous"}, s.flags...)...)
	s.stream.Env, s.stream.Stdout, s.stream.Stderr = append(slices.Clone(s.env), "KRING_TOKEN="+s.token), log, log
	require.NoError(t, s.stream.Start())
	require.NoError(t, log.Close())
}

// awaitMoment returns a moment of the stream that is later than the call.
func (s *streamRun) awaitMoment(t *testing.T) time.Time {
	ctx, cancel := context.WithTimeout(t.Context(), healthyWithin)
	defer cancel()
	for now := time.Now(); backoff.Pause(ctx, 500*time.Millisecond); {
		if periods := periodsIn(s.ok(t, "backup", "list", s.target, "-o", "json")); len(periods) > 0 && periods[len(periods)-1].To.After(now) {
			return periods[len(periods)-1].To
		}
	}
	messages, err := os.ReadFile(s.log)
	t.Fatalf("the stream saves nothing. It said (%v):\n%s", err, messages)
	return time.Time{}
}

// faults runs one round. The stream must save a moment after each fault.
func (s *streamRun) faults(t *testing.T, round int) {
	node := fmt.Sprint("n", 1+round%3)
	s.ok(t, "dev", "kill", node)
	s.awaitMoment(t)
	s.ok(t, "dev", "start", node)
	if round%8 == 0 && round < 16 {
		s.ok(t, "dev", "add")
	}
	s.awaitMoment(t)
	require.NoError(t, s.stream.Process.Kill())
	require.ErrorContains(t, s.stream.Wait(), "killed")
	letPass(t, rand.N(3*time.Second))
	s.startStream(t)
	s.awaitMoment(t)
	if s.server != nil {
		require.NoError(t, s.server.Signal(syscall.SIGSTOP))
		letPass(t, rand.N(5*time.Second))
		require.NoError(t, s.server.Signal(syscall.SIGCONT))
	}
	s.ok(t, "wait", "--healthy", "--timeout", "5m")
	if round > 0 {
		letPass(t, 10*time.Second)
	}
}

const (
	streamPrefix   = "live/"
	streamAccounts = 20
	streamWriters  = 4
	streamSlots    = 50  // keys that each writer overwrites in turn
	streamFields   = 600 // make the hash a tree
	streamTTL      = 1500 * time.Millisecond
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

// sent is a write that was repeated until it was acknowledged.
type sent struct{ began, acknowledged time.Time }

// streamLoad are clients whose writes each follow the acknowledgement of the one before.
type streamLoad struct {
	redis   *redis.Client
	stop    func()
	writers [streamWriters][]sent
	brief   []sent // of keys with streamTTL
}

func startStreamLoad(t *testing.T, c *redis.Client) *streamLoad {
	l, clients := &streamLoad{redis: c}, new(sync.WaitGroup)
	running, cancel := context.WithCancel(t.Context())
	l.stop = func() { cancel(); clients.Wait() }
	t.Cleanup(l.stop)
	repeat := func(pause time.Duration, log *[]sent, write func(ctx context.Context, i int) error) {
		once := func(i int) {
			w := sent{began: time.Now()}
			if err := persist(context.WithoutCancel(running), func(ctx context.Context) error { return write(ctx, i) }); err != nil {
				t.Error(err)
			}
			w.acknowledged = time.Now()
			*log = append(*log, w)
		}
		once(0)
		clients.Go(func() {
			for i := 1; backoff.Pause(running, pause); i++ {
				once(i)
			}
		})
	}
	for range 2 {
		repeat(10*time.Millisecond, new([]sent), func(ctx context.Context, _ int) error {
			_, err := c.TxPipelined(ctx, func(p redis.Pipeliner) error {
				for _, amount := range []int64{7, -7} {
					p.IncrBy(ctx, fmt.Sprint(streamPrefix, "bank/", rand.N(streamAccounts)), amount)
				}
				return nil
			})
			return err
		})
	}
	repeat(50*time.Millisecond, new([]sent), func(ctx context.Context, _ int) error {
		keys := []string{streamPrefix + "hash/a", streamPrefix + "hash/b", streamPrefix + "fields", streamPrefix + "brief/list"}
		return c.Eval(ctx, renameScript, keys, streamFields, streamTTL.Milliseconds()).Err()
	})
	repeat(50*time.Millisecond, &l.brief, func(ctx context.Context, i int) error {
		return c.Set(ctx, fmt.Sprint(streamPrefix, "brief/", i), "", streamTTL).Err()
	})
	for w := range l.writers {
		repeat(5*time.Millisecond, &l.writers[w], func(ctx context.Context, i int) error {
			return c.Set(ctx, fmt.Sprint(streamPrefix, "writer/", w, "/", i%streamSlots), i, 0).Err()
		})
	}
	await.Until(t, "the hash is a tree", func() bool {
		head, err := c.HLen(t.Context(), streamPrefix+"hash/a").Result()
		return err == nil && head == streamFields
	})
	return l
}

// numbers returns the values of the keys from prefix+"0" on that exist, by their numbers.
func (l *streamLoad) numbers(t *testing.T, prefix string, count int) map[int]int {
	var keys []string
	for i := range count {
		keys = append(keys, fmt.Sprint(prefix, i))
	}
	values, err := l.redis.MGet(t.Context(), keys...).Result()
	require.NoError(t, err)
	found := map[int]int{}
	for i, v := range values {
		if text, ok := v.(string); ok {
			found[i], err = strconv.Atoi(text)
			require.NoError(t, err)
		}
	}
	return found
}

// check compares the keys below prefix with the moment of their restore.
func (l *streamLoad) check(t *testing.T, prefix string, r *backup.Restored) {
	at, ctx := backup.Stamp(r.Moment), t.Context()
	require.Empty(t, r.NotRestored, at)
	balances, total := l.numbers(t, prefix+"bank/", streamAccounts), 0
	for _, balance := range balances {
		total += balance
	}
	require.Zero(t, total, "the total of the bank at %s", at)

	fields := slices.Concat(l.redis.HKeys(ctx, prefix+"hash/a").Val(), l.redis.HKeys(ctx, prefix+"hash/b").Val())
	newest, err := l.redis.Get(ctx, prefix+"fields").Int()
	require.NoError(t, err)
	var want []string
	for i := range streamFields {
		want = append(want, fmt.Sprint(newest-i))
	}
	require.Equal(t, slices.Sorted(slices.Values(want)), slices.Sorted(slices.Values(fields)), "the hash at %s", at)
	require.EqualValues(t, 1, l.redis.Exists(ctx, prefix+"hash/a", prefix+"hash/b").Val(), "its names at %s", at)
	require.Contains(t, []int64{0, 4}, l.redis.LLen(ctx, prefix+"brief/list").Val(), "the list at %s", at)

	lasting := len(balances) + 2
	for w, writes := range l.writers {
		slots := l.numbers(t, fmt.Sprint(prefix, "writer/", w, "/"), streamSlots)
		count, want := slices.Max(slices.Collect(maps.Values(slots)))+1, map[int]int{}
		for i := max(count-streamSlots, 0); i < count; i++ {
			want[i%streamSlots] = i
		}
		require.Equal(t, want, slots, "writer %d at %s", w, at)
		acknowledged, begun := around(writes, r.Moment)
		require.GreaterOrEqual(t, count, acknowledged, "writes that were acknowledged before %s", at)
		require.LessOrEqual(t, count, begun, "writes that began after %s", at)
		lasting += len(slots)
	}
	acknowledged, _ := around(l.brief, r.Moment)
	_, expired := around(l.brief, r.Moment.Add(-streamTTL))
	require.GreaterOrEqual(t, int(r.Written+r.Expired)-lasting, acknowledged-expired, "keys that had not expired at %s", at)
}

// around returns how many writes were acknowledged before a moment, and how many began before its millisecond ended.
func around(writes []sent, moment time.Time) (acknowledged, begun int) {
	return sort.Search(len(writes), func(i int) bool { return !writes[i].acknowledged.Before(moment) }),
		sort.Search(len(writes), func(i int) bool { return !writes[i].began.Before(moment.Add(time.Millisecond)) })
}
