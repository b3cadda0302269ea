package e2e

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"github.com/stretchr/testify/require"
)

// enable runs a unit of a host as systemd would, until the test ends. It restarts the unit after a clean stop, unless
// systemctl has disabled it. Any other end is final, and h.exits records its status.
func (h *hosts) enable(host, unit string) {
	path := filepath.Join(h.dir, host, unit)
	script := fmt.Sprintf("echo $$ >%q; exec %q %s", path+".pid", h.kring, strings.TrimPrefix(h.read(path), "kring "))
	var log bytes.Buffer
	var running sync.WaitGroup
	running.Go(func() {
		for {
			cmd := h.shell("", script)
			cmd.Stdout, cmd.Stderr = &log, &log
			if err := cmd.Run(); err != nil {
				h.exits.Store(host+" "+unit, err.Error())
				return
			}
			if _, err := os.Stat(path + ".disabled"); err == nil {
				return
			}
		}
	})
	h.t.Cleanup(func() {
		running.Wait()
		if h.t.Failed() {
			h.t.Logf("%s on %s:\n%s", unit, host, log.Bytes()[max(log.Len()-2000, 0):])
		}
	})
}

// runAsRoot runs a script of a guide on a host, and starts the units that it enables.
func (h *hosts) runAsRoot(host, script string) string {
	h.t.Helper()
	enabled := filepath.Join(h.dir, host, "enabled")
	require.NoError(h.t, os.WriteFile(enabled, nil, 0o600))
	out := h.run(host, h.adapt(script, host))
	for unit := range strings.FieldsSeq(h.read(enabled)) {
		h.enable(host, unit)
	}
	return out
}

// followOperationsGuide runs all commands of docs/operations.md against the cluster of the deployment guide.
func (h *hosts) followOperationsGuide(onWorkstation func(script string) string) {
	t, guide := h.t, h.read("../../docs/operations.md")
	require.True(t, strings.HasPrefix(guide, "# Operations\n\n## Do I need more nodes?\n"))
	for number := 4; number <= 7; number++ {
		h.install(number)
	}
	until := func(condition string) {
		onWorkstation("for _ in {1..600}; do " + condition + " && exit; sleep 0.1; done; kring members; exit 1")
	}
	until(`kring status | tr -s ' \n' ' ' | grep -E 'capacity .*n. needs [0-9]+% of its .*; without n.'`)
	examples := map[string]string{
		"kring status":                      `capacity +(n\d|gateway \S+) needs`,
		"kring rebalance --dry-run --add 1": `(?s)CPU +THEN.*only its own zone \(rack-1\).*add 3 nodes instead`,
	}
	for _, example := range regexp.MustCompile(`(?m)^\$ (.*)`).FindAllStringSubmatch(guide, -1) {
		require.Contains(t, examples, example[1])
		require.Regexp(t, examples[example[1]], onWorkstation(example[1]))
	}

	blocks := regexp.MustCompile("(?s)```sh\n(?:# on 10.0.0.(\\d)(?: to 10.0.0.(\\d))?, as root\n)?(.*?)```")
	for _, block := range blocks.FindAllStringSubmatch(guide, -1) {
		script := block[3]
		if block[1] == "" {
			onWorkstation(script)
			continue
		}
		first, err := strconv.Atoi(block[1])
		require.NoError(t, err)
		for number := first; number == first || strconv.Itoa(number) <= block[2]; number++ {
			h.runAsRoot(fmt.Sprint(h.network, number), script)
		}
		if first == 7 { // the reader follows the replacement to its end
			until(`! kring members | grep '^n4 '`)
		}
	}

	onWorkstation("kring wait --healthy --timeout 1m")
	members := regexp.MustCompile(`(?m)^[cn]\d`).FindAllString(onWorkstation("kring members"), -1)
	require.ElementsMatch(t, []string{"c1", "c2", "c4", "n1", "n2", "n3"}, members)
	require.Equal(t, "hello", strings.TrimSpace(onWorkstation("kring get greeting")))
	for number := 1; number <= 7; number++ {
		exit, _ := h.exits.Load(fmt.Sprint(h.network, number, " kring-node"))
		require.Equal(t, map[bool]any{true: "exit status 6"}[number > 3], exit, "n%d", number)
		require.Equal(t, number <= 3, h.wasRestarted(number), "n%d", number)
	}
}

func (h *hosts) wasRestarted(number int) bool {
	_, err := os.Stat(filepath.Join(h.dir, fmt.Sprint(h.network, number), "kring-node.restarted"))
	return err == nil
}
