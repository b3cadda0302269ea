package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/await"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// saver is a system with data. A restore ends when a new server has all keys.
type saver struct {
	name    string
	save    func(t *testing.T, path string) (bytes int64)
	restore func(t *testing.T, path string) time.Duration
}

// figureBackupPeers saves and restores the same keys with Kring, etcd and Redis, in turns.
func figureBackupPeers(t *testing.T) {
	needPrograms(t, "etcd", "etcdctl", "redis-server", "redis-cli")
	keys := backupKeys(t)
	out := newFigures("backup-peers", fmt.Sprintf("Backup and restore of %d keys with values of 100 bytes, without clients", keys))
	defer out.show(t)
	t.Log(program(t, "etcd", "--version"), program(t, "redis-server", "--version"))
	savers := []saver{kringSaver(t, keys, 3), kringSaver(t, keys, 1), etcdSaver(t, keys), redisSaver(t, keys)}
	for round := range setting(t, "KRING_FIGURES_TIMES", 3, strconv.Atoi) {
		for _, s := range savers {
			t.Run(s.name, func(t *testing.T) {
				path, began := filepath.Join(t.TempDir(), "dump.rdb"), time.Now()
				size := s.save(t, path)
				out.column(fmt.Sprintf("%s, round %d", s.name, round+1),
					measured("backup", "%.2fs", time.Since(began).Seconds()), measured("size", "%s", output.Size(uint64(size))),
					measured("restore", "%.2fs", s.restore(t, path).Seconds()))
			})
		}
	}
}

func program(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput()
	require.NoError(t, err, "%s", out)
	return strings.TrimSpace(string(out))
}

func sizeOfFile(t *testing.T, path string) int64 {
	t.Helper()
	info, err := os.Stat(path)
	require.NoError(t, err)
	return info.Size()
}

func kringSaver(t *testing.T, keys, nodes int) saver {
	start := func(t *testing.T) *operated {
		o := startOperated(t, nodes, 0)
		o.limit(t, func(l *api.Limits) { l.NodeBytesPerSecond = 4 << 30 }) // the others have no limit
		return o
	}
	from := start(t)
	from.fill(t, keys)
	return saver{
		name: fmt.Sprintf("Kring ×%d", nodes),
		save: func(t *testing.T, path string) int64 {
			return decoded[backup.TakeResult](t, from.ok(t, "backup", path, "-o", "json")).Bytes
		},
		restore: func(t *testing.T, path string) time.Duration {
			into, began := start(t), time.Now()
			into.ok(t, "restore", path)
			defer into.audit(t, keys)
			return time.Since(began)
		},
	}
}

func etcdSaver(t *testing.T, keys int) saver {
	member := func(t *testing.T) (flags []string, peer string) {
		peer = "http://" + loopbackAddress(t)
		return []string{"--data-dir", filepath.Join(t.TempDir(), "etcd"), "--initial-advertise-peer-urls", peer, "--initial-cluster", "default=" + peer}, peer
	}
	start := func(t *testing.T, flags []string, peer string) (url string) {
		address := loopbackAddress(t)
		url = "http://" + address
		serveProgram(t, address, "etcd", append(flags, "--listen-peer-urls", peer, "--listen-client-urls", url, "--advertise-client-urls", url)...)
		return url
	}
	flags, peer := member(t)
	url := start(t, flags, peer)
	inBatches(t, keys, 128, func(records []*kringv1.BackupRecord) error { return etcdPut(url, records) })
	return saver{
		name: "etcd",
		save: func(t *testing.T, path string) int64 {
			program(t, "etcdctl", "--endpoints", url, "snapshot", "save", path)
			return sizeOfFile(t, path)
		},
		restore: func(t *testing.T, path string) time.Duration {
			tool, began := "etcdutl", time.Now()
			if _, err := exec.LookPath(tool); err != nil { // before etcd 3.5
				tool = "etcdctl"
			}
			flags, peer := member(t)
			program(t, tool, append([]string{"snapshot", "restore", path}, flags...)...)
			last := userRecords(keys-1, keys)[0]
			got := program(t, "etcdctl", "--endpoints", start(t, flags, peer), "--dial-timeout=1m", "--command-timeout=1m", "get", string(last.Key))
			require.Contains(t, got, string(last.Value))
			return time.Since(began)
		},
	}
}

func etcdPut(url string, records []*kringv1.BackupRecord) error {
	var puts []any
	for _, r := range records {
		puts = append(puts, map[string]any{"request_put": map[string][]byte{"key": r.Key, "value": r.Value}})
	}
	body, err := json.Marshal(map[string]any{"success": puts})
	if err != nil {
		return err
	}
	resp, err := http.Post(url+"/v3/kv/txn", "application/json", bytes.NewReader(body))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("etcd: %s", body)
	}
	return err
}

func redisSaver(t *testing.T, keys int) saver {
	start := func(t *testing.T, dir string) (port string) {
		address := loopbackAddress(t)
		_, port, _ = strings.Cut(address, ":")
		serveProgram(t, address, "redis-server", "--bind", "127.0.0.1", "--port", port, "--dir", dir, "--save", "", "--repl-diskless-sync-delay", "0")
		return port
	}
	port := start(t, t.TempDir())
	inBatches(t, keys, 100_000, func(records []*kringv1.BackupRecord) error {
		var commands bytes.Buffer
		for _, r := range records {
			fmt.Fprintf(&commands, "SET %s %s\r\n", r.Key, r.Value)
		}
		cmd := exec.Command("redis-cli", "-p", port, "--pipe")
		cmd.Stdin = &commands
		return cmd.Run()
	})
	return saver{
		name: "Redis",
		save: func(t *testing.T, path string) int64 {
			program(t, "redis-cli", "-p", port, "--rdb", path)
			return sizeOfFile(t, path)
		},
		restore: func(t *testing.T, path string) time.Duration {
			began := time.Now()
			port := start(t, filepath.Dir(path))
			await.Until(t, "all keys", func() bool { return program(t, "redis-cli", "-p", port, "dbsize") == strconv.Itoa(keys) })
			return time.Since(began)
		},
	}
}
