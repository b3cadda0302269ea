package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/kringdb/kring/internal/tlsio"
)

// Security says how a client proves what it may do, and how it recognizes the cluster. The zero value uses plain
// connections.
type Security struct {
	// CAFile is the file ca.pem that 'kring certs new' wrote. With it, all connections are encrypted. The client reads it
	// again for new connections. Empty: connections are plain.
	CAFile string
	// Token returns the token to send with requests; nil: none. It is sent over encrypted connections only.
	Token func() string
}

// FromEnvironment returns a Config for the cluster that the environment names, as the command line does: KRING_ADDR has
// addresses of gateways, separated by commas, KRING_CA the file ca.pem, and KRING_TOKEN a token or KRING_TOKEN_FILE its
// file.
func FromEnvironment() Config {
	addresses := strings.FieldsFunc(os.Getenv("KRING_ADDR"), func(r rune) bool { return r == ',' || r == ' ' })
	if len(addresses) == 0 {
		addresses = []string{"http://127.0.0.1:8080"}
	}
	return Config{Seeds: StaticSeeds(addresses...), Security: Security{CAFile: os.Getenv("KRING_CA"), Token: environmentToken}}
}

func environmentToken() string {
	if token := os.Getenv("KRING_TOKEN"); token != "" {
		return token
	}
	if path := os.Getenv("KRING_TOKEN_FILE"); path != "" {
		if text, err := os.ReadFile(path); err == nil { // otherwise the cluster's refusal says that a token is needed
			return strings.TrimSpace(string(text))
		}
	}
	return ""
}

// loadCAPool reads the file of certificates.
func (s *Security) loadCAPool() (*x509.CertPool, error) {
	text, err := os.ReadFile(s.CAFile)
	if err != nil {
		return nil, fmt.Errorf("client: authorities: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("client: %s has no certificate: give ca.pem, which 'kring certs new' wrote", s.CAFile)
	}
	return pool, nil
}

// DialOptions returns the options for gRPC connections to members.
func (s Security) DialOptions() ([]grpc.DialOption, error) {
	if s.CAFile == "" {
		return nil, nil
	}
	if _, err := s.loadCAPool(); err != nil {
		return nil, err
	}
	options := []grpc.DialOption{grpc.WithTransportCredentials(tlsio.Credentials(credentials.NewTLS(&tls.Config{
		MinVersion: tls.VersionTLS13, ServerName: "kring",
		InsecureSkipVerify: true, //nolint:gosec // VerifyConnection checks the member's role; certificates name no addresses
		VerifyConnection:   s.verify,
	})))}
	if s.Token != nil {
		options = append(options, grpc.WithPerRPCCredentials(tokenCredentials(s.Token)))
	}
	return options, nil
}

// verify checks that a coordinator or a node of the cluster has answered.
func (s Security) verify(state tls.ConnectionState) error {
	pool, err := s.loadCAPool()
	if err != nil {
		return err
	}
	leaf := state.PeerCertificates[0]
	if _, err := leaf.Verify(x509.VerifyOptions{Roots: pool, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}); err != nil {
		return err
	}
	for _, u := range leaf.URIs {
		if u.Scheme == "kring" && slices.Contains([]string{"coordinator", "node"}, u.Host) {
			return nil
		}
	}
	return errors.New("what answers at this address is no coordinator or node")
}

// tokenCredentials sends a token with each call.
type tokenCredentials func() string

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (t tokenCredentials) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	if token := t(); token != "" {
		return map[string]string{"authorization": "Bearer " + token}, nil
	}
	return nil, nil
}

// RequireTransportSecurity implements credentials.PerRPCCredentials.
func (tokenCredentials) RequireTransportSecurity() bool { return true }

// httpClient returns a client for gateways, which does not reuse connections.
func (s Security) httpClient() (*http.Client, error) {
	transport := &http.Transport{DisableKeepAlives: true, Proxy: http.ProxyFromEnvironment, TLSHandshakeTimeout: gatewayTimeout + time.Second}
	if s.CAFile != "" {
		pool, err := s.loadCAPool()
		if err != nil {
			return nil, err
		}
		transport.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: pool}
	}
	return &http.Client{Transport: transport}, nil
}
