package main

import "github.com/spf13/cobra"

// keysCommands returns the subcommands of kring for keys.
func keysCommands() []*cobra.Command {
	return []*cobra.Command{newPut(), newGet(), newDel(), newIncr(), newTouch(), newTxn(), newLs(), newDu(), newWatch(), newExport(), newImport()}
}
