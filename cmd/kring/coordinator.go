package main

import (
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/commands/backup"
	"github.com/kringdb/kring/cmd/internal/commands/operate"
	settings "github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/member"
	"github.com/kringdb/kring/cmd/internal/resources"
	"github.com/kringdb/kring/coordinator"
	"github.com/kringdb/kring/internal/datadir"
	"github.com/kringdb/kring/ring/access"
)

const coordinatorHelp = `Run a coordinator. Coordinators manage the members and the partition map. They store no keys and take no part in reads
and writes. Run 1, 3 or 5 of them.

A cluster forms automatically once --bootstrap-coordinators coordinators with empty directories and --bootstrap-nodes
nodes have found each other. The --bootstrap flags, --partitions, --replicas and --min-insync apply at that moment
only. If coordinators with empty directories meet nodes of an existing cluster, they do not form a new one:
restore them.

To add a coordinator to a running cluster, start it with --bootstrap-coordinators 0 and --join. Then run 'kring
coordinator add ID'. 'kring coordinators' lists them.`

const coordinatorExamples = `  kring coordinator --id c1 --data /var/lib/kring/c1 --bootstrap-coordinators 1
  kring coordinator --id c1 --data /var/lib/kring/c1 --insecure \
      --listen 10.0.0.1:7100 --raft 10.0.0.1:7101 --gossip 10.0.0.1:7102 \
      --join 10.0.0.1:7102,10.0.0.2:7102,10.0.0.3:7102`

func newCoordinator() *cobra.Command {
	var (
		flags     memberFlags
		config    member.CoordinatorConfig
		tokenFile string
	)
	cmd := &cobra.Command{
		Use:     "coordinator",
		Short:   "Run a coordinator",
		Long:    coordinatorHelp,
		Example: coordinatorExamples,
		Args:    cli.RangeArgs(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := ensureDataDir(config.Data, "/var/lib/kring/c1"); err != nil {
				return err
			}
			common, err := flags.commonConfig(cmd, identity.Coordinator, func() (string, error) {
				id, _, err := coordinator.ReadIdentity(config.Data)
				return id, err
			})
			if err != nil {
				return err
			}
			config.CommonConfig, config.Release = common, versionName()
			if config.BootstrapToken, err = readBootstrapToken(tokenFile, common.Security); err != nil {
				return err
			}
			resources.TuneGC(0)
			return runMember(cmd, &common, 0, func() (*member.Member, error) { return member.NewCoordinator(config) })
		},
	}
	flags.register(cmd, coordinatorGossip)
	f, defaults := cmd.Flags(), coordinator.DefaultConfig()
	f.StringVar(&config.Data, "data", "", "directory for the cluster's metadata")
	settings.MarkDataDirectory(f, "data", datadir.Coordinator)
	f.StringVar(&config.Listen, "listen", cli.CoordinatorListen, "IP:PORT for gRPC, from nodes and gateways")
	f.StringVar(&config.AdvertiseListen, "advertise-listen", "", "IP:PORT or NAME:PORT at which others reach --listen, if different")
	f.StringVar(&config.Raft, "raft", cli.CoordinatorRaft, "IP:PORT for raft, from other coordinators")
	f.StringVar(&config.AdvertiseRaft, "advertise-raft", "", "IP:PORT or NAME:PORT at which others reach --raft, if different")
	f.StringVar(&config.Metrics, "metrics", coordinatorMetrics, "IP:PORT for /metrics, /livez and /readyz; empty: none")
	settings.MayBeEmpty(f, "metrics")
	flags.pprofFlag(f, "--metrics")
	f.IntVar(&config.BootstrapCoordinators, "bootstrap-coordinators", bootstrapCoordinators,
		"number of coordinators that form a new cluster: 1, 3 or 5; 0: join a running cluster")
	f.IntVar(&config.BootstrapNodes, "bootstrap-nodes", bootstrapNodes, "number of nodes that form a new cluster")
	config.BootstrapLevel = f.Uint32("bootstrap-level", defaults.BootstrapLevel,
		"highest cluster level of a new cluster; lower it if members of the previous release will join later")
	f.BoolVar(&config.BootstrapReadOnly, "bootstrap-read-only", false, "a new cluster takes no writes; for a future standby")
	f.DurationVar(&config.BootstrapWait, "bootstrap-wait", bootstrapWait,
		"until --bootstrap-nodes new nodes are there, wait this long for nodes of an existing cluster before founding a new one")
	f.StringVar(&tokenFile, "bootstrap-token-file", "", "with --identity: file with the secret of a new cluster's first token, an administrator named root")
	flags.stopWaitFlag(f, "a majority of the coordinators remains")
	f.Uint32Var(&config.Partitions, "partitions", defaults.Partitions, "number of partitions of a new cluster; it can never change")
	f.Uint32Var(&config.Replicas, "replicas", defaults.Replicas, "copies of each partition of a new cluster")
	f.Uint32Var(&config.MinInSync, "min-insync", defaults.MinInSync, "in-sync copies that a partition needs to serve, in a new cluster")
	f.Uint32Var(&config.GroupSize, "group-size", 0, "keep each partition of a new cluster within a group of at least this many nodes; 0: no groups")
	f.DurationVar(&config.SilentAfter, "silent-after", defaults.SilentAfter,
		"a node is down after this time without heartbeats, if gossip or another node cannot reach it either")
	f.DurationVar(&config.HungAfter, "hung-after", defaults.HungAfter,
		"a node is down after this time without heartbeats, or with a disk that hangs")
	f.DurationVar(&config.OutAfter, "out-after", defaults.OutAfter,
		"re-replicate the copies of a node that has been down for this time; allow for restarts")
	cmd.AddCommand(operate.CoordinatorCommands()...)
	cmd.AddCommand(backup.CoordinatorCommands()...)
	return cmd
}

// Default size of a new cluster: the smallest that survives the loss of any one member.
const (
	bootstrapCoordinators = 3
	bootstrapNodes        = 3
)

// bootstrapWait is the default of --bootstrap-wait. Nodes notice the end of a coordinator within 3 s, and then call its
// address twice a second.
const bootstrapWait = 5 * time.Second

// readBootstrapToken returns the secret in the file of --bootstrap-token-file; empty without a file.
func readBootstrapToken(path string, security identity.Security) (string, error) {
	if path == "" {
		return "", nil
	}
	if security.File == nil || security.AcceptPlain {
		return "", exit.Usagef("--bootstrap-token-file needs --identity, without --insecure and --accept-insecure")
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return "", exit.Usagef("--bootstrap-token-file: %w", err)
	}
	secret := strings.TrimSpace(string(text))
	if _, err := access.HashOf(secret); err != nil {
		return "", exit.Usagef("--bootstrap-token-file %s: %w; 'kring token generate' prints one", path, err)
	}
	return secret, nil
}
