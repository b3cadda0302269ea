package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/cmd/internal/standby"
)

// tokenPropagationTimeout is how long a promotion waits until all members know the last tokens. Heartbeats bring them within 200 ms.
const tokenPropagationTimeout = time.Second

// applierMemoryLimit is the soft limit of the applier's memory. The rest of 256 MiB is for its code.
const applierMemoryLimit = 160 << 20

// checkStandby refuses the flags that select or change keys: a standby is a whole copy.
func (f *keysRestoreFlags) checkStandby(cmd *cobra.Command) error {
	mode, others := "--promote", "at prefix to-prefix merge overwrite extend-ttl dry-run versions tokens settings no-keys"
	if f.follow {
		mode, others = "--follow", others+" promote abandon fail-on-gap"
	}
	for name := range strings.FieldsSeq(others) {
		if cmd.Flags().Changed(name) {
			return exit.Usagef("%s does not go with --%s: a standby gets all keys and tokens of its source, as they are", mode, name)
		}
	}
	if f.abandon && f.options.FailOnGap {
		return exit.Usagef("--abandon reads no target, so it cannot rule out a gap: omit --fail-on-gap")
	}
	return exit.With(exit.Usage, output.CheckFormat(f.target.format, output.Table, output.JSON))
}

// runStandby runs --follow or --promote.
func (f *keysRestoreFlags) runStandby(cmd *cobra.Command, args []string) error {
	if err := f.checkStandby(cmd); err != nil {
		return err
	}
	return f.client.WithClient(cmd, func(ctx context.Context, c *rest.Client) error {
		o := standby.Options{Timeout: f.client.Timeout}
		var source standby.Source
		t, err := f.target.openExisting(args, f.client.Timeout)
		if err != nil && !f.abandon { // that needs no target
			return err
		}
		ctx, common, end := f.target.beginOperation(ctx, cmd.ErrOrStderr())
		defer end()
		o.RunOptions = common
		if !f.abandon {
			source, o.Target = readback.NewTail(t, common), t.String()
		}
		cluster := newBackupCluster(&f.client, c, f.target.parallel+1)
		limitMemory()
		if f.follow {
			err := standby.Follow(ctx, cluster, source, o)
			if errors.Is(err, standby.ErrPromoted) { // so that systemd does not start it again
				return exit.With(exit.Usage, err)
			}
			return err
		}
		result, err := standby.Promote(ctx, cluster, source, standby.PromoteOptions{
			Options: o, Lossless: f.options.FailOnGap, Abandon: f.abandon, Control: cluster,
		})
		if err != nil {
			return err
		}
		awaitTokens(ctx, cluster, common, result)
		end()
		return f.target.print(cmd.OutOrStdout(), result, describePromoted(result))
	})
}

// limitMemory makes the garbage collector work before the garbage of large values has doubled the process's memory.
func limitMemory() {
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(applierMemoryLimit)
	}
}

func awaitTokens(ctx context.Context, cluster backupCluster, o archive.RunOptions, r *standby.PromoteResult) {
	if len(r.Tokens) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, tokenPropagationTimeout)
	defer cancel()
	if err := cluster.AwaitTokens(ctx); err != nil {
		o.Notify(fmt.Sprintf("the last changes of the tokens may not hold everywhere yet: %v", err))
	}
}

func describePromoted(r *standby.PromoteResult) string {
	text := "promoted: this cluster takes writes, and began with the source's keys of " + archive.FormatMoment(r.Moment)
	switch {
	case !r.Exact:
		text = "promoted: this cluster takes writes\nwarning: its keys are not those of one moment, so transactions and collections may be incomplete"
	case r.SourceReadOnly && r.Problem == "":
		text += "\nthe source was read-only then: as long as it stays so, no write is lost"
	default:
		text += "\nlater writes of the source are missing: if it still runs, stop it"
	}
	if r.Earlier {
		text = "an earlier run has " + text
	}
	if r.Problem != "" {
		text += "\nwarning: the target may have later moments: " + output.Printable(r.Problem)
	}
	if len(r.Tokens) > 0 {
		text += "\ntokens of the source: " + strings.Join(r.Tokens, ", ")
	}
	if r.TokensStale {
		text += "\nwarning: nothing proves that these are the source's last tokens: check 'kring token list' for revoked and missing ones"
	}
	if len(r.Clashing) > 0 {
		text += "\nnot copied, because this cluster has tokens of these names: " + strings.Join(r.Clashing, ", ")
	}
	if !r.HasTokens {
		text += "\nnot copied: the tokens, because no administrator has run the continuous backup"
	}
	text += describeClosed(r.Closed, "This cluster has only a part of them: before their clients start, open them "+
		"with 'kring restore --abandon', delete them with 'kring del --prefix', and restore them again")
	return text + "\nstart a continuous backup of this cluster, into a target of its own"
}
