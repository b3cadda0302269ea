// Package backup has the commands that back up and restore the keys, and the coordinators' state. Package
// cmd/internal/backup does the work for the keys.
package backup

import "github.com/spf13/cobra"

// Commands returns kring backup, kring restore and kring readonly.
func Commands() []*cobra.Command {
	return []*cobra.Command{newKeysBackup(), newKeysRestore(), newReadOnly()}
}

// CoordinatorCommands returns the subcommands of kring coordinator that save the coordinators' state, and bring it back.
func CoordinatorCommands() []*cobra.Command {
	return []*cobra.Command{newCoordinatorBackup(), newCoordinatorRestore(), newRebuild(), newAcceptMissing()}
}
