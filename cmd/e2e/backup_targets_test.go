package e2e

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/e2e/internal/breakage"
	"github.com/kringdb/kring/internal/freeport"
	"github.com/kringdb/kring/internal/testkit/await"
)

func needPrograms(t *testing.T, names ...string) {
	t.Helper()
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			t.Skipf("%s is not in PATH; conda-forge has it", name)
		}
	}
}

func loopbackAddress(t *testing.T) string {
	t.Helper()
	ports, err := freeport.Find(1)
	require.NoError(t, err)
	return fmt.Sprintf("127.0.0.1:%d", ports[0])
}

// serveProgram starts a server, and waits until it listens at address.
func serveProgram(t *testing.T, address, name string, args ...string) (_ *os.Process, kill func()) {
	t.Helper()
	cmd := exec.Command(name, args...)
	cmd.Env = []string{"HOME=" + t.TempDir()}
	require.NoError(t, cmd.Start())
	kill = sync.OnceFunc(func() {
		require.NoError(t, cmd.Process.Kill())
		require.ErrorContains(t, cmd.Wait(), "killed")
	})
	t.Cleanup(kill)
	await.Until(t, name, func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	})
	return cmd.Process, kill
}

// figureBackupTargets uses a real S3 server and a small file system, and makes them fail.
func figureBackupTargets(t *testing.T) {
	o := startOperated(t, 1, 32)
	o.fill(t, 300_000)
	t.Run("S3", func(t *testing.T) { failingS3(t, o) })
	t.Run("Full", func(t *testing.T) {
		dir, unmount, err := breakage.MountSmall(40 << 20)
		if err != nil {
			t.Skipf("no small file system: %v", err)
		}
		defer func() { require.NoError(t, unmount()) }()
		filler := filepath.Join(dir, "filler")
		require.NoError(t, os.WriteFile(filler, make([]byte, 25<<20), 0o600))
		o.fails(t, "the target is full", "backup", dir)
		require.Contains(t, o.ok(t, "backup", "list", dir), "unfinished")
		o.fails(t, "no complete backup", "restore", dir)
		require.NoError(t, os.Remove(filler))
		o.ok(t, "backup", dir)
		require.Contains(t, o.ok(t, "backup", "verify", dir), "complete, 300000 keys")
	})
}

func failingS3(t *testing.T, o *operated) {
	needPrograms(t, "rclone")
	const url = "s3://bucket/kring"
	root, address := t.TempDir(), loopbackAddress(t)
	require.NoError(t, os.Mkdir(filepath.Join(root, "bucket"), 0o700))
	serve := func() (*os.Process, func()) {
		return serveProgram(t, address, "rclone", "serve", "s3", root, "--addr", address, "--auth-key", "operator,right-secret", "--etag-hash", "")
	}
	server, kill := serve()
	o.env = append(o.env, "AWS_ENDPOINT_URL=http://"+address)
	o.fails(t, "no credentials", "backup", url)
	o.env = append(o.env, "AWS_ACCESS_KEY_ID=operator", "AWS_SECRET_ACCESS_KEY=wrong")
	o.fails(t, "refuses the credentials", "backup", url)
	o.env = append(o.env, "AWS_SECRET_ACCESS_KEY=right-secret")
	o.fails(t, "the bucket does not exist", "backup", "s3://other")

	for _, signal := range []os.Signal{syscall.SIGSTOP, os.Kill} {
		into := startOperated(t, 1, 7)
		into.env = append(o.env[:len(o.env):len(o.env)], into.env...)
		run := func(o *operated, at stage, args ...string) {
			_, err := o.disturb(t, "http://"+address, at, func(*exec.Cmd) { require.NoError(t, server.Signal(signal)) },
				append(args, "--timeout", "5s", "--s3-endpoint")...)
			require.ErrorContains(t, err, "is not complete")
			kill()
			server, kill = serve()
			t.Log(err, o.ok(t, args...))
		}
		run(o, nth("/data-", 2), "backup", url, "--full", "--keep", "1")
		run(into, nth("/data-", 250), "restore", url) // the check reads about 160 pages
		require.Equal(t, o.digest(t, ""), into.digest(t, ""))
	}

	files, err := filepath.Glob(filepath.Join(root, "bucket", "kring", "data-*.zst"))
	require.NoError(t, err)
	data, err := os.ReadFile(files[0])
	require.NoError(t, err)
	data[len(data)/2] ^= 1
	require.NoError(t, os.WriteFile(files[0], data, 0o600))
	o.fails(t, "has damaged backups", "backup", "verify", url)
	o.fails(t, "is damaged", "restore", url, "--to-prefix", "old/")
	require.Empty(t, o.ok(t, "export", "old/"))
	o.ok(t, "backup", url, "--full", "--keep", "1")

	_, err = o.disturb(t, "http://"+address, nth("/writer", 25), func(cmd *exec.Cmd) { require.NoError(t, cmd.Process.Kill()) },
		"backup", url, "--every", "10ms", "--s3-endpoint")
	require.ErrorContains(t, err, "killed")
	require.Regexp(t, "(?s)full.*incremental.*incremental.*complete, 300000 keys", o.ok(t, "backup", "verify", url))
}
