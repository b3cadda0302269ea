package keys

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/records/redis"
	"github.com/kringdb/kring/cmd/internal/rest"
)

// sourceFlags are the flags of an import from Redis.
type sourceFlags struct {
	rate                            uint
	match                           []string
	sourceCA, sourceCert, sourceKey string
}

func (f *sourceFlags) registerSource(flags *pflag.FlagSet) {
	flags.StringArrayVar(&f.match, "match", nil, "Redis: only the keys that match this pattern of SCAN, such as 'shop:*'; can be repeated")
	flags.UintVar(&f.rate, "rate", 0, "Redis: maximum keys and elements to read per second; 0: no limit")
	flags.StringVar(&f.sourceCA, "source-ca", "", "Redis: file with the authority of its certificate; empty: those of the system")
	flags.StringVar(&f.sourceCert, "source-cert", "", "Redis: file with a client certificate")
	flags.StringVar(&f.sourceKey, "source-key", "", "Redis: file with the key of --source-cert")
}

func (f *sourceFlags) tlsConfig() (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if f.sourceCA != "" {
		text, err := os.ReadFile(f.sourceCA)
		if err != nil {
			return nil, fmt.Errorf("--source-ca: %w", err)
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("--source-ca: %s has no certificate in the PEM format", f.sourceCA)
		}
	}
	if f.sourceCert+f.sourceKey != "" {
		pair, err := tls.LoadX509KeyPair(f.sourceCert, cmp.Or(f.sourceKey, f.sourceCert))
		if err != nil {
			return nil, fmt.Errorf("--source-cert and --source-key: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}

// redisSource returns the source of a URL.
func (f *importFlags) redisSource(url string) (*redis.Source, error) {
	address, err := redis.ParseURL(url)
	if err != nil {
		return nil, err
	}
	if !address.TLS && f.sourceCA+f.sourceCert != "" {
		return nil, errors.New("--source-ca and --source-cert are for TLS: write rediss://")
	}
	address.Password = cmp.Or(address.Password, os.Getenv("REDISCLI_AUTH"))
	config, err := f.tlsConfig()
	return &redis.Source{
		Address: address, TLSConfig: config, Prefix: f.Prefix, Rate: int(min(f.rate, math.MaxInt32)), Timeout: f.Timeout, Notice: f.Notice,
		Match: f.match,
	}, err
}

func (f *importFlags) runRedis(cmd *cobra.Command, url string) error {
	source, err := f.redisSource(url)
	if err != nil {
		return exit.With(exit.Usage, err)
	}
	return f.WithClient(cmd, func(ctx context.Context, c *rest.Client) error {
		i := f.newImport(c)
		switch {
		case f.dryRun:
			return i.PreviewRedis(ctx, source, f.report.printLine)
		case f.compare:
			return f.newComparison(i).CompareRedis(ctx, source)
		}
		return i.RunRedis(ctx, source, f.report.printLine)
	})
}
