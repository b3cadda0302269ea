// Command kring-measure has the benchmarks that publish Kring's own figures. It is for developers, and is not shipped.
// Its clusters run the kring binary that is in the same directory.
package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/lab"
	"github.com/kringdb/kring/cmd/internal/service"
)

func main() {
	service.Exit(cli.Execute(newRoot(), os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

func newRoot() *cobra.Command {
	root := cli.NewRoot(newCompare(), newCompareTurn(), newStandard(), newCost(), newVolume(), newOverload(),
		newRatio(), newHandler())
	root.Use, root.Short = "kring-measure", "Measure the kring binary that is beside this program"
	lab.SurviveClosedPipes(root)
	return root
}

// kringBinary returns the path of the build that is measured.
func kringBinary() (string, error) {
	self, err := os.Executable()
	if err != nil {
		return "", err
	}
	path := filepath.Join(filepath.Dir(self), "kring")
	if _, err := os.Stat(path); err != nil {
		return "", fmt.Errorf("%w: run `make build-measure`, which builds both programs", err)
	}
	return path, nil
}

// versionOf returns the version of a kring binary.
func versionOf(ctx context.Context, binary string) (string, error) {
	out, err := exec.CommandContext(ctx, binary, "version").Output()
	if err != nil {
		return "", fmt.Errorf("%s version: %w", binary, err)
	}
	version, _, _ := strings.Cut(strings.TrimPrefix(string(out), "kring "), " ")
	return version, nil
}
