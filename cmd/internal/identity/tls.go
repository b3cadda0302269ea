package identity

import (
	"crypto/tls"
	"fmt"
	"slices"
)

// serverTLSConfig returns the TLS settings of a server. Clients without a certificate are accepted: what they may do depends on
// their tokens.
func (f *File) serverTLSConfig() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, ClientAuth: tls.RequestClientCert,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &f.Current().Leaf, nil },
		VerifyConnection: func(state tls.ConnectionState) error {
			if len(state.PeerCertificates) == 0 {
				return nil
			}
			_, err := f.Current().verify(&state)
			return err
		},
	}
}

// clientTLSConfig returns the TLS settings of a client that expects a member with one of these roles. Certificates name no
// address, so the address of the server has no influence.
func (f *File) clientTLSConfig(expected ...Role) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, ServerName: "kring",
		InsecureSkipVerify:   true, //nolint:gosec // VerifyConnection checks more than the standard does
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &f.Current().Leaf, nil },
		VerifyConnection: func(state tls.ConnectionState) error {
			role, err := f.Current().verify(&state)
			if err == nil && !slices.Contains(expected, role) {
				err = fmt.Errorf("a %s answers at this address", role)
			}
			return err
		},
	}
}
