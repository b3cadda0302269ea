// Package seeded makes random tests repeatable. Each test has fixed seeds, so that no run fails by chance. The flags -seed and -seeds
// select others, and a failure prints the command that repeats it.
package seeded

import (
	"cmp"
	"flag"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

var chosenFirst, chosenCount *uint64 // nil: the test's own

// The flags exist only in test binaries, as those of package testing do.
func init() {
	flag.Func("seed", "the first seed of each random test; default: its own", flagParser(&chosenFirst, "rapid.seed"))
	flag.Func("seeds", "how many seeds each random test runs; default: its own number", flagParser(&chosenCount, "rapid.checks"))
}

// flagParser parses a flag, and passes it on to package rapid if the tests use that.
func flagParser(value **uint64, ofRapid string) func(string) error {
	return func(text string) error {
		number, err := strconv.ParseUint(text, 10, 64)
		*value = &number
		if err != nil || flag.Lookup(ofRapid) == nil {
			return err
		}
		return flag.Set(ofRapid, text)
	}
}

// Properties gives package rapid a fixed seed. Call it before the flags are parsed.
func Properties() {
	if err := flag.Set("rapid.seed", "1"); err != nil {
		panic(err) // the tests do not use rapid
	}
}

// Range returns the first seed and the number of seeds: those of the flags, or else the test's own.
func Range(first, count uint64) (uint64, uint64) {
	return *cmp.Or(chosenFirst, &first), *cmp.Or(chosenCount, &count)
}

// Each yields the seeds of Range, until the test has failed.
func Each(t testing.TB, first, count uint64) iter.Seq[uint64] {
	first, count = Range(first, count)
	return func(yield func(uint64) bool) {
		if t.Failed() {
			return
		}
		seed := first
		t.Cleanup(func() {
			if t.Failed() && seed < first+count {
				t.Log(ReproCommand(t, seed))
			}
		})
		for seed < first+count && yield(seed) && !t.Failed() {
			seed++
		}
	}
}

// One returns the seed of a test that runs a single one.
func One(t testing.TB, own uint64) uint64 {
	seed, _ := Range(own, 1)
	LogOnFailure(t, seed)
	return seed
}

// LogOnFailure prints the command that repeats a seed, if the test fails. Parallel subtests call it for their own seeds.
func LogOnFailure(t testing.TB, seed uint64) {
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(ReproCommand(t, seed))
		}
	})
}

// ReproCommand returns a line with the command that runs one seed of the test. It includes the variables that
// configure end-to-end tests, because some tests are skipped without them.
func ReproCommand(t testing.TB, seed uint64) string {
	test, _, _ := strings.Cut(t.Name(), "/")
	variables := ""
	for _, variable := range os.Environ() {
		if name, value, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "KRING_E2E_") && value != "" {
			variables += fmt.Sprintf("%s=%q ", name, value)
		}
	}
	return fmt.Sprintf("repeat: %sgo test ./%s -run '^%s$' -v -seed %d -seeds 1", variables, packageDir(t), test, seed)
}

// packageDir returns the working directory, below the root of the module.
func packageDir(t testing.TB) string {
	dir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	below := ""
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			break
		}
		below = filepath.Join(filepath.Base(dir), below)
	}
	return below
}
