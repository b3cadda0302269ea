package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/service"
	"github.com/kringdb/kring/internal/redact"
	"github.com/kringdb/kring/internal/wording"
)

// runKeys prepares the keys of a run, and afterwards names or removes them.
type runKeys struct {
	flags   *runFlags
	cmd     *cobra.Command
	target  bench.Target
	mix     *bench.Mix
	textOut io.Writer

	notes          []string // remarks about the state of the keys, for the result
	mayHaveWritten bool     // the run may have written keys
	allKeysExist   bool     // every key of the workload exists
}

// prepare makes sure that the keys which the workload reads exist, and that it overwrites no key of an application.
func (k *runKeys) prepare(ctx context.Context) error {
	f := k.flags
	skipsLoad := f.noLoad && k.mix.ReadsLoaded() // counters are always loaded
	if skipsLoad && k.mix.Reads() {
		k.notes = append(k.notes, "with --no-load, keys that were never loaded count as not_found: "+
			"leave it out, or use kring bench load")
	}
	if skipsLoad && !k.mix.Writes() {
		return nil
	}
	if skipsLoad { // reading all keys would delay the run, and fill the caches that it measures
		loaded, err := bench.WasLoaded(ctx, k.target, k.mix)
		if err != nil {
			return fmt.Errorf("check the keys before the run: %w", err)
		}
		if loaded {
			k.mayHaveWritten = true
			return nil
		}
	}
	if f.load && !k.mix.Writes() { // the survey would read only some of the values
		if err := checkNoForeignKeys(ctx, k.target, k.mix.Range(), k.textOut, f.quiet); err != nil {
			return err
		}
		return k.loadAll(ctx)
	}
	survey, err := bench.TakeSurvey(ctx, k.target, k.mix, newProgressPrinter(k.textOut, f.quiet, checkProgress))
	if err != nil {
		return fmt.Errorf("check the keys before the run: %w", err)
	}
	checksValues := k.mix.Reads() && k.mix.Verifies() && !f.skipVerify
	switch {
	case survey.Foreign > 0 && (checksValues || k.mix.Writes()):
		return foreignKeysError(survey.ForeignKeys)
	case skipsLoad:
		k.mayHaveWritten = true
		return nil
	case f.load:
		return k.loadAll(ctx)
	}
	if survey.OtherSize > 0 {
		k.notes = append(k.notes, fmt.Sprintf("earlier runs left %s with another size than --value-size %s: --load writes all keys again",
			wording.Plural(int(survey.OtherSize), "key"), k.mix.Sizes))
	}
	k.mayHaveWritten = true
	if survey.Missing > 0 {
		fmt.Fprintf(k.textOut, "loading %s that the workload reads\n", wording.Plural(int(survey.Missing), "key"))
		loaded, err := survey.Load(ctx, k.target, newProgressPrinter(k.textOut, f.quiet, fmt.Sprintf("load: %%d of %d keys\n", survey.Missing)))
		if err != nil {
			return err
		}
		printLoaded(k.textOut, loaded)
	}
	k.allKeysExist = k.mix.NeedsKeys() && survey.Foreign == 0
	return nil
}

// loadAll writes every key of the workload.
func (k *runKeys) loadAll(ctx context.Context) error {
	config := bench.LoadConfig{Target: k.target, Keys: k.mix.Keys, Sizes: k.mix.Sizes, Seed: k.mix.Seed}
	loaded, err := benchLoad(ctx, config, k.textOut, k.flags.quiet)
	k.mayHaveWritten, k.allKeysExist = loaded.Keys > 0, err == nil
	if k.allKeysExist {
		printLoaded(k.textOut, loaded)
	}
	return err
}

const checkProgress = "check: %d keys found\n"

// checkNoForeignKeys returns an error if overwriting the range would destroy a value of another program.
func checkNoForeignKeys(ctx context.Context, t bench.Target, keys bench.KeyRange, text io.Writer, quiet bool) error {
	found, err := bench.FindForeignKeys(ctx, t, keys, newProgressPrinter(text, quiet, checkProgress))
	switch {
	case err != nil:
		return fmt.Errorf("check the keys before writing them: %w", err)
	case found.Foreign > 0:
		return foreignKeysError(found)
	}
	return nil
}

func foreignKeysError(found bench.ForeignKeys) error {
	return exit.Usagef("%s of this run, such as %q, with a value that kring bench did not write: "+
		"choose another --key-prefix", wording.Plural(int(found.Foreign), "key"), found.FirstForeign)
}

// finish removes the keys if --clean is given, and otherwise names them. Further keys of earlier runs and loads are not this run's.
func (k *runKeys) finish() error {
	ranges := k.mix.OwnRanges()
	if !k.mayHaveWritten {
		return nil
	}
	if !k.flags.clean {
		for _, keys := range ranges {
			k.flags.target.printLeftoverKeys(k.textOut, keys, k.allKeysExist && keys.First+keys.Count == k.mix.Keys.Count)
		}
		return nil
	}
	ctx, stop := service.SignalContext(k.cmd.Context()) // the first signal may have ended the run
	defer stop()
	err := benchClean(ctx, k.target, k.textOut, k.flags.quiet, ranges...)
	if err == nil {
		return nil
	}
	for _, keys := range ranges {
		err = errors.Join(err, fmt.Errorf("to remove the remaining keys: %s", k.flags.target.cleanCommand(keys)))
	}
	return err
}

// printLeftoverKeys names the keys that stay in the cluster. all says that every key of the range exists.
func (f *targetFlags) printLeftoverKeys(w io.Writer, keys bench.KeyRange, all bool) {
	count := wording.Plural(int(keys.Count), "key")
	if !all {
		count = "up to " + count
	}
	fmt.Fprintf(w, "this leaves %s in the cluster: %s\nto remove them: %s\n", count, keys, f.cleanCommand(keys))
}

// cleanCommand returns the command that removes the keys from the cluster that the flags select.
func (f *targetFlags) cleanCommand(keys bench.KeyRange) string {
	words := []string{"kring bench clean", fmt.Sprint("--keys ", keys.Count)}
	if keys.First > 0 {
		words = append(words, fmt.Sprint("--first ", keys.First))
	}
	prefix := keys.Prefix
	if keys.Counters {
		prefix = strings.TrimSuffix(prefix, bench.CounterPrefix)
		words = append(words, "--counters")
	}
	if keys.Empty {
		words = append(words, "--empty")
	}
	for _, flag := range []struct{ name, value, unset string }{
		{"--key-prefix", prefix, bench.DefaultKeyPrefix}, {"--target", f.kind, targetREST},
		{"--addr", strings.Join(redact.Addresses(f.addresses), ","), cli.DefaultAddr},
		{"--coordinators", strings.Join(redact.Addresses(f.coordinators), ","), ""},
		{"--ca", f.caFile, ""}, {"--token-file", f.tokenFile, ""},
	} {
		if flag.value != flag.unset {
			words = append(words, flag.name, wording.ShellWord(flag.value))
		}
	}
	return strings.Join(words, " ")
}

// newProgressPrinter returns a function that prints a number in the format, or nil if quiet is set.
func newProgressPrinter(w io.Writer, quiet bool, format string) func(uint64) {
	if quiet {
		return nil
	}
	return func(n uint64) { fmt.Fprintf(w, format, n) }
}
