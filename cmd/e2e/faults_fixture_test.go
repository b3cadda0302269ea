package e2e

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/cmd/e2e/internal/breakage"
	"github.com/kringdb/kring/cmd/e2e/internal/netns"
	"github.com/kringdb/kring/cmd/internal/chaos"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/resources"
)

// smallDiskBytes is the size of a disk that a fault fills. It has room for the log files and the space that a store
// keeps free.
const smallDiskBytes = 640 << 20

// breakable is a cluster of processes with the means to inject faults.
type breakable struct {
	*fixture
	control *chaos.Cluster
	network faults.Network // nil: the members share the machine's network
	links   *netns.Network // the same network
	disks   *breakage.Disks
	syncs   *breakage.FaultFiles // nil: the binary was built without the tag faults

	foreignMembers *breakage.ForeignMembers
	backups        *breakage.Backups
}

// isolation sets the resources that members of a breakable cluster do not share, and other options.
type isolation struct {
	networks   bool // each member has its own network namespace
	smallDisks int  // number of nodes with a small disk of their own
	syncs      bool // the binary is built with the tag faults

	zones map[string]string // zones of the nodes and gateways, by ID
	later []string          // nodes that do not start with the cluster, which forms without them

	binary string // that of the members; empty: this source
}

// possible returns the isolation that the kinds of faults need, as far as this machine supports it. It logs what is not
// supported.
func possible(t *testing.T, kinds []faults.Kind) isolation {
	t.Helper()
	i := isolation{networks: slices.ContainsFunc(kinds, faults.Kind.CutsLinks), smallDisks: 1, syncs: true}
	if err := netns.CheckSupported(); i.networks && err != nil {
		t.Logf("no faults of links: %v", err)
		i.networks = false
	}
	if os.Geteuid() != 0 {
		t.Log("no full disks: mounting small ones needs root")
		i.smallDisks = 0
	}
	return i
}

func startBreakable(t *testing.T, request local.TopologySpec, i isolation) *breakable {
	t.Helper()
	get := binary
	if i.syncs {
		get = breakableBinary
	}
	kring, err := get()
	require.NoError(t, err)
	dir := t.TempDir()
	request.Dir = dir
	layout, err := local.NewTopology(request)
	require.NoError(t, err)
	b := &breakable{}
	syncs := breakage.FaultFiles{Dir: filepath.Join(dir, "faults")}
	if i.syncs {
		b.syncs = &syncs
	}
	dirs, small := make(map[string]string), []string(nil)
	for n, m := range layout.Members {
		require.NoError(t, syncs.MakeMemberDir(m.ID))
		if m.Role != local.Node {
			continue
		}
		if len(small) < i.smallDisks {
			disk, unmount, err := breakage.MountSmallDisk(smallDiskBytes)
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, unmount()) })
			small = append(small, m.ID)
			layout.Members[n].Data = filepath.Join(disk, "data")
		}
		dirs[m.ID] = layout.Members[n].Data
	}
	b.disks = breakage.NewDisks(dirs, small)
	if i.networks {
		b.links = connect(t, layout)
		b.network = b.links
	}
	runner := local.Processes{
		Binary: cmp.Or(i.binary, kring), LogDir: filepath.Join(dir, "logs"),
		Env: resources.SharedMachineEnv(len(layout.Members)),
		AdaptCommand: func(m local.Member, c *local.Command) {
			expectNodes(layout, c, len(i.later))
			if zone := i.zones[m.ID]; zone != "" {
				c.Args = append(c.Args, "--zone", zone)
			}
			if at := slices.Index(c.Args, "--data"); at >= 0 && m.Role == local.Node {
				c.Args[at+1] = b.disks.Dir(m.ID)
			}
			c.Env, c.Piped = append(c.Env, breakage.FaultDirEnvVar+"="+syncs.MemberDir(m.ID)), true
			if b.links != nil {
				b.moveTo(m.ID, c)
			}
		},
	}
	t.Cleanup(func() { keepLogs(t, runner.LogDir) })
	b.fixture = startLaidOut(t, dir, layout, runner, i.later...)
	b.control, err = chaos.NewCluster(b.Cluster)
	require.NoError(t, err)
	t.Cleanup(b.control.Close)
	b.backups, err = breakage.NewBackups(b.control.REST(), t.TempDir())
	require.NoError(t, err)
	b.addForeignMembers(t, kring, filepath.Join(dir, "strangers"))
	return b
}

// elsewhere names the network namespace of the processes that are no members.
const elsewhere = "elsewhere"

// addForeignMembers makes it possible to run processes that look like members. They use the network of the members.
func (b *breakable) addForeignMembers(t *testing.T, kring, dir string) {
	t.Helper()
	host, adapt := "127.0.0.1", func(local.Member, *local.Command) {}
	if b.links != nil {
		host = b.links.Address(elsewhere)
		adapt = func(_ local.Member, c *local.Command) { b.moveTo(elsewhere, c) }
	}
	b.foreignMembers = breakage.NewForeignMembers(b.control, kring, host, dir, adapt)
	t.Cleanup(func() { require.NoError(t, b.foreignMembers.Close()) })
}

// moveTo makes a command run in a network namespace.
func (b *breakable) moveTo(namespace string, c *local.Command) {
	inside := b.links.CommandPrefix(namespace)
	c.Args = slices.Concat(inside[1:], []string{c.Binary}, c.Args, []string{"--insecure"})
	c.Binary = inside[0]
}

// keepLogs copies the members' logs to the directory for reports if the test failed.
func keepLogs(t *testing.T, logs string) {
	t.Helper()
	reports := os.Getenv("KRING_E2E_REPORTS")
	if reports == "" || !t.Failed() {
		return
	}
	to := filepath.Join(reports, "logs-"+time.Now().UTC().Format("20060102T150405"))
	require.NoError(t, os.CopyFS(to, os.DirFS(logs)))
	t.Logf("the members' logs are in %s", to)
}

// connect gives every member a network namespace and moves the member's addresses there.
func connect(t *testing.T, layout *local.Topology) *netns.Network {
	t.Helper()
	var ids []string
	for _, m := range layout.Members {
		ids = append(ids, m.ID)
	}
	links, err := netns.New(append(ids, elsewhere))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, links.Close()) })
	for i := range layout.Members {
		m := &layout.Members[i]
		require.NoError(t, m.SetHost(links.Address(m.ID)))
	}
	return links
}

// config returns the configuration of a fault run on this cluster.
func (b *breakable) config(seed uint64) faults.Config {
	c := faults.Config{
		Seed: seed, Store: b.store, Cluster: b.control, Network: b.network, Disks: b.disks, Logs: b.control, Addresses: b.control,
		Strangers: b.foreignMembers, Versions: b.control, Weights: b.control, Locks: b.control, Illnesses: b.degrader(),
		Repairs: breakage.Repairs{Cluster: b.control, Disks: b.disks},
		Load:    faults.LoadConfig{Prefix: "faults/", Listings: 2, Transfers: 2, Watchers: 2, Bank: 3, Appends: 6, Backups: b.backups},
	}
	if b.syncs != nil {
		c.Syncs, c.Errors, c.Clocks = b.syncs, b.syncs, b.syncs
	}
	return c
}

func (b *breakable) degrader() breakage.Degrader {
	return breakage.Degrader{Cluster: b.control, FaultFiles: b.syncs, Links: b.links}
}

// show logs a report.
func show(t *testing.T, r *faults.Report) {
	t.Helper()
	var text strings.Builder
	require.NoError(t, r.Text(&text))
	t.Log("\n" + text.String())
}

// putAll writes the given number of keys, with values of valueBytes bytes (bulkValue). It repeats a put that returned
// an error.
func (b *breakable) putAll(t *testing.T, keys, valueBytes int) {
	t.Helper()
	require.NoError(t, each(t, keys, func(ctx context.Context, i int) error {
		for attempt := 1; ; attempt++ {
			_, err := b.store.Put(ctx, string(keyOf(i)), bulkValue(i, valueBytes), faults.PutOptions{})
			if err == nil || attempt == maxAttempts {
				return err
			}
		}
	}))
}

// requireAll reads back the keys of putAll.
func (b *breakable) requireAll(t *testing.T, keys, valueBytes int) {
	t.Helper()
	require.NoError(t, each(t, keys, func(ctx context.Context, i int) error {
		read, err := b.getInTheEnd(ctx, keyOf(i))
		if err == nil && !bytes.Equal(read, bulkValue(i, valueBytes)) {
			err = fmt.Errorf("%s has other bytes", keyOf(i))
		}
		return err
	}))
}

func bulkValue(i, bytes int) []byte { return bench.AppendValue(nil, keyOf(i), uint64(i), bytes) }
