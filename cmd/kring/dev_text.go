package main

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/sample"
	"github.com/kringdb/kring/internal/wording"
)

// printf prints to standard output. It ignores errors, so that the cluster keeps running when the terminal is gone.
func (d *devSession) printf(format string, args ...any) {
	fmt.Fprintf(d.cmd.OutOrStdout(), format, args...)
}

// address returns the URL of the first gateway on this machine.
func (d *devSession) address() string {
	return "http://" + localDialAddress(d.cluster.Topology().MembersWithRole(local.Gateway)[0].HTTP)
}

// localDialAddress returns the address at which this machine reaches a listener, which may listen on every interface.
func localDialAddress(listener string) string {
	a, err := netip.ParseAddrPort(listener)
	if err != nil || !a.Addr().Unmap().IsUnspecified() {
		return listener
	}
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), a.Port()).String()
}

// printTopology prints which members will run, and where.
func (d *devSession) printTopology() {
	t := d.cluster.Topology()
	how := "in this process"
	if d.flags.processes {
		how = "a process each"
	}
	d.printf("%s shows this cluster live. Add a node there, kill one, and watch which copies move.\n", d.address())
	if t.Identities != "" {
		d.printf("It asks for the token in %s.\n", output.Printable(filepath.Join(d.dir, tokenFile)))
	}
	d.printf("\n")
	amount := func(role local.Role) string { return wording.Plural(len(t.MembersWithRole(role)), string(role)) }
	d.printf("kring %s: %s, %s and %s, %s\n\n", versionName(), amount(local.Coordinator),
		amount(local.Node), amount(local.Gateway), how)
	for _, m := range t.Members {
		switch m.Role {
		case local.Gateway:
			d.printf("  %-4s gateway      http://%s\n", m.ID, m.HTTP)
		default:
			d.printf("  %-4s %-12s %s   metrics at http://%s/metrics\n", m.ID, m.Role, m.Listen, m.Metrics)
		}
	}
	d.printf("\nData in %s", output.Printable(d.dir))
	if d.temporary {
		d.printf(", which is temporary and removed at the end (--data DIR keeps it)")
	}
	d.printf(".\n")
	if t.Replicas == 1 {
		d.printf("There is one copy of each partition: if this node is down, nothing is served, and what it loses is lost.\n")
	}
}

// printReady prints that the cluster is ready, and which commands to try.
func (d *devSession) printReady() {
	t := d.cluster.Topology()
	copies := fmt.Sprintf("%d copies of each", t.Replicas)
	if t.Replicas == 1 {
		copies = "one copy of each"
	}
	d.printf("Ready after %.1f s: %s, %s.\n", time.Since(d.startTime).Seconds(), wording.Plural(t.Partitions, "partition"), copies)
	k, addr, nodes := cli.ProgramName(), "", t.MembersWithRole(local.Node)
	if d.address() != cli.DefaultAddr {
		addr = " --addr " + wording.ShellWord(d.address())
	}
	if t.Identities != "" {
		d.printf(`
Every request needs a token. In another terminal, first:
  export KRING_ADDR=https://%s KRING_CA=%s KRING_TOKEN="$(cat %s)"
  curl --cacert "$KRING_CA" -H "Authorization: Bearer $KRING_TOKEN" $KRING_ADDR/v1/kv/some/key
%s
Ctrl-C ends it.
`, t.FirstWithRole(local.Gateway).HTTPS, wording.ShellWord(filepath.Join(t.Identities, "ca.pem")), wording.ShellWord(filepath.Join(d.dir, tokenFile)), redisLines(t))
		return
	}
	d.printf(`
Try, in another terminal:
  curl -T %[1]s %[2]s/v1/kv/some/key
  curl %[2]s/v1/kv/some/key
  %[3]s put greeting hello%[4]s
  %[3]s get greeting%[4]s
  %[3]s status%[4]s
%[6]s
One more node, a crash and back, and one node fewer:
  %[3]s dev add
  %[3]s dev kill %[5]s
  %[3]s dev start %[5]s
  %[3]s remove %[5]s%[4]s
`, sampleFile(), wording.ShellWord(d.address()), k, addr, wording.ShellWord(nodes[min(1, len(nodes)-1)].ID),
		redisLines(t))
	if d.flags.demo {
		d.printf("\nSample traffic writes keys below %s. The dashboard shows its counts, makes some keys hot, and stops it.\n", sample.Prefix)
	}
	d.printf("\nCtrl-C ends it.\n")
}

// sampleFile returns the path of a file that exists, for an example.
func sampleFile() string {
	if _, err := os.Stat("README.md"); err == nil {
		return "README.md"
	}
	return "/etc/hosts"
}
