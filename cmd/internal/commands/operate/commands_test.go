package operate

import (
	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/cli/clitest"
)

// program is kring with only the commands of this package.
var program = clitest.Program(func() *cobra.Command { return cli.NewRoot(append(Commands(), NewRecover())...) })

var kring, answering = program.Output, program.RunWithInput
