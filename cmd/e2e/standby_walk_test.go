package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/target/s3test"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// region is a secure cluster with an operator's shell.
type region struct {
	*walk
	dev   *devRun
	redis string
}

func startRegion(t *testing.T, dir string, env []string, partitions string) *region {
	r := &region{redis: loopbackAddress(t)}
	var token string
	r.dev, token = startSecure(t, "--nodes", "1", "--partitions", partitions, "--redis", r.redis)
	own := slices.DeleteFunc(r.dev.with(token).env, func(v string) bool { return !strings.HasPrefix(v, "KRING_") || strings.HasPrefix(v, "KRING_E2E") })
	r.walk = &walk{t: t, dir: dir, env: slices.Concat(env, own)}
	return r
}

func (r *region) start(command string) *daemon {
	return startDaemon(r.t, r.dir, r.env, "bash", "-c", "exec "+command)
}

// awaitOutput waits until a command that may fail prints a text.
func (r *region) awaitOutput(command, text string) {
	await.Until(r.t, command+" prints "+text, func() bool { return strings.Contains(r.run(command+" 2>&1 || true"), text) })
}

// serveBackupsBucket starts rclone as a real S3 server. Without that program, it starts the one of package s3test.
func serveBackupsBucket(t *testing.T) (env []string) {
	if _, err := exec.LookPath("rclone"); err != nil {
		t.Log("rclone is not in PATH, so the S3 server is that of package s3test")
		for name, value := range s3test.Start(t).Environment(t) {
			env = append(env, name+"="+value)
		}
		return env
	}
	root, address := t.TempDir(), loopbackAddress(t)
	require.NoError(t, os.Mkdir(filepath.Join(root, "backups"), 0o700))
	serveProgram(t, address, "rclone", "serve", "s3", root, "--addr", address, "--auth-key", "operator,secret")
	return []string{"AWS_ENDPOINT_URL=http://" + address, "AWS_ACCESS_KEY_ID=operator", "AWS_SECRET_ACCESS_KEY=secret"}
}

// TestStandbyStories runs the examples of docs/standby.md with secure clusters and an encrypted bucket. The first region is lost. The way
// back ends with a planned switch, which a real Redis client follows.
func TestStandbyStories(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	python, dir := pythonWithRedis(t), t.TempDir()
	kring, err := binary()
	require.NoError(t, err)
	env := append(serveBackupsBucket(t), "HOME="+dir, "PATH="+filepath.Dir(kring)+":/usr/bin:/bin")
	commands, examples := blocks(t, "docs/standby.md", "sh"), blocks(t, "docs/standby.md", "console")
	require.Len(t, examples, 4)
	for i := range examples {
		examples[i] = strings.ReplaceAll(examples[i], "names: root", "names: dev") // the administrator of kring dev
	}

	eu, us := startRegion(t, dir, env, "8"), startRegion(t, dir, env, "5")
	eu.run(`kring backup keygen backup.key > backup.pub
		kring token create shop --write shop/ > shop.token
		kring token create former --write shop/ > former.token
		kring put shop/greeting hello`)
	backup := eu.start(commands[0])
	backup.awaitSaying(t, "a period begins")
	follower := us.start(commands[1])
	us.awaitOutput("KRING_TOKEN=$(cat former.token) kring get shop/greeting", "hello")
	eu.run("kring token revoke former")
	us.awaitOutput("KRING_TOKEN=$(cat former.token) kring get shop/greeting", "401")
	us.follow(examples[0])

	require.NoError(t, eu.dev.cmd.Process.Kill())
	backup.kill(t)
	us.follow(examples[1])
	require.NoError(t, follower.wait())
	us.run("KRING_TOKEN=$(cat shop.token) kring put shop/greeting moved")

	eu, wayBack := startRegion(t, dir, env, "8"), strings.Split(commands[2], "\n")
	backup = us.start(wayBack[0])
	backup.awaitSaying(t, "a period begins")
	follower = eu.start(wayBack[1])
	eu.awaitOutput("KRING_TOKEN=$(cat shop.token) kring get shop/greeting", "moved")
	us.awaitOutput("kring status", "saved up to")
	jobs := startDaemon(t, "", nil, python, "testdata/switch_jobs.py", us.redis, eu.redis, strings.TrimSpace(us.run("cat shop.token")))
	jobs.awaitSaying(t, "running")
	us.follow(strings.ReplaceAll(examples[2], "/eu", "/us"))
	eu.follow(strings.ReplaceAll(examples[3], "/eu", "/us"))
	require.NoError(t, jobs.wait())
	t.Log(jobs.said(t))
	require.NoError(t, follower.wait())
	backup.stop(t)
}
