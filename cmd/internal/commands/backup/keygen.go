package backup

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/backup/crypt"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
)

const keygenHelp = `Write a new secret key to FILE, and print its public key. Give the public key to 'kring backup --encrypt-to'. Keep FILE
away from the cluster, and keep a copy: without it, you cannot restore these backups. Keys from age-keygen work too.`

func newBackupKeygen() *cobra.Command {
	return &cobra.Command{
		Use: "keygen FILE", Short: "Create a key for encrypted backups", Long: keygenHelp,
		Example: "  kring backup keygen backup.key > backup.pub", Args: cli.RangeArgs(1, 1, "the FILE for the secret key"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == "-" {
				return exit.Usagef("standard output is for the public key: name a file for the secret one")
			}
			file, public, err := crypt.NewKey()
			if err != nil {
				return err
			}
			if err := writeNewFile(args[0], file); err != nil {
				return err
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), public)
			return err
		},
	}
}
