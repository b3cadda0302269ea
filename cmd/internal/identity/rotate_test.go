package identity

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A rotation that skipped the rest of a step would let members show identities that others do not accept yet.
func TestRotationRepeatsAnInterruptedStep(t *testing.T) {
	require.ElementsMatch(t, Roles(), writeOrder)
	var files []string
	for _, role := range writeOrder {
		files = append(files, string(role)+".pem")
	}
	read := func(dir, name string) string {
		text, err := os.ReadFile(filepath.Join(dir, name))
		require.NoError(t, err)
		return string(text)
	}
	copyFolder := func(to, from string) { require.NoError(t, os.CopyFS(to, os.DirFS(from))) }
	takeStep := func(dir string, want RotationStep) {
		step, err := Rotate(dir, year)
		require.NoError(t, err)
		require.Equal(t, want, step)
	}
	complete := written(t, "prod", year)
	for _, step := range []RotationStep{StepAcceptNew, StepPresentNew, StepRequireNew} {
		before := t.TempDir()
		copyFolder(before, complete)
		takeStep(complete, step)
		if step == StepAcceptNew {
			copyFolder(filepath.Join(before, nextFolder), filepath.Join(complete, nextFolder))
		}
		for done := range files {
			interrupted := t.TempDir()
			copyFolder(interrupted, before)
			for _, name := range files[:done] {
				require.NoError(t, os.WriteFile(filepath.Join(interrupted, name), []byte(read(complete, name)), 0o600))
			}
			takeStep(interrupted, step)
			for _, name := range files {
				require.Equal(t, read(complete, name), read(interrupted, name), "step %d, %d files done", step, done)
			}
			want, got := read(complete, clientCAFile), read(interrupted, clientCAFile)
			require.ElementsMatch(t, strings.Fields(want), strings.Fields(got), "the same authorities, in any order")
		}
	}
}
