package e2e

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// step is a command or a program of a guide, and what the page says that it prints.
type step struct {
	language, code, prints string
}

func stepsOf(t *testing.T, name string) (steps []step) {
	t.Helper()
	page, err := os.ReadFile("../../docs/" + name)
	require.NoError(t, err)
	for _, block := range regexp.MustCompile("(?s)\n```(\\w*)\n(.*?\n)```").FindAllStringSubmatch(string(page), -1) {
		switch language, text := block[1], block[2]; language {
		case "python", "js":
			steps = append(steps, step{language: language, code: text})
		case "text":
			steps[len(steps)-1].prints = text
		case "console":
			for _, part := range strings.Split("\n"+text, "\n$ ")[1:] {
				code, prints, _ := strings.Cut(part, "\n")
				steps = append(steps, step{"sh", code, prints})
			}
		}
	}
	return steps
}

// pattern returns an expression for what a step prints. "…" stands for any lines. Versions may differ. In the output of
// bin/kring, so may all numbers, durations, dates and the directory.
func (s *step) pattern(address string) string {
	words := strings.Fields(strings.ReplaceAll(s.prints, documented, address))
	varies := regexp.MustCompile(`^(\d|/tmp/|Dec$)`)
	for i, word := range words {
		switch {
		case word == "…":
			words[i] = `.*`
		case strings.HasPrefix(s.code, "bin/kring") && varies.MatchString(word), i > 0 && words[i-1] == "version":
			words[i] = `\S+`
		default:
			words[i] = regexp.QuoteMeta(word)
		}
	}
	return `(?s)^\s*` + strings.Join(words, `\s*`) + `\s*$`
}

// TestTutorial follows the tutorial, and compares what each step prints with the page.
func TestTutorial(t *testing.T) {
	t.Parallel()
	for _, needed := range []string{"curl", "python3", "node"} {
		if _, err := exec.LookPath(needed); err != nil {
			t.Skipf("the tutorial needs %s", needed)
		}
	}
	steps := stepsOf(t, "tutorial.md")
	require.Greater(t, len(steps), 10)
	follow(t, steps)
}

// TestGuides does the same for the examples of other guides that need only a new cluster.
func TestGuides(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip("the guides need python3")
	}
	steps := slices.Concat(stepsOf(t, "cli.md"), stepsOf(t, "guarantees.md"), stepsOf(t, "rest-clients.md"))
	require.Greater(t, len(steps), 5)
	follow(t, steps)
}

// follow runs the steps against a new cluster.
func follow(t *testing.T, steps []step) {
	t.Helper()
	interpreters := map[string][]string{"sh": {"sh", "-ec"}, "python": {"python3", "-c"}, "js": {"node", "--input-type=module", "-e"}}
	d := startDev(t, "--processes")
	for _, s := range steps {
		words := interpreters[s.language]
		code := regexp.MustCompile(`^(bin/)?kring`).ReplaceAllLiteralString(strings.ReplaceAll(s.code, documented, d.addr), d.cmd.Path)
		cmd := exec.CommandContext(t.Context(), words[0], words[1:]...)
		cmd.Args, cmd.Env = append(cmd.Args, code), d.env
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s\nprinted:\n%s", s.code, out)
		require.Regexp(t, s.pattern(d.addr), string(out), s.code)
	}
}
