package identity

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"net/url"
	"time"
)

// maxClockSkew is how far behind the clock of a member may be when it first sees a new certificate.
const maxClockSkew = 24 * time.Hour

// Authority issues the identities of one cluster.
type Authority struct {
	Cluster         string
	Validity        time.Duration
	CA, WebCA       *x509.Certificate
	caKey, webCAKey crypto.Signer
	gossipKey       []byte
	identities      map[Role]*Identity
}

// NewAuthority creates the identities of all roles of a cluster. The authority's own key is never written, so no further
// identities can be issued.
func NewAuthority(cluster string, valid time.Duration) (*Authority, error) {
	a := &Authority{Cluster: cluster, Validity: valid, gossipKey: make([]byte, gossipKeyBytes), identities: make(map[Role]*Identity)}
	if _, err := rand.Read(a.gossipKey); err != nil {
		return nil, err
	}
	var err error
	if a.CA, a.caKey, err = newCA("Kring cluster "+cluster, valid); err != nil {
		return nil, err
	}
	if a.WebCA, a.webCAKey, err = newCA("Kring HTTPS of "+cluster, valid, Roles()...); err != nil {
		return nil, err
	}
	for _, role := range Roles() {
		if a.identities[role], err = a.issue(role); err != nil {
			return nil, err
		}
	}
	return a, nil
}

// Identity returns the identity of a role.
func (a *Authority) Identity(role Role) *Identity { return a.identities[role] }

// Identities returns the identities of all roles.
func (a *Authority) Identities() map[Role]*Identity { return a.identities }

// ClientCAs returns the authorities that clients trust.
func (a *Authority) ClientCAs() []*x509.Certificate { return []*x509.Certificate{a.WebCA, a.CA} }

func (a *Authority) issue(role Role) (*Identity, error) {
	template := x509.Certificate{
		Subject: pkix.Name{CommonName: fmt.Sprintf("%s of %s", role, a.Cluster)}, DNSNames: []string{"kring"},
		URIs: []*url.URL{nameURL(role, a.Cluster)}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	leaf, key, err := sign(&template, a.Validity, a.CA, a.caKey)
	if err != nil {
		return nil, err
	}
	id := &Identity{
		Role: role, Cluster: a.Cluster, Leaf: tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key, Leaf: leaf},
		CAs: []*x509.Certificate{a.CA}, GossipKeys: [][]byte{a.gossipKey},
	}
	if role == Gateway {
		id.WebCA, id.WebKey = a.WebCA, a.webCAKey
	}
	return id, nil
}

// newCA creates an authority. Certificates that it issues may not name the excluded roles.
func newCA(name string, valid time.Duration, excluded ...Role) (*x509.Certificate, crypto.Signer, error) {
	template := x509.Certificate{
		Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
	}
	for _, role := range excluded {
		template.PermittedDNSDomainsCritical = true
		template.ExcludedURIDomains = append(template.ExcludedURIDomains, string(role))
	}
	return sign(&template, valid, nil, nil)
}

// sign creates a key and a certificate for it. Without a parent, the certificate signs itself.
func sign(template *x509.Certificate, valid time.Duration, parent *x509.Certificate, by crypto.Signer) (
	*x509.Certificate, crypto.Signer, error,
) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return nil, nil, err
	}
	if template.SerialNumber, err = rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127)); err != nil {
		return nil, nil, err
	}
	now, id := time.Now(), sha256.Sum256(public)
	template.NotBefore, template.NotAfter, template.SubjectKeyId = now.Add(-maxClockSkew), now.Add(valid), id[:20]
	if parent == nil {
		parent, by = template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), by)
	if err != nil {
		return nil, nil, err
	}
	c, err := x509.ParseCertificate(der)
	return c, key, err
}
