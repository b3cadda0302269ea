// Package config reads settings from flags, the environment and a file. All three accept the same settings in the same
// notations. Flags take precedence over the environment, and the environment over the file.
//
// The variable of a flag is KRING_ and the flag's name in upper case with underscores: --min-insync is
// KRING_MIN_INSYNC. The file is YAML with the flags' names as keys. A key at the top level applies to every command
// with that flag. A key below a command's name applies to that command only. An empty variable, or null, leaves the
// flag unset.
//
//	log-format: json
//	node:
//	  id: n1
//	  data: /var/lib/kring
//	  join: [10.0.0.1:7102, 10.0.0.2:7102]
package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kringdb/kring/internal/parse"
)

// FileFlag is the name of the flag with the file's path. Only the command line and the environment can set it.
const FileFlag = "config"

// EnvironmentPrefix begins the name of every environment variable that sets a flag.
const EnvironmentPrefix = "KRING_"

// EnvVarName returns the name of the environment variable for a flag.
func EnvVarName(flag string) string {
	return EnvironmentPrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

const commandLineOnly = "kring-command-line-only"

// CommandLineOnly makes Apply skip a flag. It is for flags that remove data, if another command has a flag of the same
// name.
func CommandLineOnly(f *pflag.Flag) { f.Annotations = map[string][]string{commandLineOnly: {"true"}} }

const alternativeVariable = "kring-alternative-variable"

// AlternativeVariable names a variable that gives the same setting as f in another form, such as a token in place of
// its file. If that variable is set, only the command line can set f.
func AlternativeVariable(f *pflag.Flag, name string) {
	f.Annotations = map[string][]string{alternativeVariable: {name}}
}

// appliedAnnotation marks the flags that Apply has set.
const appliedAnnotation = "kring-applied"

// Overrides reports whether the command line sets the flag name, and not the flag other. If the two are ways to say the
// same, other then has no effect, even if the environment or the file sets it.
func Overrides(flags *pflag.FlagSet, name, other string) bool {
	onCommandLine := func(f *pflag.Flag) bool { return f.Changed && f.Annotations[appliedAnnotation] == nil }
	return onCommandLine(flags.Lookup(name)) && !onCommandLine(flags.Lookup(other))
}

// Apply sets the flags of cmd that the command line does not set, from the environment and the file. lookup reads the
// environment, as os.LookupEnv does.
func Apply(cmd *cobra.Command, lookup func(string) (string, bool)) error {
	given := make(map[string]bool)
	cmd.Flags().Visit(func(f *pflag.Flag) { given[f.Name] = true })
	isSet := func(variable string) bool {
		value, _ := lookup(variable)
		return strings.TrimSpace(value) != ""
	}
	set := func(f *pflag.Flag, value, source string) error {
		if given[f.Name] || f.Annotations[commandLineOnly] != nil ||
			slices.ContainsFunc(f.Annotations[alternativeVariable], isSet) {
			return nil
		}
		given[f.Name] = true
		if err := cmd.Flags().Set(f.Name, value); err != nil {
			return fmt.Errorf("%s: %w", source, err)
		}
		return cmd.Flags().SetAnnotation(f.Name, appliedAnnotation, []string{source})
	}
	var problems []error
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if value, ok := lookup(EnvVarName(f.Name)); ok && !parse.IsNull(value) && f.Name != "help" {
			problems = append(problems, set(f, strings.TrimSpace(value), EnvVarName(f.Name)))
		}
	})
	if err := errors.Join(problems...); err != nil {
		return err
	}
	file := cmd.Flags().Lookup(FileFlag)
	if file == nil || file.Value.String() == "" {
		return nil
	}
	values, warnings, err := loadFile(file.Value.String(), cmd)
	if err == nil {
		err = cmd.Flags().SetAnnotation(FileFlag, fileWarningsAnnotation, warnings)
	}
	if err != nil {
		return err
	}
	for _, v := range values {
		f := cmd.Flags().Lookup(v.name)
		if err := set(f, v.value, fmt.Sprintf("%s: line %d: %s", file.Value.String(), v.line, v.name)); err != nil {
			return err
		}
	}
	return nil
}
