// Package inspect has the commands that show the state of a cluster.
package inspect

import "github.com/spf13/cobra"

// Commands returns the subcommands of kring that show a cluster.
func Commands() []*cobra.Command {
	return []*cobra.Command{newStatus(), newTop(), newMembers(), newCoordinators(), newRing(), newLocate(), newBusy(), newWait(), newEvents(), newDebug()}
}
