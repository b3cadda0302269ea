package e2e

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// firstRelease is the commit of the first release. Every later build works with its members, data and interfaces.
// KRING_E2E_RELEASE names a later release in its place.
var firstRelease = cmp.Or(os.Getenv("KRING_E2E_RELEASE"), "3509a74436a8a15430d1de5133261cfeeb50c27d")

// releasedBinary returns kring as of firstRelease, built from the repository's history.
func releasedBinary(t *testing.T) string {
	t.Helper()
	root, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
	if err != nil {
		t.Skip("this is no clone, so the first release cannot be built")
	}
	repository := string(root[:len(root)-1])
	if exec.Command("git", "-C", repository, "cat-file", "-e", firstRelease+"^{commit}").Run() != nil {
		t.Skip("this clone lacks the first release's commit: git fetch --unshallow")
	}
	released.once.Do(func() { released.path, released.err = buildReleased(repository) })
	require.NoError(t, released.err)
	return released.path
}

var released struct {
	once sync.Once
	path string
	err  error
}

func buildReleased(repository string) (string, error) {
	source := filepath.Join(scratch, "released")
	if err := os.Mkdir(source, 0o750); err != nil {
		return "", err
	}
	tar := filepath.Join(scratch, "released.tar")
	path := filepath.Join(scratch, "kring-released")
	for _, command := range []*exec.Cmd{
		exec.Command("git", "-C", repository, "archive", "-o", tar, firstRelease),
		exec.Command("tar", "-xf", tar, "-C", source),
		exec.Command("go", "build", "-C", source, "-trimpath", "-o", path, "./cmd/kring"),
	} {
		if output, err := command.CombinedOutput(); err != nil {
			return "", fmt.Errorf("%v: %w\n%s", command.Args, err, output)
		}
	}
	return path, nil
}
