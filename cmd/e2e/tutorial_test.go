package e2e

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// step is a command or a program of the tutorial, and what the page says that it prints.
type step struct {
	language, code, prints string
}

func tutorialSteps(t *testing.T) (steps []step) {
	t.Helper()
	page, err := os.ReadFile("../../docs/tutorial.md")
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

// pattern returns an expression for what a step prints. "…" stands for any lines. In the output of kring, numbers, durations,
// dates and the directory may differ.
func (s *step) pattern(address string) string {
	words := strings.Fields(strings.ReplaceAll(s.prints, documented, address))
	varies := regexp.MustCompile(`^(\d|/tmp/|Dec$)`)
	for i, word := range words {
		switch {
		case word == "…":
			words[i] = `.*`
		case strings.HasPrefix(s.code, "bin/kring") && varies.MatchString(word):
			words[i] = `\S+`
		default:
			words[i] = regexp.QuoteMeta(word)
		}
	}
	return `(?s)^\s*` + strings.Join(words, `\s*`) + `\s*$`
}

// TestTutorial follows the tutorial, and compares what each step prints with the page.
func TestTutorial(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	interpreters := map[string][]string{"sh": {"sh", "-ec"}, "python": {"python3", "-c"}, "js": {"node", "--input-type=module", "-e"}}
	for _, needed := range []string{"curl", "python3", "node"} {
		if _, err := exec.LookPath(needed); err != nil {
			t.Skipf("the tutorial needs %s", needed)
		}
	}
	d := startDev(t, "--processes")
	steps := tutorialSteps(t)
	require.Greater(t, len(steps), 10)
	for _, s := range steps {
		words := interpreters[s.language]
		cmd := exec.CommandContext(t.Context(), words[0], words[1:]...)
		cmd.Args, cmd.Env = append(cmd.Args, strings.NewReplacer("bin/kring", d.cmd.Path, documented, d.addr).Replace(s.code)), d.env
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s\nprinted:\n%s", s.code, out)
		require.Regexp(t, s.pattern(d.addr), string(out), s.code)
	}
}
