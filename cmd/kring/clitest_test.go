package main

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// rootMaker creates the root of the commands under test.
type rootMaker func() *cobra.Command

// Run runs a command line, and returns the exit code.
func (p rootMaker) Run(args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	return execute(p(), args, stdin, stdout, stderr)
}

// Answering runs a command line with input on standard input, as if an operator typed it.
func (p rootMaker) Answering(input string, args ...string) (code int, stdout, stderr string) {
	var out, errs bytes.Buffer
	code = p.Run(args, strings.NewReader(input), &out, &errs)
	return code, out.String(), errs.String()
}

// Output runs a command line without input.
func (p rootMaker) Output(args ...string) (code int, stdout, stderr string) {
	return p.Answering("", args...)
}

// told starts a gateway that answers with h. last is the newest request to it.
func told(t *testing.T, h http.HandlerFunc) (address string, last *http.Request) {
	last = &http.Request{}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		*last = *r
		h(w, r)
	}))
	t.Cleanup(s.Close)
	return s.URL, last
}

// write creates a temporary file, and returns its path.
func write(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
