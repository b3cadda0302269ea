package main

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"
)

// releasedCommands is the file with the commands and flags of the first release. It was written at the commit of that
// release (cmd/e2e, firstRelease), with this file added, by
//
//	KRING_WRITE_RELEASED=1 go test ./cmd/kring -run TestReleasedCommands
const releasedCommands = "testdata/released-commands.txt"

// TestReleasedCommands checks that scripts for the first release work with this build. Environment variables and
// settings in files have the names of flags.
func TestReleasedCommands(t *testing.T) {
	now := commandLines(newRoot())
	if os.Getenv("KRING_WRITE_RELEASED") != "" {
		require.NoError(t, os.WriteFile(releasedCommands, []byte(strings.Join(now, "\n")+"\n"), 0o600))
	}
	released, err := os.ReadFile(releasedCommands)
	require.NoError(t, err)
	for line := range strings.Lines(string(released)) {
		require.Contains(t, now, strings.TrimSuffix(line, "\n"), "the first release has it")
	}
}

// commandLines returns c and the commands below it, each with its flags.
func commandLines(c *cobra.Command) []string {
	lines := []string{c.CommandPath()}
	for _, alias := range c.Aliases {
		lines = append(lines, c.CommandPath()+" alias "+alias)
	}
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Name != "help" {
			lines = append(lines, fmt.Sprintf("%s --%s -%s", c.CommandPath(), f.Name, f.Shorthand))
		}
	})
	for _, child := range c.Commands() {
		lines = append(lines, commandLines(child)...)
	}
	slices.Sort(lines)
	return lines
}

// TestNoUpgradeStepDeletesAPrefix: a prefix that Kring has written can also have keys of an application.
func TestNoUpgradeStepDeletesAPrefix(t *testing.T) {
	changelog, err := os.ReadFile("../../CHANGELOG.md")
	require.NoError(t, err)
	require.Empty(t, regexp.MustCompile(`kring del\b[^\n\x60]*--prefix [a-z]\S*`).FindAllString(string(changelog), -1))
}
