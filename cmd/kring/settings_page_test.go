package main

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"
)

var updateSettings = flag.Bool("update-settings", false, "rewrite docs/reference/settings.md")

// generatedSettings is the line of the page after which everything is generated.
const generatedSettings = "<!-- Generated from the commands: go test ./cmd/kring -run SettingsPage -update-settings -->\n"

// TestSettingsPage keeps the reference of settings equal to the flags of the roles.
func TestSettingsPage(t *testing.T) {
	roles := []string{"coordinator", "node", "gateway"}
	rows, rolesOf := map[string][]string{}, map[string][]string{}
	for _, role := range roles {
		cmd, _, err := newRoot().Find([]string{role})
		require.NoError(t, err)
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden && f.Name != "help" {
				rows[role] = append(rows[role], settingRow(f))
				rolesOf[settingRow(f)] = append(rolesOf[settingRow(f)], role)
			}
		})
	}
	const path = "../../docs/reference/settings.md"
	written, err := os.ReadFile(path)
	require.NoError(t, err)
	introduction, _, found := strings.Cut(string(written), generatedSettings)
	require.True(t, found)
	var page strings.Builder
	page.WriteString(introduction + generatedSettings)
	// A section of several roles has the rows that only these share. That of one role has its remaining rows.
	listed := map[string]bool{}
	section := func(title string, sharing ...string) {
		fmt.Fprintf(&page, "\n## %s\n\n| flag | default | meaning |\n|---|---|---|\n", title)
		for _, row := range rows[sharing[0]] {
			if slices.Equal(rolesOf[row], sharing) || len(sharing) == 1 && !listed[row] {
				listed[row] = len(sharing) > 1
				page.WriteString(row)
			}
		}
	}
	section("All roles", roles...)
	section("Nodes and gateways", "node", "gateway")
	for _, role := range roles {
		section("kring "+role, role)
	}
	if *updateSettings {
		require.NoError(t, os.WriteFile(path, []byte(page.String()), 0o644))
		return
	}
	require.Equal(t, page.String(), string(written), "run: go test ./cmd/kring -run SettingsPage -update-settings")
}

func settingRow(f *pflag.Flag) string {
	value := "`" + strings.Trim(f.DefValue, "[]") + "`"
	if f.DefValue == "" || f.DefValue == "[]" || f.DefValue == "false" {
		value = ""
	}
	_, usage := pflag.UnquoteUsage(f)
	return fmt.Sprintf("| `--%s` | %s | %s |\n", f.Name, value, strings.NewReplacer("|", `\|`, "*", `\*`, "\n", " ").Replace(usage))
}
