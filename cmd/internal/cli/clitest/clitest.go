// Package clitest runs commands in tests, without linking the other commands of kring.
package clitest

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/internal/system"
)

// Program creates the root of the commands under test.
type Program func() *cobra.Command

// Run runs a command line, and returns the exit code.
func (p Program) Run(args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	return cli.Execute(p(), args, stdin, stdout, stderr)
}

// RunWithInput runs a command line with input on standard input, as if an operator typed it.
func (p Program) RunWithInput(input string, args ...string) (code int, stdout, stderr string) {
	var out, errs bytes.Buffer
	code = p.Run(args, strings.NewReader(input), &out, &errs)
	return code, out.String(), errs.String()
}

// Output runs a command line without input.
func (p Program) Output(args ...string) (code int, stdout, stderr string) {
	return p.RunWithInput("", args...)
}

// Gateway starts a gateway that answers with h. last is the newest request to it.
func Gateway(t *testing.T, h http.HandlerFunc) (address string, last *http.Request) {
	last = &http.Request{}
	return Serve(t, func(w http.ResponseWriter, r *http.Request) {
		*last = *r
		h(w, r)
	}), last
}

// Serve answers with h until the test ends, also on virtual time. It returns the server's URL.
func Serve(t *testing.T, h http.HandlerFunc) string {
	t.Helper()
	l, err := system.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &httptest.Server{Listener: l, Config: &http.Server{Handler: h, ReadHeaderTimeout: time.Minute}}
	s.Start()
	t.Cleanup(s.Close)
	return s.URL
}

// File creates a temporary file, and returns its path.
func File(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
