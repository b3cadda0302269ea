package main

import "github.com/spf13/cobra"

// backupCommands returns kring backup and kring restore.
func backupCommands() []*cobra.Command { return []*cobra.Command{newKeysBackup(), newKeysRestore()} }

// stateCommands returns the subcommands of kring coordinator that save the coordinators' state, and bring it back.
func stateCommands() []*cobra.Command {
	return []*cobra.Command{newBackup(), newRestore(), newRebuild(), newAcceptMissing()}
}
