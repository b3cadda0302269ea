package main

import (
	"cmp"
	"context"
	"encoding/base64"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/cmd/internal/service"
	"github.com/kringdb/kring/ring"
)

// Defaults of --timeout.
const (
	callTimeout = 10 * time.Second // of one request
	waitTimeout = time.Minute      // of wait
)

// clientFlags are the flags of every command that sends requests to a gateway.
type clientFlags struct {
	addresses     []string
	timeout       time.Duration
	ca, tokenFile string
}

func (f *clientFlags) register(cmd *cobra.Command) { f.registerWith(cmd, callTimeout) }

func (f *clientFlags) registerWith(cmd *cobra.Command, timeout time.Duration) {
	cmd.Flags().StringSliceVar(&f.addresses, "addr", []string{cli.DefaultAddr},
		"gateways, separated by commas; tried in turn")
	cmd.Flags().DurationVar(&f.timeout, "timeout", timeout, "how long to wait")
	cli.SecretFlags(cmd, &f.ca, &f.tokenFile)
}

// call calls do with a client, for at most --timeout. It sets the exit codes of the errors.
func (f *clientFlags) call(cmd *cobra.Command, do func(ctx context.Context, c *rest.Client) error) error {
	return f.session(cmd, func(ctx context.Context, c *rest.Client) error {
		ctx, cancel := context.WithTimeout(ctx, f.timeout)
		defer cancel()
		return do(ctx, c)
	})
}

// session is call without the time limit. The caller applies --timeout to each of its requests.
func (f *clientFlags) session(cmd *cobra.Command, do func(ctx context.Context, c *rest.Client) error) error {
	c, err := f.open()
	if err != nil {
		return err
	}
	return useClient(cmd, c, do)
}

// open reads the token and the authorities, and returns a client. All its errors are usage errors.
func (f *clientFlags) open() (*rest.Client, error) {
	if f.timeout <= 0 {
		return nil, exit.Usagef("--timeout %s: must be above 0", f.timeout)
	}
	options, err := rest.ReadOptions(f.ca, f.tokenFile)
	if err != nil {
		return nil, exit.With(exit.Usage, err)
	}
	c, err := rest.NewWith(f.addresses, options)
	return c, exit.With(exit.Usage, err)
}

// useClient calls do until a signal comes, and then closes the client's connections. It sets the exit codes of the errors.
func useClient(cmd *cobra.Command, c *rest.Client, do func(ctx context.Context, c *rest.Client) error) error {
	defer c.Close()
	ctx, stop := service.UntilSignal(cmd.Context())
	defer stop()
	if err := do(ctx, c); err != nil {
		if code := exit.Code(err); code != exit.Failed {
			return err
		}
		return exit.With(rest.ExitCode(err), err)
	}
	return nil
}

// keyFlags select how a key is written on the command line.
type keyFlags struct{ base64 bool }

func (f *keyFlags) register(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.base64, "key-base64", false, "KEY is in base64 (standard or URL alphabet), for any bytes")
}

func (f *keyFlags) key(argument string) ([]byte, error) {
	key := []byte(argument)
	if f.base64 {
		var err error
		if key, err = decodeBase64(argument); err != nil {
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

// decodeBase64 accepts both alphabets, with or without padding.
func decodeBase64(s string) ([]byte, error) {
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

// within calls do with a timeout.
func within[T any](ctx context.Context, timeout time.Duration, do func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return do(ctx)
}
