package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/logging"
)

// UnknownVariables returns warnings about environment variables that look like settings but are none. services are the
// names of those that Kubernetes sets for services.
func UnknownVariables(root *cobra.Command, environ []string) (warnings, services []string) {
	for _, v := range config.UnknownVariables(root, environ) {
		if v.Kubernetes {
			services = append(services, v.Name)
			continue
		}
		warnings = append(warnings, "the environment variable "+v.Name+" is not a setting and has no effect"+v.Suggestion)
	}
	return warnings, services
}

// warnOfIneffectiveSettings prints the warnings about the environment and the file. Members log the warnings, and one
// more line with the variables that Kubernetes sets.
func warnOfIneffectiveSettings(cmd *cobra.Command, environ []string) {
	if isCompletion(cmd) || wantsJSON(cmd, nil) { // Execute prints the warnings in JSON
		return
	}
	warnings, services := UnknownVariables(cmd.Root(), environ)
	warnings = append(warnings, config.Warnings(cmd)...)
	warn := func(text string) { fmt.Fprintf(cmd.ErrOrStderr(), "kring: warning: %s\n", text) }
	if cmd.Flags().Lookup("cluster-name") != nil { // cmd runs a member
		format := cmd.Flags().Lookup("log-format").Value.String()
		if logger, err := logging.New(cmd.ErrOrStderr(), format, "warn"); err == nil {
			warn = func(text string) { logger.Warn(text) }
		}
		if len(services) > 0 {
			warnings = append(warnings, "environment variables without effect, which Kubernetes sets for a service: "+strings.Join(services, ", "))
		}
	}
	for _, text := range warnings {
		warn(text)
	}
}

// isCompletion reports whether a shell reads the output of cmd.
func isCompletion(cmd *cobra.Command) bool { return strings.HasPrefix(cmd.Name(), "__") }
