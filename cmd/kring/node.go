package main

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	settings "github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/member"
	"github.com/kringdb/kring/cmd/internal/resources"
	"github.com/kringdb/kring/internal/datadir"
	"github.com/kringdb/kring/internal/parse"
	"github.com/kringdb/kring/internal/removal"
	"github.com/kringdb/kring/node"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/ring"
)

const nodeHelp = `Run a storage node. It stores copies of partitions, is the primary of some of them, and replicates the others. With
--http, it is a gateway too.

The data directory belongs to the node with this --id and to its cluster. Other nodes and clusters refuse it. A node
that was removed from its cluster exits with 6.`

const nodeExamples = `  kring node --id n1 --data /var/lib/kring/n1
  kring node --id n2 --data /var/lib/kring/n2 --listen 127.0.0.1:7210 \
      --gossip 127.0.0.1:7212 --metrics 127.0.0.1:7213
  kring node --id n3 --data /var/lib/kring/n3 --insecure --zone rack-2 \
      --listen 10.0.0.5:7200 --gossip 10.0.0.5:7202 \
      --join 10.0.0.1:7102,10.0.0.2:7102,10.0.0.3:7102`

func newNode() *cobra.Command {
	var (
		flags  memberFlags
		config member.NodeConfig
		http   httpFlags
		zone   zoneFlags
		cache  string
	)
	cmd := &cobra.Command{
		Use:     "node",
		Short:   "Run a storage node",
		Long:    nodeHelp,
		Example: nodeExamples,
		Args:    cli.RangeArgs(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := ensureDataDir(config.Data, "/var/lib/kring/n1"); err != nil {
				return err
			}
			if err := zone.check(); err != nil {
				return err
			}
			common, err := flags.commonConfig(cmd, identity.Node, func() (string, error) {
				kept, err := store.ReadIdentity(nil, config.Data)
				return string(kept.Node), err
			})
			if err != nil {
				return err
			}
			config.CommonConfig = common
			if config.CheckInterval == 0 {
				config.CheckInterval = -1
			}
			delay := time.Duration(0)
			if http.Listen != "" {
				config.HTTP, delay = http.config(), http.ShutdownDelay
			} else if http.Redis.Listen != "" || http.Redis.ListenTLS != "" {
				return exit.Usagef("--redis and --redis-tls need a gateway in this process: also give --http")
			}
			resources.TuneGC(0)
			if config.CacheBytes, err = cacheBytes(cache); err != nil {
				return err
			}
			resources.ReserveOffHeap(config.OffHeapBytes())
			err = runMember(cmd, &common, delay, func() (*member.Member, error) {
				config.Zone, config.ZoneError = zone.resolveZone(cmd.Context(), config.Data, common.Logger)
				if config.HTTP != nil {
					config.HTTP.Zone, _ = ring.SplitZone(config.Zone)
				}
				return member.NewNode(config)
			})
			if removal.IsRefusal(err) {
				return exit.With(exit.Removed, err)
			}
			return err
		},
	}
	flags.register(cmd, nodeGossip)
	http.register(cmd, "")
	flags.audit.register(cmd.Flags())
	f := cmd.Flags()
	f.StringVar(&config.Data, "data", "", "directory for the data")
	settings.MarkDataDirectory(f, "data", datadir.Node)
	f.StringVar(&config.Listen, "listen", nodeListen, "IP:PORT for gRPC, from gateways and other nodes")
	f.StringVar(&config.AdvertiseListen, "advertise-listen", "", "IP:PORT or NAME:PORT at which others reach --listen, if different")
	f.StringVar(&config.Metrics, "metrics", nodeMetrics, "IP:PORT for /metrics, /livez and /readyz; empty: none")
	zone.register(f)
	flags.stopWaitFlag(f, "the other copies of this node's partitions are in sync")
	f.StringVar(&cache, "cache", "", "memory for the read cache, such as 4G; empty: an eighth of the process's memory")
	f.DurationVar(&config.History, "history", store.DefaultHistoryFor,
		"how long changes stay on disk for watches to resume; at most 1 GiB, half the memory and a tenth of the free disk")
	f.DurationVar(&config.CheckInterval, "check-every", node.DefaultCheckEvery,
		"how often all data is read and compared with other replicas; 0: only after 'kring check'")
	settings.MayBeEmpty(f, "metrics")
	flags.pprofFlag(f, "--metrics")
	f.Uint32Var(&config.Weight, "weight", ring.DefaultWeight, "share of the data; 100 is the normal share")
	settings.MarkPercentFlags(f, "weight")
	return cmd
}

// cacheBytes returns the size in --cache in bytes. If text is empty, it returns the default.
func cacheBytes(text string) (int64, error) {
	if text == "" {
		return resources.DefaultCacheBytes(), nil
	}
	n, err := parse.Bytes(text)
	if err != nil {
		return 0, exit.Usagef("--cache %q: %w", text, err)
	}
	if n > 1<<50 {
		return 0, exit.Usagef("--cache %s: no machine has as much", text)
	}
	return int64(n), nil
}
