package main

import (
	"context"
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/bench/experiment"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/lab"
	"github.com/kringdb/kring/cmd/internal/local"
)

const volumeHelp = `Measure how one node copes with more data. For each volume, the command starts a cluster with one node and then:

  1. writes the volume in values of --value-size
  2. reads random keys
  3. kills the node, starts it, and waits for the first read
  4. overwrites every value, in a scattered order
  5. deletes nine in ten keys

After steps 4 and 5, it waits until the node's data takes at most 1.5 times the size of the live values. The disk needs
free space for 2.5 times the largest volume.`

const volumeExamples = `  kring-measure volume
  kring-measure volume --gigabytes 0.5,5 --value-size 64KiB`

type volumeFlags struct {
	experimentFlags
	gigabytes []float64
	config    experiment.VolumeConfig
}

func newVolume() *cobra.Command {
	f := volumeFlags{experimentFlags: experimentFlags{pageSection: experiment.VolumePlace, commandLine: reproducibleCommandLine}}
	cmd := &cobra.Command{
		Use: "volume", Short: "Measure one node with gigabytes of large values", Long: volumeHelp, Example: volumeExamples,
		Args: cli.RangeArgs(0, 0, "flags only"),
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}
	f.registerWithoutKeys(cmd, &f.config.Data)
	flags := cmd.Flags()
	flags.IntVar(&f.config.ValueSize, "value-size", 4096, "value size in bytes")
	config.MarkSizeFlags(flags, "value-size")
	flags.Float64SliceVar(&f.gigabytes, "gigabytes", []float64{1, 10}, "data volumes to measure, in gigabytes")
	flags.DurationVar(&f.config.Patience, "patience", 10*time.Minute, "longest wait for the node to start or to free space")
	return cmd
}

func (f *volumeFlags) run(cmd *cobra.Command) error {
	for _, gigabytes := range f.gigabytes {
		f.config.Bytes = append(f.config.Bytes, int64(math.Round(gigabytes*1e9)))
	}
	if err := f.config.Validate(); err != nil {
		return exit.With(exit.Usage, err)
	}
	return f.runInScratchDir(cmd, "kring-volume-", func(ctx context.Context, dir string) (experimentReport, error) {
		f.config.Progress = f.progressPrinter(cmd.OutOrStdout())
		f.config.Start = func(ctx context.Context) (*experiment.SingleNode, error) {
			return startSingleNode(ctx, filepath.Join(dir, "cluster"))
		}
		r, err := experiment.RunVolume(ctx, f.config)
		if err != nil {
			return nil, err
		}
		return r, nil
	})
}

func startSingleNode(ctx context.Context, dir string) (*experiment.SingleNode, error) {
	c, err := startBenchCluster(ctx, dir, 1, 1)
	if err != nil {
		return nil, err
	}
	target, err := stopGatewayAndOpenClient(ctx, c)
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	node := c.Topology().FirstWithRole(local.Node)
	return &experiment.SingleNode{
		Client: target,
		Node: func() map[string]bench.ProcessRef {
			return map[string]bench.ProcessRef{node.ID: lab.RunningMembers(c)[node.ID]}
		},
		Restart: func() error {
			if err := c.Kill(node.ID); err != nil {
				return err
			}
			return c.Start(node.ID)
		},
		Space: func() (int64, int64, error) {
			data, errData := directoryBytes(filepath.Join(node.Data, "data"))
			log, errLog := directoryBytes(filepath.Join(node.Data, "log"))
			return data, log, errors.Join(errData, errLog)
		},
		Close: func() error {
			if err := errors.Join(target.Close(), c.Close()); err != nil {
				return err // the directory stays, since its logs may show the cause
			}
			return os.RemoveAll(dir)
		},
	}, nil
}

// directoryBytes returns the size of all files below dir. The node may remove files meanwhile.
func directoryBytes(dir string) (bytes int64, err error) {
	err = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := entry.Info()
		if err == nil {
			bytes += info.Size()
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	})
	return bytes, err
}
