package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/await"
)

// daemon is a command that runs until a signal, such as a continuous backup or a follower.
type daemon struct {
	*os.Process
	log  string
	wait func() error
}

// startDaemon starts a program. It is killed at the end of the test, and a failed test shows its messages.
func startDaemon(t *testing.T, dir string, env []string, name string, args ...string) *daemon {
	t.Helper()
	d := &daemon{log: filepath.Join(t.TempDir(), "log")}
	log, err := os.Create(d.log)
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = dir, env, log, log
	require.NoError(t, cmd.Start())
	require.NoError(t, log.Close())
	d.Process, d.wait = cmd.Process, sync.OnceValue(cmd.Wait)
	t.Cleanup(func() {
		if err := d.wait(); t.Failed() {
			t.Logf("%s ended with %v, and said:\n%s", strings.Join(args, " "), err, d.said(t))
		}
	})
	return d
}

func (o *operated) daemon(t *testing.T, args ...string) *daemon {
	t.Helper()
	kring, err := binary()
	require.NoError(t, err)
	return startDaemon(t, "", o.env, kring, args...)
}

func (d *daemon) said(t *testing.T) string {
	text, err := os.ReadFile(d.log)
	require.NoError(t, err)
	return string(text)
}

func (d *daemon) awaitSaying(t *testing.T, text string) {
	t.Helper()
	await.Until(t, "a command says: "+text, func() bool { return strings.Contains(d.said(t), text) })
}

func (d *daemon) kill(t *testing.T) {
	t.Helper()
	require.NoError(t, d.Kill())
	require.ErrorContains(t, d.wait(), "killed")
}

func (d *daemon) stop(t *testing.T) {
	t.Helper()
	require.NoError(t, d.Signal(syscall.SIGTERM))
	require.NoError(t, d.wait())
}

// standbyPair is a source with a continuous backup in a directory, and a standby that follows it.
type standbyPair struct {
	source, standby  *operated
	target           string
	backup, follower *daemon
}

func startStandbyPair(t *testing.T, source, standby *fixture, backupFlags ...string) *standbyPair {
	p := &standbyPair{source: operate(t, source), standby: operate(t, standby), target: t.TempDir()}
	p.source.limit(t, func(l *api.Limits) { l.Guard.Off = true })
	p.startBackup(t, backupFlags...)
	p.backup.awaitSaying(t, "a period begins")
	p.startFollower(t)
	return p
}

func (p *standbyPair) startBackup(t *testing.T, flags ...string) {
	p.backup = p.source.daemon(t, append([]string{"backup", p.target, "--continuous"}, flags...)...)
}

func (p *standbyPair) startFollower(t *testing.T, flags ...string) {
	p.follower = p.standby.daemon(t, append([]string{"restore", p.target, "--follow"}, flags...)...)
}

// awaitCurrent waits until the standby has all writes from before the call. The source must write afterwards, or be idle for 15 s.
func (p *standbyPair) awaitCurrent(t *testing.T, since time.Time) {
	t.Helper()
	await.Until(t, "the standby has caught up", func() bool {
		c, err := p.standby.rest[0].Cluster(t.Context())
		return err == nil && c.Standby != nil && c.Standby.Moment.After(since)
	})
}

// sync writes a key at the source, and waits until the standby has all writes up to that.
func (p *standbyPair) sync(t *testing.T) {
	t.Helper()
	since := time.Now().Add(-time.Millisecond)
	mark := since.String()
	p.source.ok(t, "put", "mark", mark)
	await.Until(t, "the standby has the mark", func() bool {
		got, err := p.standby.get(t.Context(), 0, []byte("mark"))
		return err == nil && string(got) == mark
	})
	p.awaitCurrent(t, since)
}

func redisOf(t *testing.T, f *fixture) *redis.Client {
	c := redis.NewClient(&redis.Options{Addr: f.redis[0], MaxRetries: -1, ReadTimeout: callWithin, PoolSize: 16})
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}
