package config

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// Variable is an environment variable that looks like a setting but is none.
type Variable struct {
	Name       string
	Suggestion string // ", did you mean KRING_…?", or empty
	Kubernetes bool   // Kubernetes set it for a service whose name begins with kring
}

// kubernetesVarPattern matches the variables that Kubernetes sets in every container for the services of its namespace.
var kubernetesVarPattern = regexp.MustCompile(`^KRING_([A-Z0-9_]+_)?(SERVICE_HOST|SERVICE_PORT(_[A-Z0-9_]+)?|PORT(_[0-9]+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)?)$`)

// nonSettingVarPattern matches variables with another use: a token, which is no flag, the version in container images, and the settings of tests and of builds
// with the tag "faults".
var nonSettingVarPattern = regexp.MustCompile(`^KRING_(VERSION$|TOKEN$|(E2E|TEST|WRITE|FIGURES|FAULTS)(_|$))`)

// UnknownVariables returns the variables of environ (os.Environ) that look like settings but set no flag of any command.
func UnknownVariables(root *cobra.Command, environ []string) []Variable {
	commands, flags := knownNames(root)
	flags[FileFlag] = true
	names := slices.Sorted(maps.Keys(flags))
	var unknown []Variable
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		rest, ours := strings.CutPrefix(name, EnvironmentPrefix)
		setting := strings.ToLower(strings.ReplaceAll(rest, "_", "-"))
		if !ours || nonSettingVarPattern.MatchString(name) || slices.Contains(names, setting) && name == EnvVarName(setting) {
			continue
		}
		v := Variable{Name: name, Kubernetes: kubernetesVarPattern.MatchString(name) && (name != "KRING_PORT" || strings.Contains(value, "://"))}
		if !v.Kubernetes {
			v.Suggestion = DidYouMean(envVarNames(similarSetting(setting, commands, names)))
		}
		unknown = append(unknown, v)
	}
	slices.SortFunc(unknown, func(a, b Variable) int { return strings.Compare(a.Name, b.Name) })
	return unknown
}

// similarSetting is SimilarNames for settings. It also finds a setting after the name of a command: node-zone is zone.
func similarSetting(typed string, commands map[string]bool, names []string) []string {
	for command := range commands {
		if rest, found := strings.CutPrefix(typed, command+"-"); found && slices.Contains(names, rest) {
			return []string{rest}
		}
	}
	return SimilarNames(typed, names)
}

func envVarNames(names []string) []string {
	out := make([]string, len(names))
	for i, name := range names {
		out[i] = EnvVarName(name)
	}
	return out
}
