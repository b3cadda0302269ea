package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/jsontext"
)

// problemView is an error in JSON. If a gateway answered, the fields from code to outcome are those of its error.
type problemView struct {
	Error     string   `json:"error,omitempty"`
	ExitCode  int      `json:"exit_code"`
	Code      string   `json:"code,omitempty"`
	Status    int      `json:"status,omitempty"`
	Retryable *bool    `json:"retryable,omitempty"`
	Outcome   string   `json:"outcome,omitempty"`
	Warnings  []string `json:"warnings,omitempty"`

	Keys []api.CheckedKey `json:"keys,omitempty"` // set if the checks of a transaction have failed
}

// printProblem prints the error, if there is one, and the warnings as one line.
func printProblem(w io.Writer, err error, warnings []string) {
	if err == nil && len(warnings) == 0 {
		return
	}
	v := problemView{ExitCode: exit.Code(err), Warnings: warnings}
	if err != nil {
		v.Error = err.Error()
	}
	if p, ok := errors.AsType[*rest.Problem](err); ok {
		v.Code, v.Status, v.Retryable, v.Outcome, v.Keys = p.Code, p.Status, &p.Retryable, p.Outcome, p.Keys
	}
	text, err := jsontext.Marshal(v)
	if err != nil { // texts, numbers and booleans always encode
		panic(err)
	}
	fmt.Fprintf(w, "%s\n", text)
}

// messageOf returns the text of an error for a terminal. Text of a server is one line, whatever it contains.
func messageOf(err error) string {
	text := err.Error()
	if p, ok := errors.AsType[*rest.Problem](err); ok {
		text = strings.ReplaceAll(text, p.Error(), output.Escape(p.Error()))
	}
	return output.EscapeLines(text)
}

// wantsJSON reports whether the command prints JSON. It also searches args, because an earlier error stops the flag
// parser before it reads the flag.
func wantsJSON(cmd *cobra.Command, args []string) bool {
	f := cmd.Flags().Lookup("output")
	if f != nil && f.Changed {
		return f.Value.String() == output.JSON
	}
	if isCompletion(cmd) {
		return false
	}
	for i, a := range args {
		switch {
		case a == "--":
			return false
		case a == "-ojson", a == "-o=json", a == "--output=json":
			return true
		case (a == "-o" || a == "--output") && i+1 < len(args) && args[i+1] == output.JSON:
			return true
		}
	}
	return (f != nil || !cmd.HasParent()) && strings.TrimSpace(os.Getenv(config.EnvVarName("output"))) == output.JSON
}
