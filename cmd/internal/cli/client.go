package cli

import (
	"cmp"
	"context"
	"encoding/base64"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/cmd/internal/service"
	"github.com/kringdb/kring/ring"
)

// Defaults of --timeout.
const (
	CallTimeout = 10 * time.Second // limits one request
	WaitTimeout = time.Minute      // limits kring wait
)

// ClientFlags are the flags of every command that sends requests to a gateway.
type ClientFlags struct {
	Addresses     []string
	Timeout       time.Duration
	CA, TokenFile string
}

// Register adds the flags, with the timeout of one request.
func (f *ClientFlags) Register(cmd *cobra.Command) { f.RegisterWithTimeout(cmd, CallTimeout) }

// RegisterWithTimeout adds the flags, with this default of --timeout.
func (f *ClientFlags) RegisterWithTimeout(cmd *cobra.Command, timeout time.Duration) {
	cmd.Flags().StringSliceVar(&f.Addresses, "addr", []string{DefaultAddr},
		"gateways, separated by commas; tried in turn")
	cmd.Flags().DurationVar(&f.Timeout, "timeout", timeout, "how long to wait")
	SecretFlags(cmd, &f.CA, &f.TokenFile)
}

// Call calls do with a client, for at most --timeout. It sets the exit codes of the errors.
func (f *ClientFlags) Call(cmd *cobra.Command, do func(ctx context.Context, c *rest.Client) error) error {
	return f.WithClient(cmd, func(ctx context.Context, c *rest.Client) error {
		ctx, cancel := context.WithTimeout(ctx, f.Timeout)
		defer cancel()
		return do(ctx, c)
	})
}

// WithClient is Call without the time limit. The caller applies --timeout to each of its requests.
func (f *ClientFlags) WithClient(cmd *cobra.Command, do func(ctx context.Context, c *rest.Client) error) error {
	c, err := f.Open()
	if err != nil {
		return err
	}
	return UseClient(cmd, c, do)
}

// WaitContext returns the context of a command that waits for a long task. A --timeout that the user has set limits
// the whole wait. Its default limits only each request.
func (f *ClientFlags) WaitContext(ctx context.Context, cmd *cobra.Command) (context.Context, context.CancelFunc) {
	if cmd.Flags().Changed("timeout") {
		return context.WithTimeout(ctx, f.Timeout)
	}
	return context.WithCancel(ctx)
}

// Open reads the token and the authorities, and returns a client. All its errors are usage errors.
func (f *ClientFlags) Open() (*rest.Client, error) {
	if f.Timeout <= 0 {
		return nil, exit.Usagef("--timeout %s: must be above 0", f.Timeout)
	}
	options, err := rest.ReadOptions(f.CA, f.TokenFile)
	if err != nil {
		return nil, exit.With(exit.Usage, err)
	}
	c, err := rest.NewWithOptions(f.Addresses, options)
	return c, exit.With(exit.Usage, err)
}

// UseClient calls do until a signal comes, and then closes the client's connections. It sets the exit codes of the errors.
func UseClient(cmd *cobra.Command, c *rest.Client, do func(ctx context.Context, c *rest.Client) error) error {
	defer c.Close()
	ctx, stop := service.SignalContext(cmd.Context())
	defer stop()
	if err := do(ctx, c); err != nil {
		if code := exit.Code(err); code != exit.Failed {
			return err
		}
		return exit.With(rest.ExitCode(err), err)
	}
	return nil
}

// KeyFlags select how a key is written on the command line.
type KeyFlags struct{ base64 bool }

// Register adds --key-base64.
func (f *KeyFlags) Register(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.base64, "key-base64", false, "KEY is in base64 (standard or URL alphabet), for any bytes")
}

// Key returns the key that an argument means. Its errors are usage errors.
func (f *KeyFlags) Key(argument string) ([]byte, error) {
	key := []byte(argument)
	if f.base64 {
		var err error
		if key, err = DecodeBase64(argument); err != nil {
			return nil, exit.Usagef("key %q is not base64: %w", argument, err)
		}
	}
	if len(key) == 0 {
		return nil, exit.Usagef("the key is empty: give 1 to %d bytes", ring.MaxKeyBytes)
	}
	if len(key) > ring.MaxKeyBytes {
		return nil, exit.Usagef("the key has %d bytes: at most %d", len(key), ring.MaxKeyBytes)
	}
	return key, nil
}

// DecodeBase64 accepts both alphabets, with or without padding.
func DecodeBase64(s string) ([]byte, error) {
	var first error
	for _, encoding := range []*base64.Encoding{
		base64.StdEncoding, base64.RawStdEncoding, base64.URLEncoding, base64.RawURLEncoding,
	} {
		b, err := encoding.DecodeString(s)
		if err == nil {
			return b, nil
		}
		first = cmp.Or(first, err)
	}
	return nil, first
}

// CallWithTimeout calls do with a timeout.
func CallWithTimeout[T any](ctx context.Context, timeout time.Duration, do func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return do(ctx)
}
