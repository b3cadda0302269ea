package main

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
)

var runbook = regexp.MustCompile(`runbook_url: https://github\.com/kringdb/kring/blob/main/(docs/\S+\.md)#(\S+)`)

// TestRunbooks checks that each alert links to a section that exists.
func TestRunbooks(t *testing.T) {
	text, err := os.ReadFile("../../deploy/monitoring/alerts.yaml")
	require.NoError(t, err)
	links := runbook.FindAllStringSubmatch(string(text), -1)
	require.Len(t, links, strings.Count(string(text), "- alert:"))
	for _, link := range links {
		require.Contains(t, anchors(t, filepath.Join("..", "..", link[1])), link[2], link[0])
	}
}

// container is the part of a manifest that starts a member.
type container struct {
	Args    []string `yaml:"args"`    // Kubernetes
	Command []string `yaml:"command"` // Compose
}

// TestContainersOfDeploy checks that the manifests and the compose file start existing commands with existing flags.
func TestContainersOfDeploy(t *testing.T) {
	started := map[string]int{}
	check := func(file string, args []string) {
		command, rest, err := newRoot().Find(args)
		require.NoError(t, err, file)
		require.NoError(t, command.ParseFlags(rest), file)
		started[command.Name()]++
	}
	for _, role := range []string{"coordinator", "node", "gateway"} {
		file := "../../deploy/kubernetes/base/" + role + ".yaml"
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		for documents := yaml.NewDecoder(bytes.NewReader(text)); ; {
			var workload struct {
				Spec struct {
					Template struct {
						Spec struct{ Containers []container }
					}
				}
			}
			if err := documents.Decode(&workload); errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				require.NoError(t, err, file)
			}
			for _, c := range workload.Spec.Template.Spec.Containers {
				check(file, c.Args)
			}
		}
	}
	require.Equal(t, map[string]int{"coordinator": 1, "node": 1, "gateway": 1}, started)

	text, err := os.ReadFile("../../deploy/compose.yaml")
	require.NoError(t, err)
	var compose struct{ Services map[string]container }
	require.NoError(t, yaml.Unmarshal(text, &compose))
	for _, c := range compose.Services {
		check("compose.yaml", c.Command)
	}
	require.Equal(t, map[string]int{"coordinator": 2, "node": 4, "gateway": 2}, started)
}

// TestSettingsOfTheImage: kring dev in a container serves the host. The settings leave other commands alone.
func TestSettingsOfTheImage(t *testing.T) {
	for command, want := range map[string]string{"dev": "0.0.0.0:8080", "gateway": gatewayHTTP, "node": ""} {
		cmd, _, err := newRoot().Find([]string{command})
		require.NoError(t, err)
		require.NoError(t, cmd.ParseFlags([]string{"--config", "../../deploy/container/kring.yaml"}))
		require.NoError(t, config.Apply(cmd, func(string) (string, bool) { return "", false }))
		http, err := cmd.Flags().GetString("http")
		require.NoError(t, err)
		require.Equal(t, want, http, command)
	}
}

func TestCronJobOfDeploy(t *testing.T) {
	text, err := os.ReadFile("../../deploy/kubernetes/backup.yaml")
	require.NoError(t, err)
	var job container
	require.NoError(t, yaml.Unmarshal(regexp.MustCompile(`args: .*`).Find(text), &job))
	cmd, flags, err := newRoot().Find(job.Args)
	require.NoError(t, err)
	require.NoError(t, cmd.ParseFlags(flags))
	for _, name := range []string{"backup-target", "addr", "ca"} {
		require.NotNil(t, cmd.Flags().Lookup(name), name)
		require.Contains(t, string(text), config.EnvVarName(name))
	}
}

// TestVariablesOfDeploy checks that every variable of the chart and the manifests sets a flag.
func TestVariablesOfDeploy(t *testing.T) {
	var variables []string
	for _, pattern := range []string{"helm/kring/templates/*.*", "kubernetes/*.yaml", "kubernetes/*/*.yaml"} {
		files, err := filepath.Glob("../../deploy/" + pattern)
		require.NoError(t, err)
		require.NotEmpty(t, files, pattern)
		for _, file := range files {
			text, err := os.ReadFile(file)
			require.NoError(t, err)
			for _, found := range regexp.MustCompile(`name: (KRING_\w+)`).FindAllSubmatch(text, -1) {
				variables = append(variables, string(found[1])+"=1")
			}
		}
	}
	require.NotEmpty(t, variables)
	warnings, _ := cli.UnknownVariables(newRoot(), variables)
	require.Empty(t, warnings)
}
