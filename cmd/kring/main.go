// Command kring is Kring in one binary. It has a subcommand for each role in a cluster, and commands to use, inspect
// and operate a cluster.
package main

import (
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/lab"
	"github.com/kringdb/kring/cmd/internal/service"
)

func main() {
	service.End(run(os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// run executes the command in args and returns the exit code.
func run(args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	root := newRoot()
	root.SetArgs(withNegatives(root, args))
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	cmd, err := root.ExecuteC()
	stderr = root.ErrOrStderr()
	defer closeOutput(stderr)
	code := exit.Code(err)
	if wantsJSON(cmd, args) {
		warnings, _ := unknownVariables(root, os.Environ())
		printProblem(stderr, err, warnings)
		return code
	}
	if err == nil {
		return exit.OK
	}
	fmt.Fprintf(stderr, "kring: %s\n", messageOf(err))
	if code == exit.Usage {
		fmt.Fprintf(stderr, "See '%s --help'.\n", cmd.CommandPath())
	}
	return code
}

// Groups of commands in the help.
const (
	groupRun  = "run"
	groupUse  = "use"
	groupLook = "look"
	groupRule = "rule"
)

const rootHelp = `Kring is a distributed key-value store. The hash of a key selects its partition, and each partition has three copies
on different nodes. Gateways send each request directly to the right node. Coordinators manage the partition map;
reads and writes continue without them.

You can also set every flag in the environment (--min-insync as KRING_MIN_INSYNC) and in a YAML file given by
--config. The file's keys are the names of the flags; keys below a command's name apply to that command only. Flags
override the environment, and the environment overrides the file.

Exit codes: 0 success; 1 failure; 2 wrong usage; 3 not found; 4 precondition failed; 5 outcome unknown (the change may
or may not have been applied).`

const rootExamples = `  kring dev                        a whole cluster on this machine, until Ctrl-C
  kring put greeting hello         store a value
  kring get greeting               print it
  kring status                     show its health`

func newRoot() *cobra.Command {
	root := &cobra.Command{
		Use:               "kring",
		Short:             "A distributed key-value store",
		Version:           versionName(),
		Long:              rootHelp,
		Example:           rootExamples,
		SilenceErrors:     true,
		SilenceUsage:      true,
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			err := config.Apply(cmd, os.LookupEnv)
			warnOfUnknown(cmd, os.Environ())
			hintPermissions(cmd)
			return exit.With(exit.Usage, err)
		},
		Args: cli.Arguments(0, 0, "a command"),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.PersistentFlags().String(config.FileFlag, "", "YAML file with settings")
	root.SetFlagErrorFunc(flagError)
	root.SetVersionTemplate(versionLine())
	root.SetUsageTemplate(wrappedUsage(root))
	root.AddGroup(
		&cobra.Group{ID: groupRun, Title: "Run a cluster:"},
		&cobra.Group{ID: groupUse, Title: "Use it:"},
		&cobra.Group{ID: groupLook, Title: "Inspect it:"},
		&cobra.Group{ID: groupRule, Title: "Operate it:"},
	)
	add := func(group string, commands ...*cobra.Command) {
		for _, c := range commands {
			c.GroupID = group
			root.AddCommand(c)
		}
	}
	add(groupRun, newDev(), newCoordinator(), newNode(), newGateway())
	add(groupUse, newPut(), newGet(), newDel(), newIncr(), newTouch(), newTxn(), newLs(), newDu(), newWatch(), newExport(), newImport(), lab.NewCommand())
	add(groupLook, newStatus(), newTop(), newMembers(), newCoordinators(), newRing(), newLocate(), newBusy(), newWait(), newEvents(),
		newProbe(), newDebug())
	add(groupRule, newDrain(), newUndrain(), newRemove(), newReplace(), newWeight(), newZone(), newReplicas(), newGroups(), newOperations(),
		newOperation(), newRebalance(), newKeysBackup(), newKeysRestore(), newCheck(), newRecover(), newLevel(), newCerts(), newToken(),
		newSideline(), newPrimaries(), newDefaultTTL(), newKubernetes())
	root.AddCommand(newVersion(), newCompletion(), newManual())
	config.Spellings(root)
	complete(root)
	fitHelp(root)
	return root
}
