package main

import "github.com/spf13/cobra"

// operateCommands returns the subcommands of kring that change a cluster, except kring recover.
func operateCommands() []*cobra.Command {
	return []*cobra.Command{
		newDrain(), newUndrain(), newRemove(), newReplace(), newWeight(), newZone(), newReplicas(), newGroups(), newOperations(), newOperation(),
		newRebalance(), newCheck(), newLevel(), newCerts(), newToken(), newSideline(), newPrimaries(), newDefaultTTL(), newKubernetes(),
	}
}

// voterCommands returns the subcommands of kring coordinator that change the voters.
func voterCommands() []*cobra.Command {
	return []*cobra.Command{newAddCoordinator(), newRemoveCoordinator(), newReplaceCoordinator()}
}
