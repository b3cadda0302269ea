// Package keys has the commands that read, write, watch, export and import keys.
package keys

import "github.com/spf13/cobra"

// Commands returns the subcommands of kring for keys.
func Commands() []*cobra.Command {
	return []*cobra.Command{newPut(), newGet(), newDel(), newIncr(), newTouch(), newTxn(), newLs(), newDu(), newWatch(), newExport(), newImport()}
}
