package main

import "github.com/spf13/cobra"

// inspectCommands returns the subcommands of kring that show a cluster.
func inspectCommands() []*cobra.Command {
	return []*cobra.Command{newStatus(), newTop(), newMembers(), newCoordinators(), newRing(), newLocate(), newBusy(), newWait(), newEvents(), newDebug()}
}
