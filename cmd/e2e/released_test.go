package e2e

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/ring"
)

// release is a line of .ci/releases.txt.
type release struct {
	name   string // its version
	level  uint32 // the highest that it supports
	commit string
}

// releases returns all releases, oldest first. Every build opens their data, and runs beside the last one.
func releases(t *testing.T) (all []release) {
	t.Helper()
	text, err := os.ReadFile("../../.ci/releases.txt")
	require.NoError(t, err)
	for line := range strings.Lines(string(text)) {
		if !strings.HasPrefix(line, "#") {
			var r release
			_, err := fmt.Sscan(line, &r.name, &r.level, &r.commit)
			require.NoError(t, err, line)
			all = append(all, r)
		}
	}
	return all
}

func firstRelease(t *testing.T) release { return releases(t)[0] }

// newestRelease returns the newest release, unless KRING_E2E_RELEASE names another one.
func newestRelease(t *testing.T) release {
	t.Helper()
	all := releases(t)
	return releaseNamed(t, cmp.Or(os.Getenv("KRING_E2E_RELEASE"), all[len(all)-1].name))
}

func releaseNamed(t *testing.T, name string) release {
	t.Helper()
	all := releases(t)
	i := slices.IndexFunc(all, func(r release) bool { return r.name == name })
	require.GreaterOrEqual(t, i, 0, "%s is no release: see .ci/releases.txt", name)
	return all[i]
}

// currentVersion returns the version of this source.
func currentVersion(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile("../kring/VERSION")
	require.NoError(t, err)
	return strings.TrimSpace(string(text))
}

func versionParts(t *testing.T, version string) []int {
	t.Helper()
	parts := make([]int, 3)
	_, err := fmt.Sscanf(version, "%d.%d.%d", &parts[0], &parts[1], &parts[2])
	require.NoError(t, err, version)
	return parts
}

func TestChangelogHasTheReleases(t *testing.T) {
	text, err := os.ReadFile("../../CHANGELOG.md")
	require.NoError(t, err)
	var headings []string
	for _, found := range regexp.MustCompile(`(?m)^## (\S+)`).FindAllStringSubmatch(string(text), -1) {
		headings = append(headings, found[1])
	}
	newer := release{name: currentVersion(t), level: uint32(ring.NewestLevel)}
	names := []string{newer.name}
	for _, r := range slices.Backward(releases(t)) {
		require.Regexp(t, `^[0-9a-f]{40}$`, r.commit, "the commit of %s", r.name)
		require.LessOrEqual(t, r.level, newer.level, "the level of %s", r.name)
		order := slices.Compare(versionParts(t, r.name), versionParts(t, newer.name))
		require.Negative(t, order, "%s must be lower than %s", r.name, newer.name)
		names, newer = append(names, r.name), r
	}
	require.Equal(t, names, headings)
}

// Each release moves the floor. The code below the new floor can then be deleted.
func TestFloorIsTheLastRelease(t *testing.T) {
	all := releases(t)
	last := all[len(all)-1]
	require.Equal(t, last.name, clusterlevel.FloorRelease, "see the steps for a release in CONTRIBUTING.md")
	require.EqualValues(t, last.level, clusterlevel.Floor)
}

// The guides describe commands and flags that older releases lack, and the module's path is no published address.
func TestManualInstallsItsOwnCheckout(t *testing.T) {
	slowtest.Mark(t)
	guides, err := filepath.Glob("../../docs/*.md")
	require.NoError(t, err)
	require.NotEmpty(t, guides)
	otherSource := regexp.MustCompile(`git checkout \S+|(git clone|go get|go install) \S*github\.com/kringdb\S*`)
	for _, page := range append(guides, "../../README.md") {
		text, err := os.ReadFile(page)
		require.NoError(t, err)
		require.Empty(t, otherSource.FindAllString(string(text), -1), page)
	}
}

// releasedBinary returns the binary of a release, built from the repository's history. Its source is beside it, in "source".
func releasedBinary(t *testing.T, r release) string {
	t.Helper()
	root, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
	if err != nil {
		t.Skip("this is no clone, so no release can be built")
	}
	repository := string(root[:len(root)-1])
	hash, err := exec.Command("git", "-C", repository, "rev-parse", "--verify", r.commit+"^{commit}").Output()
	if err != nil {
		t.Skip("this clone lacks the release's commit: git fetch --unshallow")
	}
	commit := strings.TrimSpace(string(hash))
	build, _ := released.LoadOrStore(commit, sync.OnceValues(func() (string, error) { return buildReleased(repository, commit) }))
	path, err := build.(func() (string, error))()
	require.NoError(t, err)
	return path
}

// released has the function that builds each commit once.
var released sync.Map

// buildReleased keeps its result in the user's cache directory, because a commit never changes.
func buildReleased(repository, commit string) (_ string, err error) {
	cache, err := os.UserCacheDir()
	if err != nil { // the user has no home directory
		cache = scratch
	}
	dir := filepath.Join(cache, "kring-e2e", commit+"-"+runtime.Version()+"-"+runtime.GOARCH)
	path := filepath.Join(dir, "kring")
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	work := fmt.Sprint(dir, ".", os.Getpid())
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
	source, tar := filepath.Join(work, "source"), filepath.Join(scratch, commit+".tar")
	if err := os.MkdirAll(source, 0o750); err != nil {
		return "", err
	}
	for _, command := range []*exec.Cmd{
		exec.Command("git", "-C", repository, "archive", "-o", tar, commit),
		exec.Command("tar", "-xf", tar, "-C", source),
		exec.Command("go", "build", "-C", source, "-trimpath", "-buildvcs=false", withoutDWARF, "-o", filepath.Join(work, "kring"), "./cmd/kring"),
	} {
		if output, err := command.CombinedOutput(); err != nil {
			return "", fmt.Errorf("%v: %w\n%s", command.Args, err, output)
		}
	}
	if err := os.Rename(work, dir); err != nil && !errors.Is(err, os.ErrExist) { // another run may have been faster
		return "", err
	}
	return path, nil
}
