package keys

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/jsontext"
	"github.com/kringdb/kring/internal/parse"
	"github.com/kringdb/kring/internal/wording"
	"github.com/kringdb/kring/ring/client"
)

var txnHelp = fmt.Sprintf(`Change several keys at once: either all of the operations happen, or none. No client sees a state in between.

  put KEY VALUE        store VALUE
  delete KEY           delete KEY
  incr KEY DELTA       add DELTA to the number under KEY, and print the sum
  check KEY VERSION    only if KEY has this version; 0: only if it is absent
  get KEY              read KEY; not together with the others

A transaction has up to %d keys and %d MiB. A check of a key that the command also writes applies to that write. If a
check fails, nothing changes, the exit code is 4, and the error names the key and its version.

If all keys share a hash tag, as {order-7}state and {order-7}total do, a write is faster and prints the new version.
Otherwise, use get to read the new versions.

With --file, the operations are the lines of a file, as POST /v1/batch?atomic=true takes them.`,
	client.MaxAtomicOps, client.MaxAtomicBytes>>20)

const txnExamples = `  kring txn get accounts/ann get accounts/bob
  kring txn check accounts/ann 17 put accounts/ann 70 \
      check accounts/bob 4 put accounts/bob 30
  kring txn put '{order-7}state' paid delete '{order-7}cart'`

func newTxn() *cobra.Command {
	var (
		flags        cli.ClientFlags
		format, file string
		id           string
	)
	cmd := &cobra.Command{
		Use: "txn OPERATION...", Aliases: []string{"transaction"}, Short: "Change several keys at once", Long: txnHelp, Example: txnExamples,
		Args: func(_ *cobra.Command, args []string) error {
			if (len(args) == 0) == (file == "") {
				return exit.Usagef("give operations, such as put KEY VALUE, or --file")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			lines, err := transactionLines(cmd.InOrStdin(), cmd.ErrOrStderr(), file, args)
			if err != nil {
				return err
			}
			return flags.Call(cmd, func(ctx context.Context, c *rest.Client) error {
				answers, err := c.Atomic(ctx, lines, id)
				if err != nil {
					return err
				}
				return printTransaction(cmd.OutOrStdout(), lines, answers, format)
			})
		},
	}
	flags.Register(cmd)
	cli.CheckedOutputFlag(cmd, &format)
	cmd.Flags().StringVar(&file, "file", "", "file with one operation on each line; - for standard input")
	cmd.Flags().StringVar(&id, "idempotency-key", "", "apply repeats with this key, such as a UUID, exactly once")
	return cmd
}

// maxTransactionBytes is the largest transaction that a gateway reads: room for JSON and base64 around the values.
const maxTransactionBytes = 2 * client.MaxAtomicBytes

// transactionLines returns the operations as the gateway takes them.
func transactionLines(in io.Reader, stderr io.Writer, file string, args []string) ([]byte, error) {
	switch file {
	case "":
		return operationLines(args)
	case "-":
		return parse.ReadLimited(withStdinHint(in, stderr, "operations"), "standard input", maxTransactionBytes)
	}
	return parse.File(file, maxTransactionBytes)
}

// operationForms are the operations on the command line.
var operationForms = map[string]string{
	"get": "get KEY", "delete": "delete KEY", "put": "put KEY VALUE", "incr": "incr KEY DELTA",
	"check": "check KEY VERSION",
}

// operationLines encodes operations from the command line. A check of a key that is also written becomes a condition of
// that write, because a transaction names each key once.
func operationLines(args []string) ([]byte, error) {
	var lines []*api.BatchLine
	byKey := make(map[string]*api.BatchLine)
	for len(args) > 0 {
		op := args[0]
		if op == "del" {
			op = "delete"
		}
		form, known := operationForms[op]
		words := len(strings.Fields(form))
		switch {
		case !known:
			return nil, exit.Usagef("%q is no operation: use put KEY VALUE, delete KEY, incr KEY DELTA, "+
				"check KEY VERSION or get KEY", op)
		case len(args) < words:
			return nil, exit.Usagef("the last operation is incomplete: write %s", form)
		}
		line := &api.BatchLine{Op: op}
		setText(args[1], &line.Key, func(b string) { line.KeyBase64 = b })
		switch op {
		case "put":
			var text string
			setText(args[2], &text, func(b string) { line.ValueBase64 = &b })
			if line.ValueBase64 == nil {
				value, err := json.Marshal(text)
				if err != nil {
					return nil, err
				}
				line.Value = value
			}
		case "incr":
			delta, err := parseDelta(args[2:3])
			if err != nil {
				return nil, err
			}
			line.By = &delta
		case "check":
			version, err := strconv.ParseUint(args[2], 10, 64)
			if err != nil {
				return nil, exit.Usagef("check %s: %q is no version: give the number that kring ls -l shows, or 0 for a key that does not exist", args[1], args[2])
			}
			line.IfVersion = &version
		}
		if other := byKey[args[1]]; other != nil && (other.Op == "check") != (line.Op == "check") {
			if line.Op == "check" {
				other.IfVersion = line.IfVersion
			} else {
				line.IfVersion = other.IfVersion
				*other = *line
			}
		} else {
			byKey[args[1]] = line
			lines = append(lines, line)
		}
		args = args[words:]
	}
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	for _, line := range lines {
		if err := encoder.Encode(line); err != nil {
			return nil, err
		}
	}
	return out.Bytes(), nil
}

// setText sets text to s, or calls encoded with s in base64url if it is not UTF-8.
func setText(s string, text *string, encoded func(string)) {
	if utf8.ValidString(s) {
		*text = s
		return
	}
	encoded(rest.Base64([]byte(s)))
}

// isWriteLine reports whether a line that the gateway has accepted changes its key. The answer does not always show that.
func isWriteLine(line []byte) bool {
	var op struct {
		Op string `json:"op"`
	}
	return json.Unmarshal(line, &op) == nil && op.Op != "check" && op.Op != "get"
}

func printTransaction(w io.Writer, request []byte, answers []api.BatchAnswer, format string) error {
	lines := bytes.Split(request, []byte("\n"))
	changed, version, note := 0, uint64(0), ""
	for i := range answers {
		a := &answers[i]
		if format == output.JSON {
			if err := jsontext.WriteLine(w, a); err != nil {
				return err
			}
			continue
		}
		switch {
		case a.Key != nil:
			if _, err := fmt.Fprintf(w, "%10d  %s = %s\n", a.Version, output.Printable(plainOrBase64(a.Key.Key, a.KeyBase64)), valueText(a.Key)); err != nil {
				return err
			}
		case a.Code != "":
			if _, err := fmt.Fprintf(w, "%10s  line %d: %s\n", "-", a.Line, output.Escape(a.Error)); err != nil {
				return err
			}
		case a.Version != 0, a.Line-1 < uint64(len(lines)) && isWriteLine(lines[a.Line-1]):
			changed, version = changed+1, a.Version
		}
		if a.Number != nil {
			if _, err := fmt.Fprintf(w, "line %d: %d\n", a.Line, *a.Number); err != nil {
				return err
			}
		}
		if a.Replayed {
			note = " (by an earlier run with this idempotency key)"
		}
	}
	if changed == 0 {
		return nil
	}
	if version != 0 {
		note = fmt.Sprintf(", now at version %d%s", version, note)
	}
	_, err := fmt.Fprintf(w, "changed %s%s\n", wording.Plural(changed, "key"), note)
	return err
}

func plainOrBase64(plain, encoded string) string {
	if encoded != "" {
		return encoded + " (base64)"
	}
	return plain
}

func valueText(k *api.Key) string {
	if k.Value != nil {
		return output.Printable(*k.Value)
	}
	return plainOrBase64("", k.ValueBase64)
}
