package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/cmd/internal/cli"
	settings "github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/coordinators"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/coordinator"
	"github.com/kringdb/kring/internal/datadir"
	"github.com/kringdb/kring/internal/durable"
	"github.com/kringdb/kring/internal/wording"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const backupHelp = `Save the coordinators' state: the members, the partition map and the tokens, but no keys and values. The backup appears
only when it is complete, verified and synced. The command never overwrites a file.

TARGET is a new file, a directory or s3://BUCKET/PREFIX. In the last two, the file is named coordinators-TIME, and may lie
beside the backups of the keys. If TARGET is -, the backup goes to standard output, and its description to standard error.

You need this backup only if all coordinators' directories are lost. While most coordinators still run, do not
restore one: replace the lost coordinators.`

func newCoordinatorBackup() *cobra.Command {
	var (
		flags     coordinators.Flags
		options   target.Options
		public    publicKeyFlag
		newTarget bool
		folder    string
	)
	cmd := &cobra.Command{
		Use: "backup TARGET", Short: "Back up the coordinators' state", Long: backupHelp,
		Example: "  kring coordinator backup /backup/kring-$(date +%F)\n  kring coordinator backup s3://backups/kring\n" +
			"  kubectl exec kring-coordinator-0 -- /kring coordinator backup - > backup",
		Args: cli.RangeArgs(0, 1, "TARGET"),
		RunE: func(cmd *cobra.Command, args []string) error {
			location, err := chooseStateLocation(args, folder)
			if err != nil {
				return err
			}
			keys, err := public.read(cmd)
			if err != nil {
				return err
			}
			options.Timeout = flags.Timeout
			place, err := openStateLocation(location, options)
			if err != nil {
				return err
			}
			place.newTarget = newTarget
			return flags.Call(cmd, func(ctx context.Context, c *coordinators.Client) error {
				b, err := coordinators.Backup(ctx, c)
				if err != nil {
					return err
				}
				header, _, err := coordinator.ReadBackup(bytes.NewReader(b))
				if err != nil {
					return fmt.Errorf("the backup is incomplete: %w", err)
				}
				if b, err = keys.Encrypt(b); err != nil {
					return err
				}
				return place.store(ctx, cmd, b, header)
			})
		},
	}
	flags.Register(cmd)
	registerS3(cmd, &options)
	public.register(cmd)
	cmd.Flags().BoolVar(&newTarget, "new-target", false, "begin again in a TARGET whose backups have disappeared")
	cmd.Flags().StringVar(&folder, "backup-target", "", "TARGET, for the environment and the settings file; not a file")
	return cmd
}

// chooseStateLocation returns the argument, or else --backup-target. That setting also serves the backups of the keys,
// so it names a directory even if none exists yet.
func chooseStateLocation(args []string, folder string) (string, error) {
	switch {
	case len(args) > 0:
		return args[0], nil
	case folder == "":
		return "", exit.Usagef("TARGET is missing: give a new file, a directory or s3://BUCKET/PREFIX")
	}
	return strings.TrimSuffix(folder, "/") + "/", nil
}

// storeBackup writes a backup to a new file, or to standard output if path is "-", and prints its description.
func storeBackup(cmd *cobra.Command, path string, b []byte, description string) error {
	if path != "-" {
		if err := writeNewFile(path, b); err != nil {
			return err
		}
		_, err := fmt.Fprintf(cmd.OutOrStdout(), "%s: %s, %d bytes\n", path, description, len(b))
		return err
	}
	if _, err := cmd.OutOrStdout().Write(b); err != nil {
		return fmt.Errorf("backup: %w", err)
	}
	_, err := fmt.Fprintf(cmd.ErrOrStderr(), "%s, %d bytes\n", description, len(b))
	return err
}

func describeBackup(h *kringv1.BackupHeader) string {
	return fmt.Sprintf("cluster %s, %s, %d partitions, table version %d, of %s by %s (kring %s)", h.GetClusterId(),
		wording.Plural(h.GetNodes(), "node"),
		h.GetPartitions(), h.GetTableVersion(), time.UnixMilli(h.GetUnixMillis()).UTC().Format(time.RFC3339), h.GetCoordinatorId(), h.GetRelease())
}

// writeNewFile creates a file that must not exist. It writes the content to another file beside it, syncs that file and
// renames it. So after a crash, the file at path is complete or empty.
func writeNewFile(path string, b []byte) (err error) {
	taken, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("backup: %s is there already: name a file that is not", path)
	}
	if err != nil {
		return fmt.Errorf("backup: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(path))
		}
	}()
	if err := taken.Close(); err != nil {
		return fmt.Errorf("backup: %w", err)
	}
	if err := durable.WriteFile(path, b, 0o600); err != nil {
		return fmt.Errorf("backup: %w", err)
	}
	return nil
}

// restoreFlags are the flags of commands that create a coordinator's data directory without a running process.
type restoreFlags struct{ id, data, raft, advertise string }

func (f *restoreFlags) register(cmd *cobra.Command) {
	cli.IDFlag(cmd.Flags(), &f.id, "ID of the coordinator that will use the directory (default: the machine's host name)")
	cmd.Flags().StringVar(&f.data, "data", "", "directory to create; it must be empty or missing")
	settings.MarkDataDirectory(cmd.Flags(), "data", datadir.Coordinator)
	cmd.Flags().StringVar(&f.raft, "raft", cli.CoordinatorRaft, "the coordinator's --raft, IP:PORT")
	cmd.Flags().StringVar(&f.advertise, "advertise-raft", "", "IP:PORT at which others reach --raft, if different")
}

func (f *restoreFlags) config() (coordinator.RestoreConfig, error) {
	if f.id == "" {
		return coordinator.RestoreConfig{}, exit.Usagef("no --id: name the coordinator")
	}
	c := coordinator.RestoreConfig{ID: f.id, DataDir: f.data, RaftAdvertise: cmp.Or(f.advertise, f.raft)}
	if f.data == "" {
		return c, exit.Usagef("no --data: say which directory to make, such as --data /var/lib/kring/c1")
	}
	return c, nil
}

const restoreHelp = `Create a coordinator's data directory from a backup, after all coordinators were lost. Stop all coordinators first.
Then start the restored one and add others. TARGET is a file, or a directory or s3://BUCKET/PREFIX whose newest backup of
the coordinators is used.

The backup may be old. So the restored coordinator first asks every node that it knows or discovers for its newest
configuration and for the tokens. It decides nothing until all have answered. If a node is permanently lost, name it
with 'kring coordinator accept-missing'. Reads and writes continue meanwhile.

The directory must be empty, or that of a coordinator that has never had a cluster.
Make sure that no old coordinator runs or starts again: while one is reachable, the
restored one decides nothing.`

func newCoordinatorRestore() *cobra.Command {
	var (
		flags   restoreFlags
		options = target.Options{Timeout: cli.WaitTimeout, OnlyExisting: true}
		secret  secretKeyFlag
	)
	cmd := &cobra.Command{
		Use: "restore TARGET", Short: "Create a coordinator's data directory from a backup", Long: restoreHelp,
		Example: "  kring coordinator restore /backup/kring-2026-01-31 --id c1 \\\n      --data /var/lib/kring/c1 --raft 10.0.0.1:7101",
		Args:    cli.RangeArgs(1, 1, "TARGET"),
		RunE: func(cmd *cobra.Command, args []string) error {
			config, err := flags.config()
			if err != nil {
				return err
			}
			backup, err := loadState(cmd.Context(), args[0], options, &secret)
			if err != nil {
				return err
			}
			var header *kringv1.BackupHeader
			if err := flags.createDataDir(func() (err error) {
				header, err = coordinator.Restore(config, bytes.NewReader(backup))
				return err
			}); err != nil {
				return err
			}
			if err := printRestored(cmd.OutOrStdout(), &flags, "from the backup of "+describeBackup(header)); err != nil {
				return err
			}
			return printBackupTokens(cmd.OutOrStdout(), backup)
		},
	}
	flags.register(cmd)
	registerS3(cmd, &options)
	secret.register(cmd)
	return cmd
}

// createDataDir calls write, which creates the data directory, and gives the directory to the user of the service.
func (f *restoreFlags) createDataDir(write func() error) error {
	owner, err := ownerOf(f.data)
	if err != nil {
		return err
	}
	if err := write(); err != nil {
		return err
	}
	return owner.chownAll(f.data)
}

// printBackupTokens tells which tokens a backup has. Tokens that were revoked later may be valid again.
func printBackupTokens(w io.Writer, backup []byte) error {
	list, err := coordinator.BackupTokens(backup)
	if err != nil {
		return err
	}
	text := "the backup has no tokens: unless the nodes know some, every request is allowed"
	if list != nil {
		names := make([]string, len(list.GetTokens()))
		for i, t := range list.GetTokens() {
			names[i] = t.GetName()
		}
		text = "the backup has these tokens: " + strings.Join(names, ", ")
	}
	_, err = fmt.Fprintf(w, "%s.\nThe coordinator takes over tokens that were created or revoked later, as far as the nodes know them. Check the result with "+
		"'kring token list'\n", text)
	return err
}

func printRestored(w io.Writer, f *restoreFlags, from string) error {
	_, err := fmt.Fprintf(w, "%s is ready: %s\nstart %s with it, alone; kring status says what it waits for. Then add others, with empty directories\n",
		f.data, from, f.id)
	return err
}
