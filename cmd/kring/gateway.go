package main

import (
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/member"
	"github.com/kringdb/kring/cmd/internal/resources"
	"github.com/kringdb/kring/gateway"
)

const gatewayHelp = `Run a gateway, which serves REST. It caches the partition map and sends each request directly to the right node, so it
also serves while no coordinator runs. A gateway stores nothing. Run as many as you like.

/metrics, /livez and /readyz are served at --http too. With --redis or --redis-tls, the gateway also serves Redis's protocol.

With --zone, a read of one key goes to a copy in that zone. If that copy cannot prove that it is current, the primary answers. So no
guarantee changes. 'kring top' shows the share of such near reads.`

const gatewayExamples = `  kring gateway --id g1
  kring gateway --id g1 --zone us-east
  kring gateway --id g1 --insecure --http 10.0.0.9:8080 --gossip 10.0.0.9:7302 \
      --join 10.0.0.1:7102,10.0.0.2:7102,10.0.0.3:7102 \
      --allow-host kv.example.org`

func newGateway() *cobra.Command {
	var (
		flags   memberFlags
		http    httpFlags
		zone    gatewayZoneFlags
		metrics string
	)
	cmd := &cobra.Command{
		Use:     "gateway",
		Short:   "Run a gateway",
		Long:    gatewayHelp,
		Example: gatewayExamples,
		Args:    cli.RangeArgs(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := zone.check(); err != nil {
				return err
			}
			common, err := flags.commonConfig(cmd, identity.Gateway, func() (string, error) { return "", nil })
			if err != nil {
				return err
			}
			c := member.GatewayConfig{CommonConfig: common, HTTP: *http.config(), Metrics: metrics}
			resources.TuneGC(resources.GatewayGCPercent)
			resources.ReserveOffHeap(c.OffHeapBytes())
			return runMember(cmd, &common, c.HTTP.ShutdownDelay, func() (*member.Member, error) {
				c.HTTP.Zone = zone.resolveZone(cmd.Context(), common.Logger, zone.fetchKubernetesZone)
				return member.NewGateway(c)
			})
		},
	}
	flags.register(cmd, gatewayGossip)
	http.register(cmd, gatewayHTTP)
	zone.register(cmd.Flags())
	flags.audit.register(cmd.Flags())
	// The flag is not named --metrics, because a settings file may set that for all members of a machine.
	cmd.Flags().StringVar(&metrics, "metrics-listen", "", "IP:PORT that also serves /metrics, without a token, as --metrics of a node does; empty: none")
	flags.pprofFlag(cmd.Flags(), "--http and --https")
	return cmd
}

// shutdownDelay is the default of --shutdown-delay. Kubernetes sends new connections to a gateway for about a second after
// SIGTERM.
const shutdownDelay = 3 * time.Second

// httpFlags are the flags of a gateway, whether it runs alone or in a node.
type httpFlags struct{ member.HTTP }

func (f *httpFlags) register(cmd *cobra.Command, listen string) {
	what := "IP:PORT for REST"
	flags := cmd.Flags()
	if listen == "" {
		flags.StringVar(&f.Listen, "http", listen, what+"; empty: no gateway in this process")
	} else {
		flags.StringVar(&f.Listen, "http", listen, what+"; empty: only --https")
		config.MayBeEmpty(flags, "http")
	}
	flags.StringVar(&f.Advertise, "advertise-http", "", "IP:PORT or NAME:PORT at which others reach --http, if different")
	registerRequestFlags(flags, &f.HTTP)
	registerRedisFlags(flags, &f.Redis)
	flags.StringVar(&f.DevSocket, devSocketFlag, "", "socket of the kring dev that starts this gateway")
	flags.Lookup(devSocketFlag).Hidden = true
	flags.StringVar(&f.ListenTLS, "https", "", "IP:PORT for REST over HTTPS; empty: none")
	flags.StringVar(&f.Certificate, "https-cert", "",
		"PEM file with a certificate for --https, read again when it changes; empty: the gateway issues its own")
	flags.StringVar(&f.Key, "https-key", "", "PEM file with the key of --https-cert, read again when it changes; empty: --https-cert has the key")
	flags.StringSliceVar(&f.IssueFor, "https-issue-for", nil,
		"with --https-cert and --identity: host names for which the gateway still issues its own certificate")
	flags.BoolVar(&f.InsecureHTTP, "insecure-http", false,
		"with --identity: allow other machines to use --http and --redis, which are not encrypted, such as a proxy that serves TLS")
	flags.DurationVar(&f.ShutdownDelay, "shutdown-delay", shutdownDelay,
		"continue to serve requests for this time after SIGTERM, while /readyz returns 503, so that load balancers change to another gateway")
}

func (f *httpFlags) config() *member.HTTP {
	c := f.HTTP
	c.Version = versionName()
	return &c
}

const devSocketFlag = "dev-socket"

// registerRequestFlags registers what clients may send. kring dev has these flags too.
func registerRequestFlags(flags *pflag.FlagSet, f *member.HTTP) {
	flags.StringSliceVar(&f.AllowedHosts, "allow-host", nil,
		"host names that clients may use, besides localhost, IP addresses and the name in --advertise-http; * for any")
	flags.StringSliceVar(&f.AllowedOrigins, "allow-origin", nil,
		"origins whose web pages may use this gateway (CORS), such as https://app.example.org; * allows any page to use keys")
	flags.StringSliceVar(&f.TrustedProxies, "trusted-proxy", nil,
		"addresses or ranges of proxies, such as 10.0.0.0/8; behind them, X-Forwarded-For tells clients without a token apart")
	flags.Int64Var(&f.MaxValueBytes, "max-value-bytes", gateway.DefaultConfig().MaxValueBytes,
		fmt.Sprintf("largest value, at most %dM", maxValueBytes>>20))
	config.MarkSizeFlags(flags, "max-value-bytes")
}

// requestArgs returns the arguments with which kring dev passes registerRequestFlags and its socket on to a gateway.
func requestArgs(f *member.HTTP) []string {
	args := []string{"--max-value-bytes", strconv.FormatInt(f.MaxValueBytes, 10)}
	for _, name := range f.AllowedHosts {
		args = append(args, "--allow-host", name)
	}
	for _, origin := range f.AllowedOrigins {
		args = append(args, "--allow-origin", origin)
	}
	for _, proxy := range f.TrustedProxies {
		args = append(args, "--trusted-proxy", proxy)
	}
	if f.DevSocket != "" {
		args = append(args, "--"+devSocketFlag, f.DevSocket)
	}
	return args
}
