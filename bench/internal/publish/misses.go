package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/kringdb/kring/internal/sheet"
)

// checkMissesStay fails for each changed page that misses fewer goals than at its last commit, unless the code has
// changed since. A faster machine or a lucky run must not remove a miss. pages is relative to the repository.
func checkMissesStay(repository, pages string) (failures error) {
	git := func(args ...string) string {
		out, err := exec.Command("git", append([]string{"-C", repository}, args...)...).Output()
		if err != nil {
			failures = errors.Join(failures, fmt.Errorf("git %s: %w", strings.Join(args, " "), err))
		}
		return strings.TrimSpace(string(out))
	}
	for page := range strings.FieldsSeq(git("diff", "--name-only", "--diff-filter=M", "HEAD", "--", pages)) {
		now, err := os.ReadFile(filepath.Join(repository, page))
		if err != nil {
			return err
		}
		if len(sheet.MissedGoals(string(now))) >= len(sheet.MissedGoals(git("show", "HEAD:"+page))) {
			continue
		}
		published := git("log", "-1", "--format=%h", "--", page)
		if git("diff", "--name-only", published, "--", "*.go", "go.mod", ":!*_test.go") == "" {
			failures = errors.Join(failures, fmt.Errorf(
				"%s misses fewer goals than at %s, but the code is the same: keep the earlier table", page, published))
		}
	}
	return failures
}
