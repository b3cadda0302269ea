package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/bench/experiment"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
)

const compareHelp = `Compare Kring with etcd, Consul, Redis Cluster and NATS on this machine, and print the ratios.

Each round starts, loads, measures and stops every system, and the next round reverses the order. The systems give
different guarantees, so each ratio notes how its two sides differ. Besides etcd and NATS, the tables name:
  kring             Kring through its Go client
  kring-two-copies  the same with two copies of each key
  kring-rest        Kring through a gateway
  etcd-rest         etcd through the JSON gateway of its leader
  consul            Consul's KV store through its leader, with consistent reads
  handler           a bare net/http and chi server
  redis             appendfsync always, and WAIT 1 after each write
  redis-defaults    appendfsync everysec, without WAIT

Select steps with --steps:
  put-64, put-256, get-64  closed loops with that many callers
  a-64, b-64               YCSB A and B, with zipfian keys
  put-half, get-half       open loops at half of etcd's peak rate in round 1
  page, list               one caller lists 100 keys, or all; Redis uses SCAN,
                           which is unordered
  prefix-64                64 callers list the ten keys of a prefix

put-4k, put-16k, put-256k and get-256k compare Kring with etcd, using 64 callers and values of that size.

Six steps measure transactions:
  transfer-64    64 callers read two random keys, and write both if they are
                 unchanged; also with etcd
  transfer-hot   the same on 10 keys; also with etcd
  transfer-kill  transfer-64 while a node is killed
  pair-1         one caller writes two keys at a time; also with etcd
  tag-64         64 callers write two keys at a time, all with one hash tag
  wide-hot       one caller writes 1,024 keys at a time, while 64 callers
                 write 10 of them

With --baseline, another build of kring takes its turn in put-64, put-1 (one caller) and get-64. Its servers also run
tag-64, with the Go client of this build. A baseline after 0.13.0 needs its own kring-measure beside it.

Three steps compare watching with etcd. In each, 100 watchers follow one prefix, and a write ends when the last watcher has it.
So the latency is the delay of that watcher, and the throughput counts events. In watch (64 writers) and watch-delay (50 writes a
second), each watcher has a client of its own. In watch-shared, all use one client.

The peers' servers and clients are not part of kring: 'make bench-peers' builds etcd, nats-server and ` + peerBinary + ` into
bin/peers, and says what to install for Consul and Redis.`

const compareExamples = `  make bench-peers
  kring-measure compare --peers etcd,consul,redis,nats
  kring-measure compare --peers etcd --steps put-64 --rounds 5 --json c.json
  kring-measure compare --peers etcd --steps watch,watch-shared,watch-delay
  kring-measure compare --markdown bench/results/compare.md`

// peerBinary is the program that measures the peers. It contains their clients.
const peerBinary = "kring-bench-peer"

type compareFlags struct {
	experimentFlags
	peers, steps   []string
	binariesDir    string
	baselineBinary string
	summary        markdownPage
	config         experiment.CompareConfig
}

func newCompare() *cobra.Command {
	f := compareFlags{experimentFlags: experimentFlags{pageSection: experiment.ComparePlace, commandLine: compareCommandLine}}
	f.summary.section = experiment.SummaryPlace
	cmd := &cobra.Command{
		Use: "compare", Short: "Compare Kring with etcd, Consul, Redis Cluster and NATS",
		Long: compareHelp, Example: compareExamples,
		Args: cli.RangeArgs(0, 0, "flags only"),
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}
	f.register(cmd, &f.config.Data)
	flags := cmd.Flags()
	flags.StringSliceVar(&f.peers, "peers", experiment.Peers(), "stores to compare with: any of "+strings.Join(experiment.Peers(), ", ")+"; '' for none")
	flags.StringSliceVar(&f.steps, "steps", nil, "what to measure: any of "+strings.Join(experiment.StepNames(), ", ")+" (all)")
	flags.IntVar(&f.config.Rounds, "rounds", 3, "number of measurements of each system")
	config.MayBeEmpty(flags, "peers")
	flags.StringVar(&f.binariesDir, "binaries", "", "directory of "+peerBinary+", etcd and nats-server (peers or bin/peers, beside kring or here)")
	flags.StringVar(&f.baselineBinary, "baseline", "", "another build of kring to compare with, such as the last release")
	flags.StringVar(&f.summary.path, "summary", "", "also write the main figures into this page, between its lines "+
		f.summary.section.Begin()+" and "+f.summary.section.End())
	return cmd
}

func (f *compareFlags) run(cmd *cobra.Command) (err error) {
	selectSystems := experiment.Select
	if f.baselineBinary != "" {
		selectSystems = experiment.SelectWithBaseline
		if _, err := exec.LookPath(f.baselineBinary); err != nil {
			return exit.Usagef("--baseline: %v", err)
		}
	}
	if f.config.Systems, err = selectSystems(f.peers, f.steps); err != nil {
		return exit.With(exit.Usage, err)
	}
	if err := f.findPeers(cmd.Context()); err != nil {
		return exit.With(exit.Usage, err)
	}
	f.config.Start, f.config.Binaries, f.config.Baseline = f.startTurn, f.binariesDir, f.baselineBinary
	if err := f.config.Validate(); err != nil {
		return exit.With(exit.Usage, err)
	}
	if err := f.summary.check("summary"); err != nil {
		return err
	}
	return f.runInScratchDir(cmd, "kring-compare-", func(ctx context.Context, dir string) (experimentReport, error) {
		f.config.Dir, f.config.Progress = dir, f.progressPrinter(cmd.OutOrStdout())
		r, err := experiment.RunCompare(ctx, f.config)
		if err != nil {
			return nil, err
		}
		return r, f.summary.update(r.Summary())
	})
}

// compareCommandLine returns the command with the flags that affect the figures, as they were given.
func compareCommandLine(cmd *cobra.Command) string {
	var b strings.Builder
	for _, name := range []string{"peers", "baseline", "steps", "rounds", "duration", "warm-up", "keys", "value-size", "seed"} {
		if flag := cmd.Flags().Lookup(name); flag.Changed || name == "peers" {
			fmt.Fprintf(&b, " --%s %s", name, cmp.Or(strings.Trim(flag.Value.String(), "[]"), "''"))
		}
	}
	return cmd.CommandPath() + b.String()
}

// startTurn starts the process that measures one system.
func (f *compareFlags) startTurn(s experiment.System) (experiment.Turn, error) {
	if s.Peer != "" {
		return experiment.StartTurn(filepath.Join(f.binariesDir, peerBinary), "turn")
	}
	if s.Name == experiment.Baseline {
		// This turn measures the baseline's own client. Up to 0.13.0, the command for that was part of kring.
		if own, err := exec.LookPath(f.baselineBinary + "-measure"); err == nil {
			return experiment.StartTurn(own, compareTurnCommandName)
		}
		return experiment.StartTurn(f.baselineBinary, "bench", compareTurnCommandName)
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	return experiment.StartTurn(self, compareTurnCommandName)
}

// findPeers finds the program that measures the peers, and lets it check that their servers are installed.
func (f *compareFlags) findPeers(ctx context.Context) error {
	if len(f.peers) == 0 {
		return nil
	}
	var candidates []string
	if f.binariesDir != "" {
		candidates = []string{f.binariesDir}
	} else {
		if self, err := os.Executable(); err == nil {
			candidates = append(candidates, filepath.Join(filepath.Dir(self), "peers"), filepath.Dir(self))
		}
		candidates = append(candidates, filepath.Join("bin", "peers"))
	}
	for _, dir := range candidates {
		binary, err := filepath.Abs(filepath.Join(dir, peerBinary))
		if err != nil {
			return err
		}
		if _, err := os.Stat(binary); err != nil {
			continue
		}
		f.binariesDir = filepath.Dir(binary)
		check := exec.CommandContext(ctx, binary, append([]string{"check", "--binaries", f.binariesDir}, f.peers...)...)
		if output, err := check.CombinedOutput(); err != nil {
			return fmt.Errorf("%s", bytes.TrimSpace(output))
		}
		return nil
	}
	return fmt.Errorf("there is no %s in %s: run `make bench-peers`, or leave the peers out with --peers ''",
		peerBinary, strings.Join(candidates, ", "))
}
