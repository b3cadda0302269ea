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
	textOut io.Writer
	sets    []*runKeySet
	notes   []string // remarks about the state of the keys, for the result
}

type runKeySet struct {
	*bench.KeySet
	survey         *bench.Survey // names the keys to load; may be nil
	rewrites       bool          // --load applies
	mayHaveWritten bool          // the run may have written keys
	allKeysExist   bool
}

// prepare makes sure that the keys which the workload reads exist, and that it overwrites no key of an application.
// It writes nothing before it has checked all keys.
func (k *runKeys) prepare(ctx context.Context, mix *bench.Mix) error {
	for _, set := range mix.KeySets() {
		s := &runKeySet{KeySet: set, rewrites: k.flags.load && set.Loadable()}
		k.sets = append(k.sets, s)
		if err := k.check(ctx, s); err != nil {
			return err
		}
	}
	for _, s := range k.sets {
		if err := k.load(ctx, s, mix); err != nil {
			return err
		}
		if s.allKeysExist {
			s.MarkComplete()
		}
	}
	return nil
}

func (k *runKeys) check(ctx context.Context, s *runKeySet) error {
	f := k.flags
	skipsLoad := f.noLoad && s.Loadable() // counters are always loaded
	if skipsLoad && s.Reads() {
		k.notes = append(k.notes, "with --no-load, keys that were never loaded count as not_found: "+
			"leave it out, or use kring bench load")
	}
	if skipsLoad && !s.Writes() {
		return nil
	}
	if skipsLoad { // reading all keys would delay the run, and fill the caches that it measures
		loaded, err := bench.WasLoaded(ctx, k.target, s.KeySet)
		if err != nil {
			return fmt.Errorf("check the keys before the run: %w", err)
		}
		if loaded {
			return nil
		}
	}
	if s.rewrites && !s.Writes() { // the survey would read only some of the values
		return checkNoForeignKeys(ctx, k.target, s.Range(), k.textOut, f.quiet)
	}
	survey, err := bench.TakeSurvey(ctx, k.target, s.KeySet, newProgressPrinter(k.textOut, f.quiet, checkProgress))
	switch {
	case err != nil:
		return fmt.Errorf("check the keys before the run: %w", err)
	case survey.Foreign > 0 && (s.Writes() || !f.skipVerify):
		return foreignKeysError(survey.ForeignKeys)
	case !skipsLoad:
		s.survey = survey
	}
	return nil
}

func (k *runKeys) load(ctx context.Context, s *runKeySet, mix *bench.Mix) (err error) {
	var loaded bench.Loaded
	s.mayHaveWritten = s.Writes() || s.survey != nil
	switch {
	case s.rewrites:
		config := bench.LoadConfig{Target: k.target, Keys: mix.Keys, Sizes: mix.Sizes, Seed: mix.Seed}
		loaded, err = benchLoad(ctx, config, k.textOut, k.flags.quiet)
		s.mayHaveWritten = loaded.Keys > 0
	case s.survey != nil && s.survey.Missing > 0:
		fmt.Fprintf(k.textOut, "loading %s that the workload reads\n", wording.Plural(s.survey.Missing, "key"))
		progress := fmt.Sprintf("load: %%d of %d keys\n", s.survey.Missing)
		loaded, err = s.survey.Load(ctx, k.target, newProgressPrinter(k.textOut, k.flags.quiet, progress))
	}
	if err != nil {
		return err
	}
	if loaded.Keys > 0 {
		printLoaded(k.textOut, loaded)
	}
	s.allKeysExist = s.rewrites || s.survey != nil && s.NeedsKeys() && s.survey.Foreign == 0
	return nil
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
	var ranges []bench.KeyRange
	for _, s := range k.sets {
		if !s.mayHaveWritten {
			continue
		}
		for _, keys := range s.OwnRanges() {
			ranges = append(ranges, keys)
			if !k.flags.clean {
				all := s.allKeysExist && !s.Deletes() && keys.First+keys.Count == k.flags.keys.Count
				k.flags.target.printLeftoverKeys(k.textOut, keys, all)
			}
		}
	}
	if !k.flags.clean || len(ranges) == 0 {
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
	where, addresses := "--addr", f.addresses
	if f.kind == targetClient {
		where, addresses = "--coordinators", f.coordinators
	}
	for _, flag := range []struct{ name, value, unset string }{
		{"--key-prefix", prefix, bench.DefaultKeyPrefix}, {"--target", f.kind, targetREST},
		{where, strings.Join(redact.Addresses(addresses), ","), cli.DefaultAddr},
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
