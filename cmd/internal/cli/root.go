package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/logging"
)

// NewRoot returns the command kring with these subcommands. It applies the environment and the settings file before each runs.
func NewRoot(commands ...*cobra.Command) *cobra.Command {
	root := &cobra.Command{
		Use:               "kring",
		SilenceErrors:     true,
		SilenceUsage:      true,
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			err := config.Apply(cmd, os.LookupEnv)
			warnOfIneffectiveSettings(cmd, os.Environ())
			return exit.With(exit.Usage, err)
		},
		Args: RangeArgs(0, 0, "a command"),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.PersistentFlags().String(config.FileFlag, "", "YAML file with settings")
	root.SetFlagErrorFunc(flagError)
	root.AddCommand(commands...)
	config.AcceptNotations(root)
	return root
}

// Execute runs the command of root that args name, and returns the exit code.
func Execute(root *cobra.Command, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	args = normalizeJSONFlags(root, args)
	root.SetArgs(escapeNegativeNumbers(root, args))
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	cmd, err := root.ExecuteC()
	stderr = root.ErrOrStderr()
	defer CloseOutput(stderr)
	code := exit.Code(err)
	if wantsJSON(cmd, args) {
		warnings, _ := UnknownVariables(root, os.Environ())
		printProblem(stderr, err, append(warnings, config.Warnings(cmd)...))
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

// logFlushTimeout limits how long an ending member waits until its last lines are read.
const logFlushTimeout = time.Second

// CloseOutput waits for the last lines of a member, if w is its log.
func CloseOutput(w io.Writer) {
	if out, ok := w.(*logging.Writer); ok {
		out.Close(logFlushTimeout)
	}
}

// flagError turns an error of the flag parser into a usage error that says what to write instead.
func flagError(cmd *cobra.Command, err error) error {
	var unknown *pflag.NotExistError
	if !errors.As(err, &unknown) {
		return exit.With(exit.Usage, err)
	}
	if args := cmd.Flags().Args(); len(args) > 0 && (takesCommandsOnly(cmd) || hintFor(cmd, args[0]) != "") { // the flag belongs to an unknown command
		return UnknownCommand(cmd, args[0])
	}
	if unknown.GetSpecifiedShortnames() != "" {
		return exit.Usagef("%w; write -- before an argument that begins with a dash, as in %s -- …", err, cmd.CommandPath())
	}
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
	similar := config.SimilarNames(unknown.GetSpecifiedName(), names)
	for i, name := range similar {
		similar[i] = "--" + name
	}
	return exit.Usagef("%w%s", err, config.DidYouMean(similar))
}

// takesCommandsOnly reports whether an argument of cmd can only be the name of a subcommand.
func takesCommandsOnly(cmd *cobra.Command) bool {
	return cmd.HasAvailableSubCommands() && cmd.ValidateArgs([]string{""}) != nil
}

// AddGroup adds commands to parent, under a title of its help.
func AddGroup(parent *cobra.Command, id, title string, commands ...*cobra.Command) {
	parent.AddGroup(&cobra.Group{ID: id, Title: title})
	for _, c := range commands {
		c.GroupID = id
		config.AcceptNotations(c)
		parent.AddCommand(c)
	}
}
