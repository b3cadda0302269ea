package lab

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/output"
)

const auditHelp = `Write new keys, once each, and record the acknowledged writes in a file. Later, for example after a
fault, run 'kring bench audit verify' to check that none of them was lost.
The command fails if no write is acknowledged. If a key holds a value of another program, it stops and changes nothing.`

func newAuditWrite() *cobra.Command {
	var (
		target   targetFlags
		settings bench.AuditSettings
		file     string
		workers  int
		attempts int
	)
	cmd := &cobra.Command{
		Use: "write", Short: "Write keys, and record acknowledged writes", Long: auditHelp,
		Example: "  kring bench audit write --keys 100000 --acks acks.txt",
		Args:    cli.RangeArgs(0, 0, "flags only"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := requireAboveZero(cmd, "workers", "attempts"); err != nil {
				return err
			}
			target.maxInFlight = workers
			return target.withTarget(cmd, func(ctx context.Context, t bench.Target) (err error) {
				keys := bench.KeyRange{Prefix: settings.Prefix, Count: settings.Count}
				if err := checkNoForeignKeys(ctx, t, keys, cmd.ErrOrStderr(), false); err != nil {
					return err
				}
				acks, err := bench.CreateAcks(file, settings)
				if err != nil {
					return err
				}
				audit := bench.Audit{Target: t, Acks: acks, Workers: workers, Attempts: attempts}
				audit.OnSecond = benchProgress(cmd, settings.Count)
				report, err := audit.Write(ctx)
				if err == nil {
					err = report.Err()
				}
				return errors.Join(err, acks.Close(), output.WriteJSON(cmd.OutOrStdout(), report))
			})
		},
	}
	target.register(cmd)
	cmd.Flags().Uint64Var(&settings.Count, "keys", 100_000, "number of keys")
	cmd.Flags().StringVar(&settings.Prefix, "key-prefix", "audit", "prefix of every key")
	cmd.Flags().IntVar(&settings.ValueSize, "value-size", 128, "value size in bytes, at least 16")
	config.MarkSizeFlags(cmd.Flags(), "value-size")
	cmd.Flags().Uint64Var(&settings.Seed, "seed", 1, "random seed for the values")
	auditFlags(cmd, &file, &workers)
	cmd.Flags().IntVar(&attempts, "attempts", 1, "maximum attempts per key, for retryable errors")
	return cmd
}

const auditVerifyHelp = `Read every key that 'kring bench audit write' recorded as acknowledged, through any gateway. The
command fails if a key is missing or unreadable, or has a different value or an older version.
It also fails if the file has no acknowledged write.`

func newAuditVerify() *cobra.Command {
	var (
		target   targetFlags
		file     string
		workers  int
		attempts int
	)
	cmd := &cobra.Command{
		Use: "verify", Short: "Verify the recorded writes", Long: auditVerifyHelp,
		Example: "  kring bench audit verify --acks acks.txt --addr http://127.0.0.1:8081",
		Args:    cli.RangeArgs(0, 0, "flags only"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			acks, err := bench.ReadAcks(file)
			if err != nil {
				return err
			}
			if err := requireAboveZero(cmd, "workers", "attempts"); err != nil {
				return err
			}
			target.maxInFlight = workers
			return target.withTarget(cmd, func(ctx context.Context, t bench.Target) error {
				audit := bench.Audit{Target: t, Acks: acks, Workers: workers, Attempts: attempts}
				audit.OnSecond = benchProgress(cmd, acks.Settings.Count)
				report, err := audit.Verify(ctx)
				if err = errors.Join(err, output.WriteJSON(cmd.OutOrStdout(), report), report.Err()); err == nil {
					fmt.Fprintln(cmd.ErrOrStderr(), report.Verdict())
				}
				return err
			})
		},
	}
	target.register(cmd)
	auditFlags(cmd, &file, &workers)
	cmd.Flags().IntVar(&attempts, "attempts", 10, "maximum attempts per key, for retryable errors")
	return cmd
}

// benchProgress returns a function that prints the progress to standard error. Standard output holds only the report,
// which programs read.
func benchProgress(cmd *cobra.Command, keys uint64) func(uint64) {
	return func(done uint64) { fmt.Fprintf(cmd.ErrOrStderr(), "%d of %d keys\n", done, keys) }
}

func auditFlags(cmd *cobra.Command, file *string, workers *int) {
	cmd.Flags().StringVar(file, "acks", "kring-acks.txt", "file that records the acknowledged writes")
	cmd.Flags().IntVar(workers, "workers", 64, "concurrent operations")
}
