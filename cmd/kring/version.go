package main

import (
	"cmp"
	_ "embed"
	"fmt"
	"runtime"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
)

// versionFile is the version number of this source. The Makefile, the packages and the chart read the same file.
//
//go:embed VERSION
var versionFile string

// version is set by the Makefile, which appends the commit to the number.
var version = ""

func versionName() string { return cmp.Or(version, strings.TrimSpace(versionFile)) }

// versionLine returns the output of kring version and kring --version.
func versionLine() string {
	return fmt.Sprintf("kring %s (%s, %s/%s)\n", versionName(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
}

func newVersion() *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:   "version",
		Short: "Print the version",
		Args:  cli.RangeArgs(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			platform := runtime.GOOS + "/" + runtime.GOARCH
			if format == output.JSON {
				return output.WriteJSON(cmd.OutOrStdout(), map[string]string{
					"version": versionName(), "go": runtime.Version(), "platform": platform,
				})
			}
			_, err := fmt.Fprint(cmd.OutOrStdout(), versionLine())
			return err
		},
	}
	cli.CheckedOutputFlag(cmd, &format)
	return cmd
}

const completionHelp = `Print a script that lets a shell complete kring's commands, flags and their values.
It asks the gateway for the names of nodes.

  bash:  source <(kring completion bash)
  zsh:   kring completion zsh > "${fpath[1]}/_kring"
  fish:  kring completion fish | source`

func newCompletion() *cobra.Command {
	shells := []string{"bash", "zsh", "fish", "powershell"}
	return &cobra.Command{
		Use:       "completion bash|zsh|fish|powershell",
		Short:     "Print a shell completion script",
		Long:      completionHelp,
		ValidArgs: shells,
		Args:      cli.RangeArgs(1, 1, "the name of a shell"),
		RunE: func(cmd *cobra.Command, args []string) error {
			root, out := cmd.Root(), cmd.OutOrStdout()
			switch args[0] {
			case "bash":
				return root.GenBashCompletionV2(out, true)
			case "zsh":
				return root.GenZshCompletion(out)
			case "fish":
				return root.GenFishCompletion(out, true)
			case "powershell":
				return root.GenPowerShellCompletionWithDesc(out)
			}
			return exit.Usagef("shell %q: use one of %v", args[0], shells)
		},
	}
}
