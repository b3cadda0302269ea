package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// documented is the address of the cluster in the examples of the README and the docs.
const documented = "http://127.0.0.1:8080"

// blocks returns the examples of a page in one language.
func blocks(t *testing.T, page, language string) (code []string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", page))
	require.NoError(t, err)
	for _, block := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(string(text), -1) {
		code = append(code, block[1])
	}
	return code
}

// TestDocumentedExamples runs the README's commands, the program on the Go client's page, and the Go examples of
// 0.13.0. Only the address, the directory and the size of the load test differ.
func TestDocumentedExamples(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	data := t.TempDir()
	d := startDev(t, "--data", data)
	kring, err := binary()
	require.NoError(t, err)
	run := func(code string, name string, args ...string) string {
		cmd := exec.CommandContext(t.Context(), name, args...)
		cmd.Dir, cmd.Env = "../..", d.env
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s\nprinted:\n%s", code, out)
		return string(out)
	}
	var printed strings.Builder
	for _, code := range blocks(t, "README.md", "sh") {
		if !strings.HasPrefix(code, "bin/kring") && !strings.HasPrefix(code, "curl") {
			continue // the block fetches or builds Kring
		}
		code = strings.NewReplacer("bin/kring", kring, documented, d.addr, "dev add", "dev add --data "+data,
			"--keys 20000", "--keys 2000", "--duration 30s", "--duration 2s", "sleep 5", "sleep 1",
			"curl", "curl --silent --show-error --fail").Replace(code)
		printed.WriteString(run(code, "sh", "-ec", code))
	}
	for _, part := range []string{"hello", "healthy", "# Kring\n"} {
		require.Contains(t, printed.String(), part)
	}
	programs := blocks(t, "docs/client-go.md", "go")
	program := filepath.Join(t.TempDir(), "main.go")
	require.NoError(t, os.WriteFile(program, []byte(strings.ReplaceAll(programs[0], documented, d.addr)), 0o600))
	require.Contains(t, run(programs[0], "go", "run", program), "hi, version ")

	released := []string{"run", withoutDWARF}
	for _, name := range []string{"main.go", "fragments.go"} {
		code, err := os.ReadFile(filepath.Join("testdata", "released-examples", name))
		require.NoError(t, err)
		path := filepath.Join(filepath.Dir(program), name)
		require.NoError(t, os.WriteFile(path, []byte(strings.ReplaceAll(string(code), documented, d.addr)), 0o600))
		released = append(released, path)
	}
	require.Regexp(t, "README: hello, true\nthe cache has the transfer\nhi, version ",
		run("the examples of 0.13.0", "go", released...))
}

// TestArchitectureNamesFunctions finds each function that the architecture page names in the file beside it.
func TestArchitectureNamesFunctions(t *testing.T) {
	page, err := os.ReadFile("../../docs/internals/architecture.md")
	require.NoError(t, err)
	_, section, found := strings.Cut(string(page), "## Where decisions are made")
	require.True(t, found)
	section, _, _ = strings.Cut(section, "\n## ")
	rows := regexp.MustCompile("\\| (`.*`), `(.*\\.go)` \\|").FindAllStringSubmatch(section, -1)
	require.NotEmpty(t, rows)
	for _, row := range rows {
		code, err := os.ReadFile(filepath.Join("..", "..", row[2]))
		require.NoError(t, err)
		for _, name := range regexp.MustCompile("`(?:(\\w+)\\.)?(\\w+)`").FindAllStringSubmatch(row[1], -1) {
			declared := "func " + name[2] + "("
			if receiver := name[1]; receiver != "" && receiver != filepath.Dir(row[2]) {
				declared = receiver + ") " + name[2] + "("
			}
			require.Contains(t, string(code), declared, row[2])
		}
	}
}
