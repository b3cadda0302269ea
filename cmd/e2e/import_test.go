package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/internal/tree"
)

// importing runs kring import in a directory of its own.
type importing struct {
	*fixture
	dir      string
	env      []string
	exitCode int // what interrupt expects of a command that is not killed
	peakMiB  int // peak memory of the commands that interrupt has run
}

func (f *fixture) importing(t *testing.T) *importing { return &importing{fixture: f, dir: t.TempDir()} }

func (i *importing) command(t *testing.T, gateway string, args ...string) (*exec.Cmd, *bytes.Buffer) {
	t.Helper()
	kring, err := binary()
	require.NoError(t, err)
	cmd, out := exec.CommandContext(t.Context(), kring, slices.Concat([]string{"import", "--addr", gateway}, args)...), new(bytes.Buffer)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = i.dir, append(os.Environ(), i.env...), out, out
	return cmd, out
}

// expect requires an exit code, and returns the output.
func (i *importing) expect(t *testing.T, code int, args ...string) string {
	t.Helper()
	cmd, out := i.command(t, i.bases[0], args...)
	err := cmd.Run()
	require.Equal(t, code, cmd.ProcessState.ExitCode(), "%v: %v\n%s", args, err, out)
	return out.String()
}

// interrupt runs an import, and calls before ahead of each of its batches. If before returns false, the command is killed, and the
// batch never arrives. So each fault hits a known place of the import, however fast the machine is.
func (i *importing) interrupt(t *testing.T, before func(batch []byte) bool, args ...string) (output string, killed bool) {
	t.Helper()
	type held struct {
		batch []byte
		pass  chan bool
	}
	gateway, err := url.Parse(i.bases[0])
	require.NoError(t, err)
	proxy, batches, ended := httputil.NewSingleHostReverseProxy(gateway), make(chan held), make(chan struct{})
	proxy.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == api.BatchPath {
			body, err := io.ReadAll(r.Body)
			if err != nil {
				return // the command was killed
			}
			h := held{body, make(chan bool, 1)}
			select {
			case batches <- h:
			case <-ended:
				return
			}
			if !<-h.pass {
				return
			}
			r.Body = io.NopCloser(bytes.NewReader(body))
		}
		proxy.ServeHTTP(w, r)
	}))
	defer server.Close()
	cmd, out := i.command(t, server.URL, args...)
	require.NoError(t, cmd.Start())
	go func() {
		err = cmd.Wait()
		close(ended)
	}()
	kill := sync.OnceFunc(func() {
		_ = cmd.Process.Kill() // it may have ended
		<-ended
	})
	defer kill()
	for {
		select {
		case <-ended:
			require.Equal(t, i.exitCode, cmd.ProcessState.ExitCode(), "%v: %s", err, out)
			return out.String(), false
		case h := <-batches:
			i.recordPeakMemory(cmd.Process.Pid)
			func() {
				defer close(h.pass) // also if before fails the test
				killed = !before(h.batch)
				if killed {
					kill()
				}
				h.pass <- !killed
			}()
			if killed {
				return out.String(), true
			}
		}
	}
}

func (i *importing) recordPeakMemory(pid int) {
	if process, err := procfs.NewProc(pid); err == nil { // some systems have no /proc
		if status, err := process.NewStatus(); err == nil {
			i.peakMiB = max(i.peakMiB, int(status.VmHWM>>20))
		}
	}
}

// once returns a function for interrupt that calls do ahead of the first batch.
func once(do func()) func([]byte) bool {
	do = sync.OnceFunc(do)
	return func([]byte) bool {
		do()
		return true
	}
}

func (i *importing) database(t *testing.T, n int) *redis.Client {
	return redisClient(t, i.redis[0], 2, n)
}

func requireContains(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		require.Contains(t, text, part)
	}
}

func TestImportFromRedis(t *testing.T) {
	slowtest.Mark(t)
	needRedisServer(t)
	t.Parallel()
	f := startProcesses(t, local.TopologySpec{Coordinators: 1, Nodes: 1, Gateways: 1, Partitions: 4, Redis: true, RedisFlush: true})
	for _, test := range []struct {
		name string
		run  func(*testing.T, *importing)
	}{
		{"AllTypes", importAllTypes},
		{"Differences", importDifferences},
		{"Unfit", importUnfit},
		{"Protected", importProtected},
		{"Rate", importAtRate},
		{"Refused", importRefused},
		{"Repeated", importAgainAfterChanges},
		{"KeysChange", importWhileKeysChange},
		{"SourceRestarts", importWhileSourceRestarts},
		{"Cluster", importFromCluster},
		{"Endpoints", importFromUnknownEndpoints},
		{"Replicas", importFromReplicas},
		{"Sentinel", importFromSentinel},
		{"Clock", importWithWrongClock},
		{"Torn", importNoTornKey},
		{"FullSource", importFromFullSource},
		{"Writer", compareBesideWriter},
		{"Match", importMatching},
	} {
		t.Run(test.name, func(t *testing.T) {
			i := f.importing(t)
			send(t, i.database(t, 0), "flushall")
			test.run(t, i)
		})
	}
}

func importAllTypes(t *testing.T, i *importing) {
	s := startSource(t)
	fillStrings(t, s, 300)
	fillCollections(t, s, "small-", 3, 8)
	fillCollections(t, s, "large-", 3000, 3000)
	fillOddities(t, s)
	last := redisClient(t, s.address, 2, 15)
	fillCollections(t, last, "", 1100, 8)
	send(t, s, "xclaim small-stream workers ann 0 2-0 idle 3600000", "xdel large-stream 2-0", "xadd twice 1-1 a 1 a 2")
	send(t, last, "set  empty-key", "set .redis/x reserved-only-in-database-0")
	code, out := i.kring(t, "default-ttl", "set", "s:", "1h") // a key without a TTL must stay so
	require.Equal(t, exit.OK, code, out)
	defer i.kring(t, "default-ttl", "remove", "s:")

	i.expect(t, exit.OK, s.url()+"/15", "--prefix", "p:")
	require.Empty(t, contents(t, i.database(t, 0)))
	require.Equal(t, "empty-key", i.database(t, 15).Get(t.Context(), "p:").Val())
	requireContains(t, i.expect(t, exit.OK, s.url()+"/15", "--prefix", "p:", "--compare"), "are equal: 7 keys")
	send(t, i.database(t, 0), "flushall")

	for range 2 { // the second run doubles nothing
		require.NotContains(t, i.expect(t, exit.OK, s.url()), "may have changed")
		requireSame(t, contents(t, s.Client), contents(t, i.database(t, 0)))
		requireSame(t, contents(t, last), contents(t, i.database(t, 15)))
	}
	requireIdle(t, i.database(t, 0), "small-stream", time.Hour)

	t.Log("the application continues in both, with the same results")
	for _, c := range []*redis.Client{s.Client, i.database(t, 0)} {
		for _, size := range []string{"small-", "large-"} {
			send(t, c, "hset "+size+"hash new 1", "hdel "+size+"hash f\xff1", "sadd "+size+"set new", "zincrby "+size+"zset 7 m00000000000000000002",
				"zpopmin "+size+"zset", "lpop "+size+"list 3", "xadd "+size+"stream 9000-1 a 1", "xack "+size+"stream workers 1-1",
				"xreadgroup group idle nobody streams "+size+"stream >", "xgroup delconsumer "+size+"stream workers ann")
		}
	}
	requireSame(t, contents(t, s.Client), contents(t, i.database(t, 0)))
	requireContains(t, i.expect(t, exit.OK, s.url(), "--compare"), "are equal: 332 keys")
	send(t, i.database(t, 0), "pfadd visitors c d")
	require.EqualValues(t, 4, i.database(t, 0).PFCount(t.Context(), "visitors").Val())
}

func importDifferences(t *testing.T, i *importing) {
	s := startSource(t)
	fillCollections(t, s, "", 3000, 8)
	send(t, s, "mset same 1 value 1 ttl 1 type 1 missing 1")
	i.expect(t, exit.OK, s.url())
	send(t, i.database(t, 0), "set value 2", "expire ttl 1000", "del type missing", "sadd type 1", "hset hash f\xff2999 other",
		"zincrby zset 1e-9 m00000000000000000002", "lmove list list left right", "xack stream workers 1-1")
	send(t, i.database(t, 3), "set extra 1")
	requireContains(t, i.expect(t, exit.Failed, s.url(), "--compare"),
		`differs: key "value"`, `differs: key "ttl": it expires never in the source`, `differs: key "hash"`, `differs: key "zset"`,
		`differs: key "type": a string of 1 byte in the source, a set of 1 element in the cluster`, `differs: key "list"`,
		`differs: key "stream"`, `only in the source: key "missing"`, `only in the cluster: key "extra" in database 3`,
		"2 equal, 7 different, 1 only in the source, 1 only in the cluster")
}

func importUnfit(t *testing.T, i *importing) {
	s := startSource(t, "--databases", "20")
	large := strings.Repeat("x", 1<<20+1)
	fillCollections(t, s, "", 2000, 8)
	send(t, s, "set fits 1", "set string "+large, "hset hash large "+large, "xadd stream * f "+large, "set  1", "set .redis/1/a 1",
		"set "+strings.Repeat("k", 4097)+" 1", "sadd set "+strings.Repeat("x", 30<<20))
	send(t, redisClient(t, s.address, 2, 16), "set beyond 1")
	require.NoError(t, s.FunctionLoad(t.Context(), "#!lua name=shop\nredis.register_function('f', function() return 1 end)").Err())
	unfit := []string{
		`key "string": the string has 1048577 bytes`, `key "hash": an element has 1048577 bytes`, `key "stream": the entry`, `key "": the key is empty`,
		`key ".redis/1/a"`, "the key has 4097 bytes", `key "set"`, "database 16 with 1 key", `function library "shop"`,
	}
	send(t, s, "hset fields a 1 b 2")
	if s.HExpire(t.Context(), "fields", time.Hour, "b").Err() == nil { // needs Redis 7.4 or Valkey 9
		unfit = append(unfit, `key "fields": a field of the hash has a TTL`)
	}
	if s.Do(t.Context(), "vadd", "vectors", "values", 2, 1, 0, "a").Err() == nil { // a module of Redis 8
		unfit = append(unfit, `key "vectors": Kring does not have its type`)
	}
	for _, args := range [][]string{{s.url(), "--dry-run"}, {s.url()}} {
		out := i.expect(t, exit.Failed, args...)
		requireContains(t, out, unfit...)
		requireContains(t, out, fmt.Sprint(len(unfit), " items of the source would not fit"), "--skip-unfit")
		require.Empty(t, contents(t, i.database(t, 0)))
	}
	requireContains(t, i.expect(t, exit.OK, s.url(), "--skip-unfit"), unfit...)
	stored := contents(t, i.database(t, 0))
	delete(stored, "fields")
	require.Equal(t, []string{"fits", "list", "zset"}, slices.Sorted(maps.Keys(stored)))
	requireContains(t, i.expect(t, exit.Failed, s.url(), "--compare"), unfit...)
	i.expect(t, exit.OK, s.url(), "--compare", "--skip-unfit")
}

// importProtected reads over TLS, as a user who cannot write. That user has only the rights that the manual names.
func importProtected(t *testing.T, i *importing) {
	certificate, address := writeCertificate(t), loopbackAddress(t)
	s := startSource(t, "--tls-port", portOf(t, address), "--tls-cert-file", certificate, "--tls-key-file", certificate, "--tls-ca-cert-file", certificate)
	fillCollections(t, s, "", 1100, 8)
	send(t, redisClient(t, s.address, 2, 1), "set a 1")
	_, rights, _ := strings.Cut(movingIn(t, "sh", "acl setuser"), "acl setuser ")
	send(t, s, "acl setuser "+strings.NewReplacer("'", "", "PASSWORD", "se/cret").Replace(strings.TrimSpace(rights)), "acl setuser blind on >se/cret +@connection")
	trusting := []string{"--source-ca", certificate, "--source-cert", certificate}
	refused := func(advice, url string, flags ...string) {
		t.Helper()
		out := i.expect(t, exit.Failed, append([]string{url}, flags...)...)
		require.Contains(t, out, advice)
		require.NotContains(t, out, "cret")
	}
	refused("--source-ca", "rediss://"+address)
	refused("--source-cert", "rediss://"+address, trusting[:2]...)
	refused("write rediss://", "redis://"+address)
	refused("REDISCLI_AUTH", "rediss://mover:no-secret@"+address, trusting...)
	refused("the user needs", "rediss://blind:se%2Fcret@"+address, trusting...)
	send(t, s, "acl log reset")
	i.env = []string{"REDISCLI_AUTH=se/cret"}
	i.expect(t, exit.OK, append(trusting, "rediss://mover@"+address)...)
	requireSame(t, contents(t, s.Client), contents(t, i.database(t, 0)))
	require.Equal(t, "1", i.database(t, 1).Get(t.Context(), "a").Val())
	denied, err := s.Do(t.Context(), "acl", "log").Slice()
	require.NoError(t, err)
	require.Empty(t, denied)

	t.Log("a password without a user")
	send(t, s, "config set requirepass se/cret")
	i.expect(t, exit.OK, s.url(), "--compare")
	i.env = nil
	refused("REDISCLI_AUTH", s.url())

	t.Log("a user without a password")
	send(t, s, "acl setuser mover nopass")
	i.expect(t, exit.OK, "redis://mover@"+s.address, "--compare")

	t.Log("a server that repeats the arguments of unknown commands")
	old := startSource(t, "--rename-command", "auth", "", "--rename-command", "hello", "")
	refused("unknown command", "redis://:secret@"+old.address)
}

func importAtRate(t *testing.T, i *importing) {
	s := startSource(t)
	fillStrings(t, s, 200)
	fillCollections(t, s, "", 200, 200)
	began := time.Now()
	i.expect(t, exit.OK, s.url(), "--rate", "1000", "--skip-unfit")
	require.Greater(t, time.Since(began), time.Second, "1,200 keys and elements, of which the first 100 do not wait")
	requireSame(t, contents(t, s.Client), contents(t, i.database(t, 0)))
}

// importRefused: the command ends at the refusal, although the reading of the next key would take an hour.
func importRefused(t *testing.T, i *importing) {
	s := startSource(t)
	send(t, s, "set first 1")
	sendEach(t, redisClient(t, s.address, 2, 1), 3600, func(n int) string { return fmt.Sprint("sadd next m", n) })
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	defer gateway.Close()
	cmd, out := i.command(t, gateway.URL, s.url(), "--rate", "1", "--skip-unfit")
	ended := make(chan error, 1)
	go func() { ended <- cmd.Run() }()
	await.Until(t, "the command to end", func() bool { return len(ended) > 0 })
	require.Error(t, <-ended)
	require.Contains(t, out.String(), "kring: answered 403")
}

// importAgainAfterChanges: between the two runs, the cluster loses the stored keys, and the source changes them.
func importAgainAfterChanges(t *testing.T, i *importing) {
	s := startSource(t)
	sendEach(t, s, 3*3000, func(n int) string { return fmt.Sprintf("rpush %d %0100d", n%3, n) })
	const beginning = len(`{"key":"0"`)
	var first []byte
	_, killed := i.interrupt(t, func(batch []byte) bool {
		if first == nil {
			first = batch[:beginning]
		}
		return bytes.HasPrefix(batch, first)
	}, s.url())
	require.True(t, killed)
	send(t, i.database(t, 0), "flushall")
	send(t, s, "lpop 0", "lpop 1", "lpop 2")
	requireContains(t, i.expect(t, exit.OK, s.url()), "\n3 keys")
	requireSame(t, contents(t, s.Client), contents(t, i.database(t, 0)))
}

// importWhileKeysChange replaces or deletes a key ahead of each command after TYPE.
func importWhileKeysChange(t *testing.T, i *importing) {
	s := startSource(t)
	const create = "redis.call('del', 'a', 'b') redis.call('hset', 'a', 1, 1) redis.call('hset', 'b', 1, 1) redis.call('xadd', 'c', '*', 1, 1)"
	changes := map[string][]any{"scan": {"eval", create, 0}, "hlen": {"set", "a", 1}, "hgetall": {"set", "b", 1}, "xinfo": {"del", "c"}}
	send(t, s, "rpush stays 1")
	address := s.relay(t, func(sent []byte) {
		for command, change := range changes {
			if bytes.Contains(sent, []byte("\n"+command+"\r")) {
				if err := s.Do(t.Context(), change...).Err(); err != nil && !errors.Is(err, redis.Nil) {
					t.Error(err)
				}
			}
		}
	})
	requireContains(t, i.expect(t, exit.Failed, "redis://"+address), "the source has changed")
	require.Equal(t, []string{"a", "b", "stays"}, slices.Sorted(maps.Keys(contents(t, i.database(t, 0)))))
	requireSame(t, contents(t, s.Client), contents(t, i.database(t, 0)))
}

// importWhileSourceRestarts: a new process has its keys in another order, so the old cursor would skip some.
func importWhileSourceRestarts(t *testing.T, i *importing) {
	s := startSource(t)
	fillStrings(t, s, 10_000) // more than the command reads ahead
	out, _ := i.interrupt(t, once(func() {
		send(t, s, "set late 1", "save")
		s.kill()
		s.start(t)
	}), s.url())
	requireContains(t, out, "reading the source again", "may have changed")
	requireSame(t, contents(t, s.Client), contents(t, i.database(t, 0)))
}

// importFromCluster moves a slot to the primary whose scan has begun.
func importFromCluster(t *testing.T, i *importing) {
	var nodes []*source
	buses := map[*source]string{}
	for range 2 {
		bus := portOf(t, loopbackAddress(t))
		s := startSource(t, "--cluster-enabled", "yes", "--cluster-port", bus)
		nodes, buses[s] = append(nodes, s), bus
	}
	slices.SortFunc(nodes, func(a, b *source) int { return strings.Compare(a.address, b.address) })
	first, second, ctx := nodes[0], nodes[1], t.Context()
	send(t, first, "cluster addslotsrange 0 14999", "cluster meet 127.0.0.1 "+portOf(t, second.address)+" "+buses[second])
	send(t, second, "cluster addslotsrange 15000 16383")
	for _, s := range nodes {
		await.Until(t, "the Redis Cluster", func() bool { return strings.Contains(s.ClusterInfo(ctx).Val(), "cluster_state:ok") })
	}
	whole := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{first.address}})
	defer whole.Close()
	fillStrings(t, whole, 10_000)
	fillCollections(t, second, "{a}", 1100, 8)
	sendEach(t, second, 100, func(i int) string { return fmt.Sprintf("set {a}%d moves", i) })
	slot, from, to := second.ClusterKeySlot(ctx, "a").Val(), second.ClusterMyID(ctx).Val(), first.ClusterMyID(ctx).Val()
	i.exitCode = exit.Failed // Redis counts the moved keys as writes
	out, _ := i.interrupt(t, once(func() {
		send(t, first, fmt.Sprintf("cluster setslot %d importing %s", slot, from))
		send(t, second, fmt.Sprintf("cluster setslot %d migrating %s", slot, to),
			"migrate 127.0.0.1 "+portOf(t, first.address)+"  0 60000 keys "+strings.Join(second.ClusterGetKeysInSlot(ctx, int(slot), 1000).Val(), " "))
		for _, s := range nodes {
			send(t, s, fmt.Sprintf("cluster setslot %d node %s", slot, to))
		}
	}), second.url())
	require.Contains(t, out, "on 2 servers")
	want := contents(t, first.Client)
	maps.Copy(want, contents(t, second.Client))
	requireSame(t, want, contents(t, i.database(t, 0)))
	requireContains(t, i.expect(t, exit.OK, first.url(), "--compare"), "are equal: 10105 keys")
}

// TestImportThroughFaults kills a node, pauses two, and kills the command twice. KRING_E2E_KEYS=1000000 gives the full run.
func TestImportThroughFaults(t *testing.T) {
	slowtest.Mark(t)
	needRedisServer(t)
	t.Parallel()
	n := max(keyCount(t), 12_000) // the hash needs several requests
	s := startSource(t)
	fillStrings(t, s, n)
	fillCollections(t, s, "", n, n/5)
	fillOddities(t, s)
	i := startProcesses(t, local.TopologySpec{Coordinators: 1, Nodes: 4, Gateways: 1, Partitions: 16, Redis: true}).importing(t)
	signal := func(signal syscall.Signal) {
		for _, id := range []string{"n2", "n3"} {
			if err := syscall.Kill(i.Handle(id).Pid(), signal); err != nil {
				t.Error(err)
			}
		}
	}
	var paused sync.WaitGroup
	defer paused.Wait()
	sent, done := 0, map[string]bool{}
	first := func(fault string, due bool) bool {
		due = due && !done[fault]
		if due {
			done[fault] = true
			t.Logf("after %d strings: %s", sent, fault)
		}
		return due
	}
	faults := func(batch []byte) bool {
		sent += bytes.Count(batch, []byte(`{"key":"s:`))
		if first("a node is killed", sent > n/5) {
			require.NoError(t, i.Kill("n1"))
		}
		if first("two nodes pause", sent > n/2) {
			signal(syscall.SIGSTOP)
			paused.Go(func() {
				<-time.After(5 * time.Second)
				signal(syscall.SIGCONT)
			})
			return true
		}
		if first("the command is killed before the hash's last part", slices.ContainsFunc(bytes.Split(batch, []byte("\n")), func(line []byte) bool {
			return bytes.HasPrefix(line, []byte(`{"key":"hash"`)) && bytes.Contains(line, []byte(tree.LastPartType))
		})) {
			await.Until(t, "an answer about the hash", func() bool {
				exists, err := i.database(t, 0).Exists(t.Context(), "hash").Result()
				require.Zero(t, exists)
				return err == nil
			})
			return false
		}
		return !first("the command is killed", sent > n*3/4)
	}
	var out string
	began := time.Now()
	for killed := true; killed; {
		out, killed = i.interrupt(t, faults, s.url())
	}
	t.Logf("after %s, with at most %d MiB:\n%s", time.Since(began), i.peakMiB, out)
	require.Len(t, done, 4)
	require.Less(t, i.peakMiB, 256)
	requireSame(t, contents(t, s.Client), contents(t, i.database(t, 0)))
	requireContains(t, i.expect(t, exit.OK, s.url(), "--compare"), fmt.Sprintf("are equal: %d keys", s.DBSize(t.Context()).Val()))
}
