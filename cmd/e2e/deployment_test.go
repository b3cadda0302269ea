package e2e

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// hosts stands for the machines of the deployment guide. Each has a loopback address and a directory as its root.
type hosts struct {
	t       *testing.T
	dir     string
	network string // replaces "10.0.0."
	kring   string
	exits   sync.Map // how each unit has ended, by its host and name
}

// hostPrograms replaces the programs that need real machines. systemctl runs a service that ends, and leaves the others
// to the test.
const hostPrograms = `
scp() { to=${*: -1}; host=${to#root@}; cp "${@:1:$#-1}" "$HOSTS/${host%%:*}/etc/kring/"; }
ssh() { ROOT=$HOSTS/${1#root@} "${@:2}"; }
chown() { :; }
systemctl() {
	case $1 in
	start) (set -a; . "$ROOT/etc/kring/backup.env"; . "$ROOT/$2") ;;
	enable) [[ $3 = *.timer ]] || echo "${@:3}" >>"$ROOT/enabled" ;;
	disable)
		touch "$ROOT/$3.disabled"
		while kill "$(<"$ROOT/$3.pid")" 2>/dev/null; do sleep 0.5; done ;;
	restart)
		pid=$(<"$ROOT/$2.pid") && rm "$ROOT/$2.pid" && kill "$pid" && touch "$ROOT/$2.restarted"
		timeout 60 sh -c 'until [ -s "$0" ]; do sleep 0.05; done' "$ROOT/$2.pid" ;;
	esac
}
`

func newHosts(t *testing.T) *hosts {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has many loopback addresses")
	}
	network := fmt.Sprintf("127.%d.%d.", 1+rand.IntN(250), rand.IntN(250))
	kring, err := binary()
	require.NoError(t, err)
	return &hosts{t: t, dir: t.TempDir(), network: network, kring: kring}
}

// adapt replaces the paths and addresses of the manual with those of a host.
func (h *hosts) adapt(text, host string) string {
	root := filepath.Join(h.dir, host)
	return strings.NewReplacer("10.0.0.", h.network, ":/etc/", ":/etc/", "/usr/local/bin/", "",
		"/etc/", root+"/etc/", "/var/lib/", root+"/var/lib/").Replace(text)
}

func (h *hosts) shell(host, script string) *exec.Cmd {
	prelude := fmt.Sprintf("kring() { command %q \"$@\"; }%s", h.kring, hostPrograms)
	cmd := exec.CommandContext(h.t.Context(), "bash", "-ec", prelude+script)
	cmd.Dir = h.dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + h.dir, "HOSTS=" + h.dir,
		"ROOT=" + filepath.Join(h.dir, host)}
	return cmd
}

func (h *hosts) run(host, script string) string {
	h.t.Helper()
	out, err := h.shell(host, script).CombinedOutput()
	require.NoError(h.t, err, "%s\nprinted:\n%s", script, out)
	return string(out)
}

// startMember runs kring until the test ends.
func (h *hosts) startMember(args string) {
	var log bytes.Buffer
	cmd := h.shell("", fmt.Sprintf("exec %q %s", h.kring, args))
	cmd.Stdout, cmd.Stderr = &log, &log
	require.NoError(h.t, cmd.Start())
	h.t.Cleanup(func() {
		assert.ErrorContains(h.t, cmd.Wait(), "killed", "%s\n%s", args, &log)
	})
}

func (h *hosts) read(path string) string {
	text, err := os.ReadFile(path)
	require.NoError(h.t, err)
	return string(text)
}

// install gives a host the shipped settings with its own addresses and IDs, and the command of each service.
func (h *hosts) install(number int) (host string) {
	host = fmt.Sprint(h.network, number)
	root := filepath.Join(h.dir, host)
	require.NoError(h.t, os.MkdirAll(root+"/etc/kring", 0o700))
	require.NoError(h.t, os.MkdirAll(root+"/var/lib/kring-backup", 0o700))
	own := regexp.MustCompile(`(?m)^(  \w+: (?:10\.0\.0\.|[cng]))1\b`)
	settings := own.ReplaceAllString(h.read("../../deploy/kring.yaml"), fmt.Sprint("${1}", number))
	settings = strings.Replace(settings, "rack-1", fmt.Sprint("rack-", (number-1)%3+1), 1)
	if number > 3 {
		settings = strings.Replace(settings, "bootstrap-coordinators: 3", "bootstrap-coordinators: 0", 1)
	}
	// The ports that default to 127.0.0.1 would be the same on all hosts.
	settings += "metrics: ''\nhttp: ''\n"
	require.NoError(h.t, os.WriteFile(root+"/etc/kring/kring.yaml", []byte(h.adapt(settings, host)), 0o600))
	for _, unit := range []string{
		"kring-coordinator", "kring-node", "kring-gateway", "kring-backup", "kring-backup-coordinators",
	} {
		service := h.read("../../deploy/systemd/" + unit + ".service")
		command := regexp.MustCompile(`\nExecStart=(.*)`).FindStringSubmatch(service)
		require.NoError(h.t, os.WriteFile(filepath.Join(root, unit), []byte(h.adapt(command[1], host)), 0o600))
	}
	return host
}

// TestDeploymentGuide runs the guide's commands from the identities to the first backup, and then those of the
// guide to operations.
func TestDeploymentGuide(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("the guide needs curl")
	}
	h := newHosts(t)
	all, last := []string{h.install(1), h.install(2), h.install(3)}, ""
	const session = "[ ! -f session ] || . ./session\n%s\nexport -p | grep KRING_ >session || true"
	onWorkstation := func(script string) string { return h.run("", fmt.Sprintf(session, h.adapt(script, ""))) }
	commands := regexp.MustCompile("(?s)```sh\n# on (.*?)\n(.*?)```")
	for _, block := range commands.FindAllStringSubmatch(h.read("../../docs/deploy.md"), -1) {
		switch where, script := block[1], block[2]; where {
		case "the workstation":
			onWorkstation(script)
		case "each machine, as root":
			for _, host := range all {
				h.runAsRoot(host, script)
			}
		default:
			last = h.runAsRoot(all[0], script)
		}
	}
	require.Regexp(t, `MOMENT .*\n.* full .* complete`, last)
	require.NotContains(t, onWorkstation("kring status"), "has an identity, but")
	require.Contains(t, onWorkstation("kring token create shop --replace --admin --coordinator 10.0.0.1:7100"),
		"Replaced the token shop")
	require.NotContains(t, onWorkstation("kring token create other --admin --coordinator 10.0.0.1:7100"), "Replaced")
	require.Contains(t, onWorkstation("KRING_CA= kring status || true"), "KRING_CA")
	require.NotContains(t, onWorkstation("KRING_CA= kring wait --healthy --timeout 2s || true"), `\n`)
	require.NotContains(t, onWorkstation("kring debug --profile 3s"), "missing", "a report takes longer than a hedge")
	require.Contains(t, onWorkstation("kring status --addr http://10.0.0.1:8443 || true"), "write https:// in --addr")

	h.followOperationsGuide(onWorkstation)

	h.startMember(h.adapt("gateway --id g4 --identity prod/gateway.pem --accept-insecure --http '' "+
		"--https 10.0.0.4:8443 --gossip 10.0.0.4:7302 --join 10.0.0.1:7102", ""))
	onWorkstation("timeout 60 bash -c 'until " + h.kring +
		" status | grep \"g4 has an identity, but\"; do sleep 0.2; done'")

	h.checkBackups(all[0])
	h.checkExampleClients(onWorkstation)
}

// TestSingleNodeRecipe starts a cluster with the flags that the FAQ gives.
func TestSingleNodeRecipe(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	h := newHosts(t)
	flags := regexp.MustCompile("Start the coordinator with `(.*?)`").FindStringSubmatch(h.read("../../docs/faq.md"))
	for _, member := range []string{
		"coordinator --id c1 --data c1 --listen 10.0.0.1:7100 --raft 10.0.0.1:7101 --gossip 10.0.0.1:7102 " + flags[1],
		"node --id n1 --data n1 --listen 10.0.0.1:7200 --gossip 10.0.0.1:7202 --join 10.0.0.1:7102 " +
			"--http 10.0.0.1:8080",
	} {
		h.startMember(h.adapt(member, "") + " --metrics ''")
	}
	require.Contains(t, h.run("", h.adapt("export KRING_ADDR=http://10.0.0.1:8080\n"+
		"kring wait --healthy --timeout 1m --quiet; kring put a hello; kring get a", "")), "hello")
}
