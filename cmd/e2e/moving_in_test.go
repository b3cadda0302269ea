package e2e

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// movingIn returns the first example of docs/moving-in.md or its reference that has a text.
func movingIn(t *testing.T, language, text string) string {
	t.Helper()
	all := slices.Concat(blocks(t, "docs/moving-in.md", language), blocks(t, "docs/reference/import.md", language))
	found := slices.IndexFunc(all, func(code string) bool { return strings.Contains(code, text) })
	require.GreaterOrEqual(t, found, 0, "no example has %q", text)
	return all[found]
}

// follow runs an example of the page. replacements has the page's addresses and the real ones in turns.
func (i *importing) follow(t *testing.T, text string, replacements ...string) string {
	t.Helper()
	kring, err := binary()
	require.NoError(t, err)
	scripts, err := filepath.Abs("../../deploy/export")
	require.NoError(t, err)
	replacements = append(replacements, "deploy/export", scripts)
	code := strings.NewReplacer(replacements...).Replace(movingIn(t, "sh", text))
	require.NotContains(t, code, "10.0.0.")
	cmd := exec.CommandContext(t.Context(), "bash", "-eo", "pipefail", "-c", code)
	cmd.Dir = i.dir
	cmd.Env = slices.Concat(os.Environ(), i.env, []string{"KRING_ADDR=" + i.bases[0], "PATH=" + filepath.Dir(kring) + ":" + os.Getenv("PATH")})
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s\nprinted:\n%s", code, out)
	return string(out)
}

func (i *importing) save(t *testing.T, name, text string) {
	t.Helper()
	require.NoError(t, os.WriteFile(filepath.Join(i.dir, name), []byte(text), 0o600))
}

// TestMovingIn follows the page docs/moving-in.md. It skips each source whose programs are not in PATH.
func TestMovingIn(t *testing.T) {
	slowtest.Mark(t)
	needRedisServer(t)
	t.Parallel()
	f := startProcesses(t, local.TopologySpec{Coordinators: 1, Nodes: 1, Gateways: 1, Partitions: 4, Redis: true, RedisFlush: true})
	for _, test := range []struct {
		name     string
		programs []string
		run      func(*testing.T, *importing)
	}{
		{"ShortStopAndBack", nil, followShortStop},
		{"RDB", []string{"redis-cli"}, followRDB},
		{"RedisShake", []string{"redis-shake"}, followRedisShake},
		{"Etcd", []string{"etcd", "etcdctl", "jq", "curl"}, followEtcd},
		{"Consul", []string{"consul", "jq", "curl"}, followConsul},
	} {
		t.Run(test.name, func(t *testing.T) {
			for _, name := range test.programs {
				if _, err := exec.LookPath(name); err != nil {
					t.Skip("needs", name)
				}
			}
			i := f.importing(t)
			send(t, i.database(t, 0), "flushall")
			test.run(t, i)
		})
	}
}

// largeBinary returns random bytes, a few less than Consul allows in a value.
func largeBinary() string {
	value := make([]byte, 500_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value) // never fails
	return string(value)
}

func followShortStop(t *testing.T, i *importing) {
	s, back := startSource(t), startSource(t)
	fillStrings(t, s, 20)
	fillCollections(t, s, "", 1100, 1100)
	fillOddities(t, s)
	require.NoError(t, s.Set(t.Context(), "binary", largeBinary(), 0).Err())
	send(t, redisClient(t, s.address, 2, 1), "set a 1")
	require.Contains(t, i.follow(t, "kring import redis://10.0.0.5:6379\n", "10.0.0.5:6379", s.address), "are equal")
	require.Contains(t, i.follow(t, "to_redis.py", "python3", pythonWithRedis(t),
		"10.0.0.9:6379", i.redis[0], "10.0.0.5:6379", back.address), "are equal")
	requireSame(t, contents(t, s.Client), contents(t, back.Client))
	for target, why := range map[string]string{back.url(): "the target has keys", back.url() + "/2": "all databases"} {
		script := exec.CommandContext(t.Context(), pythonWithRedis(t), "../../deploy/export/to_redis.py", s.url(),
			target)
		out, err := script.CombinedOutput()
		require.Error(t, err)
		require.Contains(t, string(out), why)
	}
}

// followRDB lets the server load the file slowly. It answers with LOADING meanwhile.
func followRDB(t *testing.T, i *importing) {
	s := startSource(t)
	fillCollections(t, s, "", 8, 8)
	sendEach(t, s, 20, func(n int) string { return fmt.Sprint("set ", n, " ", strings.Repeat("x", 2000)) })
	require.NoError(t, s.Set(t.Context(), "binary", largeBinary(), 0).Err())
	send(t, s, "config set rdbcompression no", "save")
	i.dir = s.dir
	slowly := []string{"--key-load-delay", "100000", "--loading-process-events-interval-bytes", "1024"}
	out := i.follow(t, "dump.rdb", "7000", portOf(t, loopbackAddress(t)), "sleep 1", "sleep 0.05",
		"&\n", strings.Join(slowly, " ")+" &\ntrap \"kill $! 2>/dev/null || true\" EXIT\n")
	require.Contains(t, out, "are equal")
	require.NotContains(t, out, "waiting while the source loads")
	requireSame(t, contents(t, s.Client), contents(t, i.database(t, 0)))

	t.Log("the import also waits itself")
	address := loopbackAddress(t)
	serveProgram(t, address, "redis-server", append(slowly, "--bind", "127.0.0.1", "--port", portOf(t, address), "--dir", s.dir, "--save", "")...)
	require.Contains(t, i.expect(t, exit.OK, "redis://"+address, "--compare"), "are equal")
}

func followRedisShake(t *testing.T, i *importing) {
	s := startSource(t, "--repl-diskless-sync-delay", "0")
	fillStrings(t, s, 1000)
	fillCollections(t, s, "before-", 1000, 1000)
	i.save(t, "shake.toml", strings.NewReplacer("10.0.0.5:6379", s.address, "10.0.0.9:6379", i.redis[0]).Replace(movingIn(t, "toml", "sync_reader")))
	shake := exec.Command("redis-shake", "shake.toml")
	shake.Dir = i.dir
	require.NoError(t, shake.Start())
	defer func() {
		require.NoError(t, shake.Process.Kill())
		require.ErrorContains(t, shake.Wait(), "killed")
	}()
	logged := func(pattern string) {
		await.Until(t, "RedisShake to log "+pattern, func() bool {
			text, _ := os.ReadFile(filepath.Join(i.dir, "data", "shake.log")) // at first, there is none
			require.NotContains(t, string(text), `"level":"error"`)
			return regexp.MustCompile(pattern).Match(text)
		})
	}
	logged("syncing aof")
	fillCollections(t, s, "during-", 1000, 1000)
	send(t, s, "del s:2", "lpop before-list", "incr counter", "set last 1")
	await.Until(t, "the last write", func() bool { return i.database(t, 0).Exists(t.Context(), "last").Val() == 1 })
	logged(`diff=\[0\]`)
	cmd, out := i.command(t, i.bases[0], s.url(), "--compare")
	t.Logf("%v\n%s", cmd.Run(), out)
	for _, line := range regexp.MustCompile(`(?m)^(differs|only in).*`).FindAllString(out.String(), -1) {
		require.Regexp(t, `^differs: key "(before-zset|before-stream|during-stream)"`, line, "the page names what RedisShake changes")
	}
	i.expect(t, exit.OK, s.url())
	requireSame(t, contents(t, s.Client), contents(t, i.database(t, 0)))
}

func startOneEtcd(t *testing.T) (url string) {
	address, peer := loopbackAddress(t), "http://"+loopbackAddress(t)
	url = "http://" + address
	serveProgram(t, address, "etcd", "--data-dir", filepath.Join(t.TempDir(), "etcd"), "--initial-advertise-peer-urls", peer,
		"--initial-cluster", "default="+peer, "--listen-peer-urls", peer, "--listen-client-urls", url, "--advertise-client-urls", url)
	await.Until(t, "etcd to answer", func() bool { return exec.Command("etcdctl", "--endpoints", url, "endpoint", "health").Run() == nil })
	return url
}

func followEtcd(t *testing.T, i *importing) {
	url, want := startOneEtcd(t), map[string]string{"/config/a": `{"a": 1}`, "empty": "", "\xfb\xff\x00": "\xfb\xff\xfe\x00", "text": "grüße\n"}
	want["binary"] = largeBinary()
	var records []*kringv1.BackupRecord
	for key, value := range want {
		records = append(records, &kringv1.BackupRecord{Key: []byte(key), Value: []byte(value)})
	}
	require.NoError(t, etcdPut(url, records))
	lease := strings.Fields(program(t, "etcdctl", "--endpoints", url, "lease", "grant", "600"))[1]
	program(t, "etcdctl", "--endpoints", url, "put", "lock", "me", "--lease", lease)
	i.env = []string{"ETCDCTL_ENDPOINTS=" + url}
	requireContains(t, i.follow(t, "etcdctl get"), "skipped 1 key with a lease", "are equal: 5 keys; not compared: 1 key with a lease")
	i.requireStrings(t, want)

	t.Log("an export in pages needs all of them")
	page := func(from string) string {
		return program(t, "etcdctl", "--endpoints", url, "get", from, "--from-key", "--limit", "3", "-w", "json") + "\n"
	}
	i.save(t, "pages.json", page("")+page("empty")+page("text"))
	i.expect(t, exit.OK, "pages.json", "--compare")
	i.save(t, "pages.json", page("")+page("text"))
	require.Contains(t, i.expect(t, exit.Failed, "pages.json", "--compare"), `more keys after key "empty"`)

	url = startOneEtcd(t)
	i.env = []string{"ETCDCTL_ENDPOINTS=" + url}
	i.follow(t, "/v3/kv/put", "http://10.0.0.5:2379", url)
	i.save(t, "back.json", program(t, "etcdctl", "--endpoints", url, "get", "", "--prefix", "-w", "json"))
	require.Contains(t, i.expect(t, exit.OK, "back.json", "--compare"), "are equal: 5 keys")
}

func (i *importing) requireStrings(t *testing.T, want map[string]string) {
	t.Helper()
	c, got := i.database(t, 0), map[string]string{}
	for key := range contents(t, c) {
		got[key] = c.Get(t.Context(), key).Val()
	}
	require.Equal(t, want, got)
}

func followConsul(t *testing.T, i *importing) {
	address := loopbackAddress(t)
	serveProgram(t, address, "consul", "agent", "-dev", "-bind", "127.0.0.1", "-hcl", fmt.Sprintf(
		"disable_update_check = true\nports { http = %s, server = %s, serf_lan = %s, serf_wan = -1, dns = -1, grpc = -1 }",
		portOf(t, address), portOf(t, loopbackAddress(t)), portOf(t, loopbackAddress(t))))
	i.env = []string{"CONSUL_HTTP_ADDR=" + address}
	kv := func(command string, args ...string) *exec.Cmd {
		return exec.CommandContext(t.Context(), "consul", append([]string{"kv", command, "-http-addr", address}, args...)...)
	}
	await.Until(t, "Consul to answer", func() bool { return kv("put", "-flags", "42", "app/a", "grüße").Run() == nil })
	for _, args := range [][]string{{"folder/"}, {"-base64", "binary", "+//+AA=="}, {"-flags", "3304740253564472344", "job/.lock"}} {
		require.NoError(t, kv("put", args...).Run())
	}
	large := kv("put", "large", "-")
	large.Stdin = strings.NewReader(largeBinary())
	require.NoError(t, large.Run())
	for _, recipe := range []string{"consul kv export", "?recurse"} {
		send(t, i.database(t, 0), "flushall")
		requireContains(t, i.follow(t, recipe, "10.0.0.5:8500", address), "skipped 1 key", "are equal: 4 keys")
		i.requireStrings(t, map[string]string{
			"consul/app/a": "grüße", "consul/folder/": "", "consul/binary": "\xfb\xff\xfe\x00", "consul/large": largeBinary(),
		})
	}

	require.NoError(t, kv("delete", "job/.lock").Run())
	want, err := kv("export").Output()
	require.NoError(t, err)
	require.NoError(t, kv("delete", "-recurse", "").Run())
	i.follow(t, "consul kv import")
	got, err := kv("export").Output()
	require.NoError(t, err)
	require.Equal(t, string(bytes.TrimSpace(want)), string(bytes.TrimSpace(got)))
}
