package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/target/s3test"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// The addresses of the secure cluster in the docs.
const documentedGateway, documentedCoordinator = "10.0.0.1:8443", "10.0.0.1:7100"

var (
	momentPattern = regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:.]+Z`)
	// variablePattern matches what differs between runs: moments, sizes and durations.
	variablePattern = regexp.MustCompile(momentPattern.String() + `|[\d.]+ (KiB|B)\b|\b\d[\d.m]*s\b`)
)

// walk is an operator's shell.
type walk struct {
	t       *testing.T
	dir     string
	env     []string
	replace []string // pairs of documented and real text
}

// run runs a script in bash, and returns its standard output.
func (w *walk) run(script string) string {
	w.t.Helper()
	var messages strings.Builder
	cmd := exec.CommandContext(w.t.Context(), "bash", "-ec", strings.NewReplacer(w.replace...).Replace(script))
	cmd.Dir, cmd.Env, cmd.Stderr = w.dir, w.env, &messages
	out, err := cmd.Output()
	require.NoError(w.t, err, "%s\nprinted:\n%s%s", script, out, &messages)
	return string(out)
}

// follow runs the commands of an example, and compares their output with the documented one. Exported variables stay.
func (w *walk) follow(example string) {
	w.t.Helper()
	for _, step := range strings.Split("\n"+example, "\n$ ")[1:] {
		command, want, _ := strings.Cut(step, "\n")
		if assignments, ok := strings.CutPrefix(command, "export "); ok { // export itself would hide the failure of a $(command)
			w.env = strings.Split(strings.TrimSuffix(w.run("set -a; "+assignments+"; env -0"), "\x00"), "\x00")
			continue
		}
		got := w.run(command)
		w.t.Logf("$ %s\n%s", command, got)
		fixed := func(text string) []string { return strings.Fields(variablePattern.ReplaceAllString(text, "_")) }
		require.Equal(w.t, fixed(want), fixed(got), command)
		moments := momentPattern.FindAllString(got, -1)
		for i, documented := range momentPattern.FindAllString(want, -1) {
			w.replace = append(w.replace, documented, moments[i])
		}
	}
}

// startCluster starts a secure cluster with new identities in prod. destroy removes all that it has.
func (w *walk) startCluster() (destroy func()) {
	t := w.t
	kring, err := binary()
	require.NoError(t, err)
	w.run("kring certs new prod")
	gateway, coordinator, join := loopbackAddress(t), loopbackAddress(t), loopbackAddress(t)
	w.replace = append([]string{documentedGateway, gateway, documentedCoordinator, coordinator}, w.replace...)
	var members []*exec.Cmd
	for role, flags := range map[string]string{
		"coordinator": fmt.Sprintf("--data prod/c1 --listen %s --raft %s --gossip %s --metrics= --bootstrap-coordinators 1 --bootstrap-nodes 1 "+
			"--partitions 8 --replicas 1 --min-insync 1", coordinator, loopbackAddress(t), join),
		"node":    fmt.Sprintf("--data prod/n1 --listen %s --gossip %s --metrics=", loopbackAddress(t), loopbackAddress(t)),
		"gateway": fmt.Sprintf("--https %s --http %s --gossip %s", gateway, loopbackAddress(t), loopbackAddress(t)),
	} {
		cmd := exec.Command(kring, strings.Fields(fmt.Sprintf("%s --id %.1[1]s1 --identity prod/%[1]s.pem --join %s %s", role, join, flags))...)
		cmd.Dir, cmd.Env = w.dir, []string{"HOME=" + w.dir}
		require.NoError(t, cmd.Start())
		members = append(members, cmd)
	}
	destroy = sync.OnceFunc(func() {
		for _, cmd := range members {
			require.NoError(t, cmd.Process.Kill())
		}
		for _, cmd := range members {
			require.ErrorContains(t, cmd.Wait(), "killed")
		}
		require.NoError(t, os.RemoveAll(filepath.Join(w.dir, "prod")))
	})
	t.Cleanup(destroy)
	return destroy
}

// stream runs the documented stream until it has saved a moment after do.
func (w *walk) stream(do func()) {
	t, commands := w.t, blocks(w.t, "docs/backup.md", "sh")
	i := slices.IndexFunc(commands, func(c string) bool { return strings.Contains(c, "--continuous") })
	cmd := exec.CommandContext(t.Context(), "bash", "-c", "exec "+commands[i])
	cmd.Dir, cmd.Env = w.dir, w.env
	require.NoError(t, cmd.Start())
	awaitMoment := func() {
		now := time.Now()
		await.Until(t, "the stream has saved a moment", func() bool {
			periods := periodsIn(w.run("kring backup list s3://backups/kring -o json"))
			return len(periods) > 0 && periods[len(periods)-1].To.After(now)
		})
	}
	awaitMoment()
	do()
	awaitMoment()
	require.NoError(t, cmd.Process.Signal(os.Interrupt))
	require.NoError(t, cmd.Wait())
}

// undoDelete follows the story of the wrong delete, while a client counts in another key. The stream does not run during the
// delete, because a cut in its middle would add a row to the output.
func (w *walk) undoDelete(examples []string) {
	t, env, visits := w.t, w.env, 0
	counting, stop := context.WithCancel(t.Context())
	var client sync.WaitGroup
	defer client.Wait()
	defer stop()
	client.Go(func() {
		for ; backoff.Sleep(counting, 200*time.Millisecond); visits++ {
			cmd := exec.Command("bash", "-c", "kring incr visits")
			cmd.Dir, cmd.Env = w.dir, env
			assert.NoError(t, cmd.Run())
		}
	})
	w.stream(func() { w.run("kring put users/1001 confidential") }) // only a segment has it
	w.follow(examples[0])
	w.stream(func() {
		w.run("kring put users/1 newer")
		w.follow(examples[1])
		w.follow(examples[2])
	})
	stop()
	client.Wait()
	require.Equal(t, fmt.Sprint("newer", "confidential", visits), w.run("kring get users/1; kring get users/1001; kring get visits"))
}

// TestDocumentedWalks runs every example with output in docs/backup.md, word for word. Only addresses and moments differ.
func TestDocumentedWalks(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	kring, err := binary()
	require.NoError(t, err)
	bucket, dir := s3test.Start(t), t.TempDir()
	w := &walk{t: t, dir: dir, env: []string{"HOME=" + dir, "PATH=" + filepath.Dir(kring) + ":/usr/bin:/bin"}}
	for name, value := range bucket.Environment(t) {
		w.env = append(w.env, name+"="+value)
	}
	examples := blocks(t, "docs/backup.md", "console")
	require.Len(t, examples, 6)

	destroy := w.startCluster()
	w.follow("$ export KRING_ADDR=https://10.0.0.1:8443 KRING_CA=prod/ca.pem\n" +
		"$ export KRING_TOKEN=$(kring token create root --admin --identity prod/admin.pem --coordinator 10.0.0.1:7100)")
	w.run(`kring wait --healthy
		kring token create shop --write shop/ --coordinator 10.0.0.1:7100 > shop.token
		kring rebalance limits --node-rate 20M
		kring put shop/greeting hello
		for i in $(seq 1000); do echo "{\"key\":\"users/$i\",\"value\":\"confidential\"}"; done | kring import -`)
	w.follow(examples[0])
	w.undoDelete(examples[1:4])
	w.run("kring coordinator backup s3://backups/kring --encrypt-to backup.pub --coordinator 10.0.0.1:7100")
	destroy()

	w.startCluster()
	w.follow(examples[4])
	w.follow(examples[5])
	require.Contains(t, w.run("kring rebalance limits"), "20.0 MiB/s")
	w.run("kring rebalance limits --node-rate 100K && kring rebalance limits --node-rate 20M") // a stored --repair-floor would refuse that
	require.Contains(t, w.run("kring coordinator restore s3://backups/kring --decrypt-with backup.key --id c9 --data c9"), "tokens: root, shop")
	for key, data := range bucket.Objects() {
		require.NotRegexp(t, "confidential|users/|shop/", string(data), key)
	}
}
