package keys

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/ring/client"
)

// mutationFlags are the flags of every command that changes a key.
type mutationFlags struct {
	client         cli.ClientFlags
	keys           cli.KeyFlags
	format         string
	ifVersion      uint64
	idempotencyKey string
	expires        string
	returnValue    bool
}

var errTwoExpiries = exit.Usagef("a TTL and --expires: give one of them")

// keyChange sends one change. Besides the answer, it returns the result as a line of text, and the fields that it adds
// to the JSON object.
type keyChange func(ctx context.Context, c *rest.Client) (rest.KeyResult, string, map[string]any, error)

// run is the frame of a command that changes a key. prepare checks the command's own arguments. It runs before --timeout
// begins, because it may wait for standard input.
func (f *mutationFlags) run(cmd *cobra.Command, argument string, prepare func(key []byte, m rest.Mutation) (keyChange, error)) error {
	key, err := f.keys.Key(argument)
	if err != nil {
		return err
	}
	m, err := f.mutation(cmd)
	if err != nil {
		return err
	}
	change, err := prepare(key, m)
	if err != nil {
		return err
	}
	return f.client.Call(cmd, func(ctx context.Context, c *rest.Client) error {
		answer, text, object, err := change(ctx, c)
		switch {
		case err != nil:
			return err
		case f.returnValue:
			return f.printReturnedValue(cmd, key, answer)
		}
		all := mutationObject(key, &answer)
		maps.Copy(all, object)
		return f.print(cmd, text, all)
	})
}

// printReturnedValue prints a value as get does. The value may no longer exist, so a terminal gets one that is not text
// as JSON instead of a refusal.
func (f *mutationFlags) printReturnedValue(cmd *cobra.Command, key []byte, answer rest.KeyResult) error {
	out := cmd.OutOrStdout()
	answer.Body = io.NopCloser(bytes.NewReader(answer.Value))
	switch terminal := cli.IsTerminal(out); {
	case f.format == output.JSON || terminal && !isText(answer.Value):
		return printValue(out, key, answer)
	case terminal:
		return showValue(out, answer.Body)
	}
	_, err := out.Write(answer.Value)
	return err
}

func (f *mutationFlags) print(cmd *cobra.Command, text string, object map[string]any) error {
	if f.format == output.JSON {
		return output.WriteJSON(cmd.OutOrStdout(), object)
	}
	_, err := fmt.Fprintln(cmd.OutOrStdout(), output.Escape(text))
	return err
}

func (f *mutationFlags) register(cmd *cobra.Command, ifVersion string) {
	f.client.Register(cmd)
	f.keys.Register(cmd)
	cli.CheckedOutputFlag(cmd, &f.format)
	cmd.Flags().Uint64Var(&f.ifVersion, "if-version", 0, ifVersion)
	cmd.Flags().StringVar(&f.idempotencyKey, "idempotency-key", "", "apply repeats with this key, such as a UUID, exactly once")
}

func (f *mutationFlags) registerExpires(cmd *cobra.Command, subject string) {
	cmd.Flags().StringVar(&f.expires, "expires", "", subject+" expires at this time, such as 2030-01-31T18:00:00Z")
	config.CommandLineOnly(cmd.Flags().Lookup("expires"))
	config.Replace(cmd.Flags(), "expires", "ttl")
}

func (f *mutationFlags) registerReturnValue(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.returnValue, "return-value", false, "print the value, which is read in the same atomic step")
	config.CommandLineOnly(cmd.Flags().Lookup("return-value"))
}

func (f *mutationFlags) mutation(cmd *cobra.Command) (m rest.Mutation, err error) {
	m = rest.Mutation{IdempotencyKey: f.idempotencyKey, ReturnValue: f.returnValue}
	if cmd.Flags().Changed("expires") {
		if m.Expires, err = time.Parse(time.RFC3339, f.expires); err != nil || m.Expires.IsZero() {
			return m, exit.Usagef("--expires %q: give a time with its zone, such as 2030-01-31T18:00:00Z", f.expires)
		}
	}
	if cmd.Flags().Changed("if-version") {
		m.IfVersion = &f.ifVersion
	}
	switch {
	case f.returnValue && m.IfVersion != nil:
		return m, exit.Usagef("--return-value and --if-version: give one of them")
	case cmd.Flags().Changed("idempotency-key") && f.idempotencyKey == "":
		return m, exit.Usagef("--idempotency-key is empty: give something that no other change has, such as a UUID")
	case len(f.idempotencyKey) > client.MaxIdempotencyKeyBytes:
		return m, exit.Usagef("--idempotency-key has %d bytes: at most %d", len(f.idempotencyKey), client.MaxIdempotencyKeyBytes)
	}
	return m, nil
}

// mutationObject returns the result of a change as a JSON object.
func mutationObject(key []byte, a *rest.KeyResult) map[string]any {
	object := map[string]any{"node": a.Node, "epoch": a.Epoch}
	if a.Version != "" {
		addVersion(object, a.Version)
	}
	if a.Replayed {
		object["replayed"] = true
	}
	output.SetBytesField(object, "key", key)
	return object
}

// addVersion adds a version to object: as a text, which scripts for the first release expect, and as a number.
func addVersion(object map[string]any, version string) {
	object["version"] = version
	if n, err := strconv.ParseUint(version, 10, 64); err == nil {
		object["version_number"] = n
	}
}

// replayedSuffix returns a note for an answer that the gateway repeats from an earlier run.
func replayedSuffix(a *rest.KeyResult) string {
	if a.Replayed {
		return " (by an earlier run with this idempotency key)"
	}
	return ""
}

// withVersion adds the version of an answer to the text of a result.
func withVersion(text string, a *rest.KeyResult) string {
	if a.Version != "" {
		text += ", version " + a.Version
	}
	return text + replayedSuffix(a)
}

// checkTTL checks the value of --ttl.
func checkTTL(cmd *cobra.Command, ttl time.Duration) error {
	if cmd.Flags().Changed("ttl") && ttl < time.Millisecond {
		return exit.Usagef("--ttl %s: give 1ms or more; without --ttl the value stays", ttl)
	}
	return nil
}
