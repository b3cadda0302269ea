// Command kring is Kring in one binary. It has a subcommand for each role in a cluster, and commands to use, inspect
// and operate a cluster.
package main

import (
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/commands/backup"
	"github.com/kringdb/kring/cmd/internal/commands/inspect"
	"github.com/kringdb/kring/cmd/internal/commands/keys"
	"github.com/kringdb/kring/cmd/internal/commands/operate"
	"github.com/kringdb/kring/cmd/internal/lab"
	"github.com/kringdb/kring/cmd/internal/service"
)

func main() {
	service.Exit(cli.Execute(newRoot(), os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

const rootHelp = `Kring is a distributed key-value store. The hash of a key selects its partition, and each partition has three copies
on different nodes. Gateways send each request directly to the right node. Coordinators manage the partition map;
reads and writes continue without them.

You can also set every flag in the environment (--min-insync as KRING_MIN_INSYNC) and in a YAML file given by
--config. The file's keys are the names of the flags; keys below a command's name apply to it and its subcommands.
Flags override the environment, and the environment overrides the file.

Exit codes: 0 success; 1 failure; 2 wrong usage; 3 not found; 4 precondition failed; 5 outcome unknown (the change may
or may not have been applied); 6 this node was removed.`

const rootExamples = `  kring dev                        a whole cluster on this machine, until Ctrl-C
  kring put greeting hello         store a value
  kring get greeting               print it
  kring status                     show its health`

func newRoot() *cobra.Command {
	root := cli.NewRoot(newVersion(), newCompletion(), newManual())
	root.Short, root.Long, root.Example, root.Version = "A distributed key-value store", rootHelp, rootExamples, versionName()
	root.SetVersionTemplate(versionLine())
	root.SetUsageTemplate(wrappedUsage(root))
	recovery := operate.NewRecover()
	recovery.AddCommand(newSalvage())
	cli.AddGroup(root, "run", "Run a cluster:", newDev(), newCoordinator(), newNode(), newGateway())
	cli.AddGroup(root, "use", "Use it:", append(keys.Commands(), lab.NewCommand())...)
	cli.AddGroup(root, "look", "Inspect it:", append(inspect.Commands(), newProbe())...)
	cli.AddGroup(root, "rule", "Operate it:", append(slices.Concat(operate.Commands(), backup.Commands()), recovery)...)
	registerCompletions(root)
	wrapHelp(root)
	return root
}
