// Package golden runs transcripts: text files in which tests show what the code under test does. Only tests import it.
//
// After a change, run the test with -rewrite, and read the difference.
package golden

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "replace the output in the transcripts")

// Rewriting reports whether Compare replaces its file.
func Rewriting() bool { return *rewrite }

// Scripts runs each file that matches pattern as a subtest. In such a file, a line that begins with "> " is a command, and the
// indented lines are the output. start returns the function that runs a command. That function writes its output to out.
func Scripts(t *testing.T, pattern string, start func(t *testing.T, out *strings.Builder) (run func(command string))) {
	t.Helper()
	files, err := filepath.Glob(pattern)
	if err != nil || len(files) == 0 {
		t.Fatalf("no transcript matches %s: %v", pattern, err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			var out strings.Builder
			run := start(t, &out)
			for line := range strings.Lines(read(t, file)) {
				if !strings.HasPrefix(line, " ") {
					out.WriteString(line)
				}
				if command, ok := strings.CutPrefix(line, "> "); ok {
					run(strings.TrimSpace(command))
				}
			}
			Compare(t, file, out.String())
		})
	}
}

// Compare fails the test at the first line in which got differs from the file.
func Compare(t *testing.T, file, got string) {
	t.Helper()
	if *rewrite {
		if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	const end = "(the end)"
	want, have := append(strings.Split(read(t, file), "\n"), end), append(strings.Split(got, "\n"), end)
	for i := range min(len(want), len(have)) {
		if want[i] != have[i] {
			t.Fatalf("%s:%d:\nwant %s\ngot  %s\nrun the test with -rewrite, and read the difference", file, i+1, want[i], have[i])
		}
	}
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
