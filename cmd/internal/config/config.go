// Package config reads settings from flags, the environment and a file. All three accept the same settings in the same
// notations. Flags take precedence over the environment, and the environment over the file.
//
// The variable of a flag is KRING_ and the flag's name in upper case with underscores: --min-insync is
// KRING_MIN_INSYNC. The file is YAML with the flags' names as keys. A key at the top level applies to every command
// with that flag. A key below a command's name applies to that command and to its subcommands, and takes precedence
// over the keys further out. An empty variable, or null, leaves the flag unset.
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

// Annotations that say where a flag's value may come from, and where it has come from.
const (
	commandLineOnly     = "kring-command-line-only"
	alternativeVariable = "kring-alternative-variable"
	notInherited        = "kring-not-inherited"
	appliedAnnotation   = "kring-applied" // Apply has set the flag
	sharedAnnotation    = "kring-shared"  // see IsShared
)

// CommandLineOnly makes Apply skip a flag, and refuse it in the command's section. It is for flags that remove data, if
// another command has a flag of the same name.
func CommandLineOnly(f *pflag.Flag) { addAnnotation(f, commandLineOnly) }

// AlternativeVariable names a variable that gives the same setting as f in another form, such as a token in place of
// its file. If that variable is set, only the command line can set f.
func AlternativeVariable(f *pflag.Flag, name string) { addAnnotation(f, alternativeVariable, name) }

// NotInherited keeps f in its command's section from reaching the subcommands, whose flag of that name means something
// else.
func NotInherited(f *pflag.Flag) { addAnnotation(f, notInherited) }

// IsShared reports whether the environment or the top level of the file has set f. The value may then be meant for
// another command, so a command that cannot use it warns and continues.
func IsShared(f *pflag.Flag) bool { return hasAnnotation(f, sharedAnnotation) }

// Overrides reports whether the command line sets the flag name, and not the flag other. If the two are ways to say the
// same, other then has no effect, even if the environment or the file sets it.
func Overrides(flags *pflag.FlagSet, name, other string) bool {
	onCommandLine := func(f *pflag.Flag) bool { return f.Changed && !hasAnnotation(f, appliedAnnotation) }
	return onCommandLine(flags.Lookup(name)) && !onCommandLine(flags.Lookup(other))
}

// setting is the value that one source has for a flag.
type setting struct {
	name, value string
	source      string // names the variable, or the line of the file; empty for the command line
	rank        int    // a lower rank takes precedence
	isShared    bool
}

// The ranks of the sources. That of a section grows with its distance from the command.
const (
	rankCommandLine = iota
	rankEnvironment
	rankOwnSection
)

// String names the setting and its source.
func (s setting) String() string {
	if s.source == "" {
		return "--" + s.name
	}
	return fmt.Sprintf("--%s (%s)", s.name, s.source)
}

// applier sets the flags of one command. It must get the settings in the order of their ranks.
type applier struct {
	flags    *pflag.FlagSet
	lookup   func(string) (string, bool)
	given    map[string]setting // by the name of the flag
	replaced map[string]bool    // flags whose setting has yielded to another flag: see Replace
}

func (a *applier) set(s setting) error {
	f := a.flags.Lookup(s.name)
	isSet := func(variable string) bool {
		value, _ := a.lookup(variable)
		return strings.TrimSpace(value) != ""
	}
	if f.Changed || hasAnnotation(f, commandLineOnly) || slices.ContainsFunc(f.Annotations[alternativeVariable],
		isSet) {
		return nil
	}
	if a.isReplaced(s) {
		a.replaced[s.name] = true
		return nil
	}
	if err := a.flags.Set(s.name, s.value); err != nil {
		return fmt.Errorf("%s: %w", s.source, err) // err names the flag
	}
	a.given[s.name] = s
	addAnnotation(f, appliedAnnotation)
	if s.isShared {
		addAnnotation(f, sharedAnnotation)
	}
	return nil
}

// Apply sets the flags of cmd that the command line does not set, from the environment and the file. It fails for
// settings that break the rules of Replace and Require. lookup reads the environment, as os.LookupEnv does.
func Apply(cmd *cobra.Command, lookup func(string) (string, bool)) error {
	a := applier{flags: cmd.Flags(), lookup: lookup, given: map[string]setting{}, replaced: map[string]bool{}}
	a.flags.Visit(func(f *pflag.Flag) { a.given[f.Name] = setting{name: f.Name, rank: rankCommandLine} })
	var problems []error
	a.flags.VisitAll(func(f *pflag.Flag) {
		variable := EnvVarName(f.Name)
		if value, ok := lookup(variable); ok && !parse.IsNull(value) && f.Name != "help" {
			problems = append(problems, a.set(setting{
				name: f.Name, value: strings.TrimSpace(value), source: variable, rank: rankEnvironment, isShared: true,
			}))
		}
	})
	if err := errors.Join(problems...); err != nil {
		return err
	}
	file := a.flags.Lookup(FileFlag)
	if file != nil && file.Value.String() != "" {
		settings, warnings, err := loadFile(file.Value.String(), cmd)
		if err != nil {
			return err
		}
		addAnnotation(file, warningsAnnotation, warnings...)
		for _, s := range settings {
			if err := a.set(s); err != nil {
				return err
			}
		}
	}
	warnings, err := a.checkRelations()
	if file != nil {
		addAnnotation(file, warningsAnnotation, warnings...)
	}
	return err
}
