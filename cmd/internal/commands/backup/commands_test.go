package backup

import (
	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/cli/clitest"
)

// program is kring with only the commands of this package.
var program = clitest.Program(func() *cobra.Command {
	group := &cobra.Command{Use: "coordinator"}
	group.AddCommand(CoordinatorCommands()...)
	return cli.NewRoot(append(Commands(), group)...)
})

var run, kring = program.Run, program.Output
