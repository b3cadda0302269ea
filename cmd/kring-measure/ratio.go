package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/service"
)

const ratioHelp = `Compare the read throughput of two URLs. The command alternates between them with the same closed
loop, and prints each round's ratio and the median. {key} in a URL's path stands for a random one of the keys that
'kring bench load' writes.

For example, to compare a gateway with a bare HTTP handler:

  kring-measure handler --http 127.0.0.1:9090 &
  kring-measure ratio --a 'http://127.0.0.1:8080/v1/kv/{key}' \
      --b 'http://127.0.0.1:9090/v1/kv/{key}'`

func newRatio() *cobra.Command {
	var (
		a, b        string
		connections int
		keys        bench.Keys
		config      bench.RatioConfig
		format      string
	)
	cmd := &cobra.Command{
		Use: "ratio", Short: "Compare the read throughput of two URLs", Long: ratioHelp,
		Args: cli.RangeArgs(0, 0, "flags only"),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			targetA, err := bench.NewURL(a, connections)
			if err != nil {
				return exit.Usagef("--a: %w", err)
			}
			targetB, err := bench.NewURL(b, connections)
			if err != nil {
				return exit.Usagef("--b: %w", err)
			}
			if config.Workload, err = bench.NewMix(bench.MixConfig{Workload: "get", Keys: keys, Seed: 1}); err != nil {
				return exit.With(exit.Usage, err)
			}
			defer func() { err = errors.Join(err, targetA.Close(), targetB.Close()) }()
			ctx, stop := service.SignalContext(cmd.Context())
			defer stop()
			config.A, config.B, config.Workers = targetA, targetB, connections
			text := cmd.OutOrStdout()
			if format != output.JSON {
				config.OnRound = func(r bench.Round) {
					fmt.Fprintf(text, "round %d: a %.0f/s, b %.0f/s, ratio %.3f (generator at %.0f%% of its CPU)\n",
						r.Number, r.A, r.B, r.Ratio, 100*r.CPU)
				}
			}
			ratios, err := bench.Ratio(ctx, config)
			if err != nil {
				return err
			}
			if format == output.JSON {
				return output.WriteJSON(text, ratios)
			}
			_, err = fmt.Fprintf(text, "median ratio a/b: %.3f\n", ratios.Median)
			return err
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&a, "a", cli.DefaultAddr+"/v1/kv/{key}", "URL to measure")
	flags.StringVar(&b, "b", "http://127.0.0.1:9090/v1/kv/{key}", "URL of the baseline")
	flags.IntVar(&connections, "connections", 64, "connections to each URL")
	flags.DurationVar(&config.Duration, "duration", 5*time.Second, "duration of each measurement")
	flags.DurationVar(&config.WarmUp, "warm-up", 500*time.Millisecond, "warm-up time before each measurement")
	flags.IntVar(&config.Rounds, "rounds", 3, "number of measurements of each URL")
	flags.Uint64Var(&keys.Count, "keys", 100_000, "number of keys for {key}")
	flags.StringVar(&keys.Prefix, "key-prefix", bench.DefaultKeyPrefix, "prefix of every key")
	cli.OutputFlag(cmd, &format)
	return cmd
}

func newHandler() *cobra.Command {
	var (
		address  string
		size     int
		insecure bool
	)
	cmd := &cobra.Command{
		Use: "handler", Short: "Serve one value from memory, as a baseline for a gateway",
		Args: cli.RangeArgs(0, 0, "flags only"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			listener, err := service.Listen(address, insecure)
			if err != nil {
				return exit.With(exit.Usage, err)
			}
			if size < 0 {
				return exit.Usagef("--value-size %d: must be 0 or more", size)
			}
			fmt.Fprintf(cmd.OutOrStdout(), "serving %d bytes on http://%s/v1/kv/\n", size, listener.Addr())
			ctx, stop := service.SignalContext(cmd.Context())
			defer stop()
			return serveUntil(ctx, listener, bench.NewBareHandler(size))
		},
	}
	cmd.Flags().StringVar(&address, "http", "127.0.0.1:9090", "IP:PORT to listen on")
	cmd.Flags().IntVar(&size, "value-size", 128, "value size in bytes")
	config.MarkSizeFlags(cmd.Flags(), "value-size")
	cmd.Flags().BoolVar(&insecure, "insecure", false, "allow other machines to connect")
	return cmd
}

// serveUntil serves HTTP until ctx ends.
func serveUntil(ctx context.Context, l net.Listener, h http.Handler) error {
	server := &http.Server{Handler: h, ReadHeaderTimeout: 10 * time.Second}
	stop := context.AfterFunc(ctx, func() { server.Close() })
	defer stop()
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve: %w", err)
	}
	return nil
}
