package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/internal/redact"
)

const probeHelp = `Ask members on this machine whether they are ready, for the health check of a container or a supervisor. The exit code
is 0 if all that answer are ready, and 1 otherwise.

ADDRESS is the member's --metrics, or --http or --https of a gateway. In a container whose main process is a member,
the default is the address in that member's flags, environment and settings file. Elsewhere, the command asks at the
default ports of all roles. It accepts any certificate, because it sends nothing secret.`

const probeExamples = `  kring probe
  kring probe 127.0.0.1:7203
  kring probe --live https://127.0.0.1:8443`

// probeAddresses are the default ports of --metrics and --http, and the port of --https in the examples.
var probeAddresses = []string{coordinatorMetrics, nodeMetrics, gatewayHTTP, "127.0.0.1:8443"}

const maxProbeText = 512 // bytes of an answer that are shown

func newProbe() *cobra.Command {
	var (
		live    bool
		timeout time.Duration
	)
	cmd := &cobra.Command{
		Use: "probe [ADDRESS]", Short: "Check whether a member on this machine is ready", Long: probeHelp, Example: probeExamples,
		Args: cli.RangeArgs(0, 1, "at most one ADDRESS"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if timeout <= 0 {
				return exit.Usagef("--timeout %s: must be above 0", timeout)
			}
			path := "/readyz?exclude=restore" // a supervisor must not replace the gateway that a restore uses
			if live {
				path = "/livez"
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
			defer cancel()
			if len(args) == 0 {
				var err error
				if args, err = defaultProbeAddresses(mainProcessDir); err != nil {
					return err
				}
			}
			return probeAll(ctx, cmd.OutOrStdout(), args, path)
		},
	}
	cmd.Flags().BoolVar(&live, "live", false, "ask only whether the member runs")
	cmd.Flags().DurationVar(&timeout, "timeout", 2*time.Second, "how long to wait")
	return cmd
}

// probeAll asks at every address. It returns an error if a member that answers is not ready, or if none answers.
func probeAll(ctx context.Context, w io.Writer, addresses []string, path string) error {
	client := &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		TLSClientConfig:   &tls.Config{InsecureSkipVerify: true}, //nolint:gosec // it sends nothing secret, and must work without the CA
	}}
	var silent, unready []error
	answered := 0
	for _, address := range addresses {
		text, ready, err := probe(ctx, client, address, path)
		switch {
		case err != nil:
			silent = append(silent, err)
			continue
		case !ready:
			unready = append(unready, errors.New(text))
		}
		answered++
		if ready {
			if _, err := fmt.Fprintln(w, text); err != nil {
				return err
			}
		}
	}
	if answered == 0 {
		return errors.Join(silent...)
	}
	return errors.Join(unready...)
}

// probe asks one member, over HTTP and then over HTTPS unless the address says which. It returns an error if none answers.
func probe(ctx context.Context, client *http.Client, address, path string) (text string, ready bool, err error) {
	address = redact.Address(address) // probes need no token
	bases := []string{strings.TrimSuffix(address, "/")}
	if !strings.Contains(address, "://") {
		if _, _, err := net.SplitHostPort(address); err != nil {
			return "", false, exit.Usagef("%q: write IP:PORT or a URL", address)
		}
		bases = []string{"http://" + address, "https://" + address}
	}
	var failures []error
	for _, base := range bases {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, base+path, nil)
		if err != nil {
			return "", false, exit.With(exit.Usage, err)
		}
		response, err := client.Do(request)
		if err != nil {
			failures = append(failures, err)
			continue
		}
		body, err := io.ReadAll(io.LimitReader(response.Body, maxProbeText))
		if err := errors.Join(err, response.Body.Close()); err != nil {
			return "", false, fmt.Errorf("%s: %w", base, err)
		}
		if response.StatusCode == http.StatusBadRequest && len(bases) > 1 { // it serves HTTPS
			failures = append(failures, fmt.Errorf("%s: %s", base, response.Status))
			continue
		}
		ready = response.StatusCode == http.StatusOK
		return fmt.Sprintf("%s: %s", base, output.Printable(strings.Join(strings.Fields(string(body)), " "))), ready, nil
	}
	return "", false, errors.Join(failures...)
}
