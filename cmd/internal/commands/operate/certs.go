package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/coordinators"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/internal/wording"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const certsHelp = `Create and renew identities. An identity file says what a member is. With it, members encrypt their connections and
accept only members of the same cluster.`

const certsNewHelp = `Create the identities of the cluster NAME, in the folder NAME:

  coordinator.pem
  node.pem
  gateway.pem      one for all members of a role: copy it to their machines,
                   and start them with --identity
  admin.pem        for 'kring token' and other commands of operators
  ca.pem           for clients, in KRING_CA; it is no secret

The files name no addresses, so new machines need no new files. Keep the files secret: any process with node.pem can
act as a node. The key that signed them is not stored anywhere.`

func newCerts() *cobra.Command {
	cmd := &cobra.Command{
		Use: "certs", Short: "Create and renew the identities of members", Long: certsHelp, Example: "  kring certs new prod",
		Args: cli.RangeArgs(0, 0, "new or rotate"), RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newCertsNew(), newCertsRotate())
	return cmd
}

const defaultDays = 3650

func newCertsNew() *cobra.Command {
	var dir string
	days := defaultDays
	cmd := &cobra.Command{
		Use: "new NAME", Short: "Create the identities of a cluster", Long: certsNewHelp,
		Example: "  kring certs new prod\n  scp prod/node.pem n1:/etc/kring/identity.pem",
		Args:    cli.RangeArgs(1, 1, "the NAME of the cluster"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := identity.CheckName(args[0]); err != nil {
				return exit.With(exit.Usage, err)
			}
			if days < 1 {
				return exit.Usagef("--days %d: must be 1 or more", days)
			}
			dir = cmp.Or(dir, args[0])
			a, err := identity.NewAuthority(args[0], time.Duration(days)*24*time.Hour)
			if err != nil {
				return err
			}
			if err := writeNewIdentities(dir, a); err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "Created %s, valid until %s.\n\nStart every member with the file of its role:\n"+
				"  %s node --identity %s …\n", dir, a.Identity(identity.Node).Expires().Format(time.DateOnly), cli.ProgramName(),
				wording.ShellWord(filepath.Join(dir, "node.pem")))
			return err
		},
	}
	cmd.Flags().StringVar(&dir, "dir", "", "folder for the files (default: NAME)")
	cmd.Flags().IntVar(&days, "days", defaultDays, "days that the identities are valid")
	return cmd
}

// writeNewIdentities writes the files of a new cluster. It replaces none.
func writeNewIdentities(dir string, a *identity.Authority) error {
	if _, err := os.Stat(filepath.Join(dir, "ca.pem")); !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s holds identities already: choose another --dir, or renew them with 'kring certs rotate'", dir)
	}
	return identity.Write(dir, a.Identities(), a.ClientCAs())
}

const certsRotateHelp = `Replace the identities of a running cluster, in three steps. Each run writes the files for the next step. After each,
copy the files to all members; they read them within 10 seconds, without a restart.

  1. members also accept the new identities; clients need the new ca.pem
  2. members show the new identities
  3. members refuse the old ones

The command starts a step only if the coordinators report that every member uses the files of the previous step.`

func newCertsRotate() *cobra.Command {
	var flags coordinators.Flags
	days := defaultDays
	cmd := &cobra.Command{
		Use: "rotate DIR", Short: "Replace the identities of a running cluster", Long: certsRotateHelp,
		Example: "  kring certs rotate prod --coordinator 10.0.0.1:7100", Args: cli.RangeArgs(1, 1, "the DIR that 'kring certs new' wrote"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if days < 1 {
				return exit.Usagef("--days %d: must be 1 or more", days)
			}
			flags.Identity = cmp.Or(flags.Identity, filepath.Join(args[0], "admin.pem"))
			now, err := identity.Read(args[0])
			if err != nil {
				return err
			}
			err = flags.Call(cmd, func(ctx context.Context, c *coordinators.Client) error {
				cluster, err := coordinators.Cluster(ctx, c)
				if err != nil {
					return err
				}
				return checkIdentities(cluster, now[identity.Node].Digest(), args[0])
			})
			if err != nil {
				return err
			}
			step, err := identity.Rotate(args[0], time.Duration(days)*24*time.Hour)
			if err != nil {
				return err
			}
			next := "Copy them to all members, then run this command again."
			if step == identity.StepRequireNew {
				next = "Copy them to all members. That is the last step."
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "Wrote the files of step %d of 3 to %s. %s\n", step, args[0], next)
			return err
		},
	}
	flags.Register(cmd)
	cmd.Flags().IntVar(&days, "days", defaultDays, "days that the new identities are valid")
	return cmd
}

// checkIdentities returns an error that names the members which do not use the files in dir yet.
func checkIdentities(cluster *kringv1.GetClusterResponse, digest uint64, dir string) error {
	var behind []string
	for _, m := range cluster.GetIdentities() {
		if m.GetDigest() != digest {
			behind = append(behind, m.GetMember())
		}
	}
	if len(behind) == 0 {
		return nil
	}
	return fmt.Errorf("not all members use the files in %s yet: copy them to %s, and wait 10 seconds", dir, strings.Join(behind, ", "))
}
