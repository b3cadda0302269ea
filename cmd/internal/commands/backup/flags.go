package backup

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/crypt"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
)

const maxParallel = 16

// registerS3 adds the flags that say how a bucket is reached.
func registerS3(cmd *cobra.Command, o *target.Options) {
	flags := cmd.Flags()
	flags.StringVar(&o.Endpoint, "s3-endpoint", "", "URL of the S3 server (default: AWS_ENDPOINT_URL, the profile's, or Amazon's)")
	flags.StringVar(&o.Region, "s3-region", "", "region of the bucket (default: AWS_REGION, the profile's, or the server's answer)")
	flags.StringVar(&o.Addressing, "s3-addressing", "", "path (HOST/BUCKET), virtual (BUCKET.HOST), or auto (default: the profile's, or auto)")
	flags.BoolVar(&o.UseCloudRole, "s3-role", false, "ask the cloud for the credentials of this machine or pod")
	flags.StringVar(&o.SSE, "s3-sse", "", "ask the server to encrypt uploads: AES256 or aws:kms")
	flags.StringVar(&o.KMSKey, "s3-kms-key", "", "ID of the key for --s3-sse aws:kms")
}

// publicKeyFlag is --encrypt-to.
type publicKeyFlag struct{ items []string }

func (f *publicKeyFlag) register(cmd *cobra.Command) {
	cmd.Flags().StringSliceVar(&f.items, "encrypt-to", nil, "encrypt to these public keys (age1…), or to those in these files")
}

func (f *publicKeyFlag) read(cmd *cobra.Command) (crypt.PublicKeys, error) {
	if cmd.Flags().Changed("encrypt-to") && len(f.items) == 0 {
		return crypt.PublicKeys{}, exit.Usagef("--encrypt-to is empty: give a public key from 'kring backup keygen'")
	}
	keys, err := crypt.ReadPublicKeys(f.items)
	if err != nil {
		return keys, exit.Usagef("--encrypt-to: %w", err)
	}
	return keys, nil
}

// secretKeyFlag is --decrypt-with.
type secretKeyFlag struct{ paths []string }

func (f *secretKeyFlag) register(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar(&f.paths, "decrypt-with", nil, "file with the secret key of an encrypted backup; may be repeated")
}

func (f *secretKeyFlag) read() (crypt.SecretKeys, error) {
	keys, err := crypt.ReadSecretKeys(f.paths)
	if err != nil {
		return keys, exit.Usagef("--decrypt-with: %w", err)
	}
	return keys, nil
}

// targetFlags are the flags of every command that reads or writes backups of the keys.
type targetFlags struct {
	location   string
	options    target.Options
	parallel   int
	format     string
	secret     secretKeyFlag // registered only by commands that read keys
	secretKeys crypt.SecretKeys
}

func (f *targetFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.location, "backup-target", "", "TARGET, for the environment and the settings file")
	registerS3(cmd, &f.options)
	flags.IntVar(&f.parallel, "parallel", 4, fmt.Sprintf("requests at a time, 1 to %d", maxParallel))
	cli.OutputFlag(cmd, &f.format)
}

// openExisting is open for a command that takes no backup.
func (f *targetFlags) openExisting(args []string, timeout time.Duration) (_ target.Target, err error) {
	if f.secretKeys, err = f.secret.read(); err != nil {
		return nil, err
	}
	f.options.OnlyExisting = true
	return f.open(args, timeout)
}

// print writes a result as JSON or as text.
func (f *targetFlags) print(w io.Writer, result any, text string) error {
	if f.format == output.JSON {
		return output.WriteJSON(w, result)
	}
	_, err := fmt.Fprintln(w, text)
	return err
}

// open checks the flags and returns the target. All its errors are usage errors.
func (f *targetFlags) open(args []string, timeout time.Duration) (target.Target, error) {
	if len(args) > 0 {
		f.location = args[0]
	}
	switch err := output.CheckFormat(f.format, output.Table, output.JSON); {
	case err != nil:
		return nil, exit.With(exit.Usage, err)
	case f.location == "":
		return nil, exit.Usagef("TARGET is missing: give a directory or s3://BUCKET/PREFIX")
	case f.parallel < 1 || f.parallel > maxParallel:
		return nil, exit.Usagef("--parallel %d: give 1 to %d", f.parallel, maxParallel)
	case timeout <= 0:
		return nil, exit.Usagef("--timeout %s: must be above 0", timeout)
	}
	f.options.Timeout = timeout
	t, err := target.Open(f.location, f.options)
	return t, exit.With(exit.Usage, err)
}

// beginOperation prepares one operation, which shows its progress and reports a signal as an interruption. The caller must call
// end before it prints the result.
func (f *targetFlags) beginOperation(parent context.Context, w io.Writer) (_ context.Context, _ archive.RunOptions, end func()) {
	p := &phaseProgress{Progress: cli.NewProgress(w)}
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(parent))
	stop := context.AfterFunc(parent, func() { cancel(exit.ErrInterrupted) })
	return ctx, archive.RunOptions{Parallel: f.parallel, Notify: p.printMessage, Progress: p.showProgress, SecretKeys: f.secretKeys}, func() {
		stop()
		cancel(nil)
		p.Erase()
	}
}

// phaseProgress shows the progress of work in several phases.
type phaseProgress struct {
	cli.Progress

	mu    sync.Mutex
	phase string
	// The remaining time follows from the speed since samples[0]. The limit for transfers changes that speed.
	samples [2]progressSample
}

type progressSample struct {
	at   time.Time
	done int64
}

func (p *phaseProgress) printMessage(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.Println(text)
}

func (p *phaseProgress) showProgress(phase string, done, total int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := progressSample{time.Now(), done}
	if phase != p.phase {
		p.phase, p.samples = phase, [2]progressSample{now, now}
	} else if now.at.Sub(p.samples[1].at) > 10*time.Second && done-p.samples[1].done > total/50 {
		p.samples = [2]progressSample{p.samples[1], now}
	}
	p.Report(now.at, func() string {
		text := fmt.Sprintf("%s: %d%%", phase, 100*done/max(total, 1))
		if from := p.samples[0]; done > from.done {
			text += ", " + output.Duration(time.Duration(float64(now.at.Sub(from.at))*float64(total-done)/float64(done-from.done))) + " left"
		}
		return text
	})
}
