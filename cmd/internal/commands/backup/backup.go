package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/backup"
	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/cmd/internal/service"
	"github.com/kringdb/kring/internal/backoff"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const keysBackupHelp = `Save all keys and values as of one moment, while clients keep working. TARGET is a directory or s3://BUCKET/PREFIX. The
first backup is full; later ones add what has changed. After an interruption, the same command resumes. Without a --keep
flag, all backups stay.

With --continuous, the command keeps running, and also saves the changes of every second. 'kring restore --at' then
restores any of these seconds. --keep and --keep-within say how far back. After SIGTERM or Ctrl-C, it saves the last
writes. If it cannot, its exit code is not 0.

A token needs --read-all. With an administrator's token, the backup also has the cluster's tokens. S3 credentials come
from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or from ~/.aws and AWS_PROFILE. The limits of 'kring rebalance' apply:
with --guard-p99, the backup slows down when client latency rises.

  kring backup              all keys at one moment, for 'kring restore'
  kring export              keys as JSON for other programs
  kring coordinator backup  members, partition map and tokens; no keys`

const keysBackupExamples = `  kring backup /mnt/backups/kring
  kring backup s3://backups/kring --encrypt-to backup.pub \
      --every 1h --keep-within 2d --keep-daily 14
  kring backup s3://backups/kring --continuous --keep-within 7d`

// backupRetryDelay is the longest wait of --every after a failure.
const backupRetryDelay = time.Minute

type keysBackupFlags struct {
	client      cli.ClientFlags
	target      targetFlags
	publicKeys  publicKeyFlag
	takeOptions backup.TakeOptions
	interval    time.Duration
	newTarget   bool

	continuous, abandonContinuous bool

	targetHistory *targetHistory
	gateways      *rest.Client // has the credentials that were read last
}

func newKeysBackup() *cobra.Command {
	var f keysBackupFlags
	cmd := &cobra.Command{
		Use: "backup TARGET", Short: "Back up all keys as of one moment", Long: keysBackupHelp, Example: keysBackupExamples,
		Args: cli.RangeArgs(0, 1, "one TARGET"), RunE: f.run,
	}
	f.client.RegisterWithTimeout(cmd, cli.WaitTimeout)
	f.target.register(cmd)
	f.publicKeys.register(cmd)
	registerRetention(cmd, &f.takeOptions.Keep)
	flags := cmd.Flags()
	flags.DurationVar(&f.interval, "every", 0, "keep running, and begin a backup when the newest one is this old")
	flags.BoolVar(&f.continuous, "continuous", false, "keep running, and save the changes of every second; implies --every 1h")
	flags.BoolVar(&f.abandonContinuous, "abandon-stream", false, "take no backup, and end the warning that the continuous backup into TARGET has stopped")
	flags.BoolVar(&f.takeOptions.Full, "full", false, "use no file of an earlier backup")
	flags.BoolVar(&f.takeOptions.AllowUnencrypted, "no-encryption", false, "do not encrypt, although the last backup in TARGET is encrypted")
	flags.BoolVar(&f.takeOptions.TakeOver, "take-over", false, "continue the backups of another cluster, which this one replaces")
	flags.BoolVar(&f.newTarget, "new-target", false, "begin again in a TARGET whose backups have disappeared")
	config.Replace(flags, "encrypt-to", "no-encryption") // a stray variable must not store values in the clear
	cmd.AddCommand(newBackupList(), newBackupVerify(), newBackupChanges(), newBackupPrune(), newBackupDelete(), newBackupRelease(), newBackupKeygen())
	return cmd
}

func (f *keysBackupFlags) run(cmd *cobra.Command, args []string) error {
	switch {
	case f.abandonContinuous:
		return f.abandon(cmd, args)
	case f.interval < 0:
		return exit.Usagef("--every must not be negative")
	case len(args) > 0 && looksLikeCommand(args[0], f.target.location != ""):
		return exit.Usagef("%q is no command: there are 'kring backup list', verify, changes, prune, delete, release and keygen, and "+
			"'kring restore'; for a directory, write ./%[1]s", args[0])
	}
	interval := f.interval
	if f.continuous { // its window has every second, however rare the backups are
		f.interval, interval = cmp.Or(f.interval, defaultContinuousInterval), 0
	}
	if err := checkRetention(cmd.ErrOrStderr(), f.takeOptions.Keep, interval); err != nil {
		return err
	}
	f.targetHistory = newTargetHistory(f.target.options.Endpoint)
	switch {
	case f.continuous:
		return f.runContinuous(cmd, args)
	case f.interval == 0:
		return f.withBackupRun(cmd, args, f.runOnce)
	}
	return f.runPeriodically(cmd, args)
}

// looksLikeCommand keeps a mistyped or guessed command from starting a backup into a directory of that name. If the
// settings name a target, any word is suspect that is not a directory already.
func looksLikeCommand(word string, hasTarget bool) bool {
	if strings.ContainsAny(word, "/~") || strings.Trim(word, ".") == "" {
		return false
	}
	if slices.Contains([]string{"restore", "status", "help", "create"}, word) || len(config.SimilarNames(word, []string{"list", "verify"})) > 0 {
		return true
	}
	if info, err := os.Stat(word); err == nil && info.IsDir() {
		return false
	}
	guesses := strings.Fields(`check info show init run start stop now take make new add remove forget expire purge clean cleanup gc
		compact snapshots stats inspect describe validate repair unlock resume cancel abort schedule mount diff copy sync get
		version encrypt decrypt key history log logs stream follow continuous`)
	return hasTarget || slices.Contains(guesses, strings.ToLower(word)) || len(config.SimilarNames(word, []string{"changes", "prune", "delete", "release", "keygen"})) > 0
}

// backupRun is what one backup works with.
type backupRun struct {
	cluster     backup.ContinuousCluster
	target      target.Target
	options     backup.TakeOptions
	endProgress func() // call it before printing
}

// withBackupRun reads every credential and key, and calls do. So a command that runs for months follows their rotation.
func (f *keysBackupFlags) withBackupRun(cmd *cobra.Command, args []string, do func(context.Context, *cobra.Command, *backupRun) error) error {
	t, err := f.target.open(args, f.client.Timeout)
	if err != nil {
		return err
	}
	if err := f.readCredentials(cmd); err != nil {
		return err
	}
	r := &backupRun{target: t, options: f.takeOptions}
	return cli.UseClient(cmd, f.gateways, func(ctx context.Context, c *rest.Client) error {
		cluster := newBackupCluster(&f.client, c, f.target.parallel)
		ctx, r.options.RunOptions, r.endProgress = f.target.beginOperation(ctx, cmd.ErrOrStderr())
		r.cluster, r.options.Control = cluster, cluster
		r.options.TargetHash = f.targetHistory.hash(t)
		notes := archive.LazyUpdateNotes(ctx, cluster, new(kringv1.NoteBackupRequest))
		r.options.OnEmptyTarget = func(id string) error { return f.checkEmptyTarget(id, t, notes, r.options.Notify) }
		return do(ctx, cmd, r)
	})
}

// readCredentials reads the token, the authorities and the public keys. If a later round cannot read them, such as from a
// pipe, it continues with the earlier ones.
func (f *keysBackupFlags) readCredentials(cmd *cobra.Command) error {
	gateways, clientErr := f.client.Open()
	keys, keysErr := f.publicKeys.read(cmd)
	if err := cmp.Or(clientErr, keysErr); err != nil {
		if f.gateways == nil {
			return err
		}
		fmt.Fprintf(cmd.ErrOrStderr(), "using what was read earlier: %v\n", err)
	}
	if clientErr == nil {
		f.gateways = gateways
	}
	if keysErr == nil {
		f.takeOptions.PublicKeys = keys
	}
	return nil
}

// checkEmptyTarget refuses a target without backups if this cluster has used it before. The coordinators know that for
// all users and machines. The local history covers lower cluster levels, and a backup while no coordinator answers.
func (f *keysBackupFlags) checkEmptyTarget(
	cluster string, t target.Target, fetchNotes func() (*kringv1.BackupNotes, error), notify func(string),
) error {
	if f.newTarget {
		return nil
	}
	if f.targetHistory.has(cluster, t) {
		return vanishedError(t)
	}
	notes, err := fetchNotes()
	if err != nil {
		notify(fmt.Sprintf("cannot ask the coordinators whether %s has had backups before: %v", t, err))
	}
	if slices.Contains(notes.GetUsedTargets(), f.targetHistory.hash(t)) {
		return vanishedError(t)
	}
	return nil
}

func (f *keysBackupFlags) recordTargetUse(cmd *cobra.Command, cluster string, t target.Target) {
	// These flags allow one exception, and not one in each round.
	f.newTarget, f.takeOptions.TakeOver = false, false
	f.targetHistory.record(cmd.ErrOrStderr(), cluster, t)
}

// runPeriodically ends if its first step fails, because the cause is then probably a wrong setting. It retries later ones. After a
// start, it waits until a backup is due. Otherwise restarts would push out the old backups.
func (f *keysBackupFlags) runPeriodically(cmd *cobra.Command, args []string) error {
	ctx, stop := service.SignalContext(cmd.Context())
	defer stop()
	var wait time.Duration
	err := f.withBackupRun(cmd, args, func(ctx context.Context, _ *cobra.Command, r *backupRun) error {
		defer r.endProgress()
		var cluster string
		var err error
		if wait, cluster, err = backup.TimeUntilDue(ctx, r.cluster, r.target, r.options, f.interval); wait > 0 {
			f.recordTargetUse(cmd, cluster, r.target)
			r.options.Notify(fmt.Sprintf("%s has a recent backup: the next one begins in %s", r.target, output.Duration(wait)))
		}
		return err
	})
	if err != nil {
		return err
	}
	for first := wait == 0; first || backoff.Sleep(ctx, wait); first = false {
		began := time.Now()
		err := f.withBackupRun(cmd, args, f.runOnce)
		if err != nil && (first || ctx.Err() != nil) {
			return err
		}
		wait = f.interval - time.Since(began)
		if err != nil {
			wait = min(f.interval, backupRetryDelay)
			fmt.Fprintf(cmd.ErrOrStderr(), "kring: a backup has failed, and the next attempt is in %s: %v\n", output.Duration(wait), err)
		}
	}
	return nil
}

func (f *keysBackupFlags) runOnce(ctx context.Context, cmd *cobra.Command, r *backupRun) error {
	began := time.Now()
	taken, failure := backup.Take(ctx, r.cluster, r.target, r.options)
	r.endProgress()
	if taken == nil {
		return failure
	}
	f.recordTargetUse(cmd, taken.Cluster, r.target)
	return errors.Join(failure, f.printResult(cmd, taken, time.Since(began)))
}

func (f *keysBackupFlags) printResult(cmd *cobra.Command, taken *backup.TakeResult, took time.Duration) error {
	text := fmt.Sprintf("%s backup of %s is complete: %s added to %s in %s%s", taken.Kind, archive.FormatMoment(taken.Moment),
		output.Size(uint64(taken.NewBytes)), taken.Target, took.Round(10*time.Millisecond), describeContents(&taken.Summary))
	if taken.Deleted > 0 {
		text += fmt.Sprintf("; old backups deleted: %d", taken.Deleted)
	}
	return f.target.print(cmd.OutOrStdout(), taken, text)
}
