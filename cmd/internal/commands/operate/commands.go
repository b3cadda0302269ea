// Package operate has the commands that change a running cluster: its members, settings, identities and tokens.
package operate

import "github.com/spf13/cobra"

// Commands returns the subcommands of kring that change a cluster, except kring recover.
func Commands() []*cobra.Command {
	return []*cobra.Command{
		newDrain(), newUndrain(), newRemove(), newReplace(), newWeight(), newZone(), newReplicas(), newGroups(), newOperations(), newOperation(),
		newRebalance(), newCheck(), newLevel(), newCerts(), newToken(), newSideline(), newPrimaries(), newDefaultTTL(), newKubernetes(),
	}
}

// CoordinatorCommands returns the subcommands of kring coordinator that change the voters.
func CoordinatorCommands() []*cobra.Command {
	return []*cobra.Command{newAddCoordinator(), newRemoveCoordinator(), newReplaceCoordinator()}
}
