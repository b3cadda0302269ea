package e2e

import (
	"github.com/stretchr/testify/require"
)

// checkBackups checks that the guide's units have saved the tokens, with the keys and with the coordinators' state.
func (h *hosts) checkBackups(host string) {
	run := func(script string) string { return h.run(host, h.adapt(script, host)) }
	require.Contains(h.t, run("kring backup verify --config /etc/kring/kring.yaml"), "with tokens")
	restored := run("kring coordinator restore /var/lib/kring-backup --id c1 --data /var/lib/kring/restored")
	require.Contains(h.t, restored, "the backup has these tokens: backup, root, shop.")
}
