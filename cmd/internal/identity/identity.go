// Package identity secures the connections between the members of a cluster. An identity file says what a member is: a
// coordinator, a node or a gateway of one cluster. All members of a role share one file, and it names no address. So a
// new member needs no new certificate, and addresses may change.
//
// # The file
//
// An identity file is text with PEM blocks:
//
//	CERTIFICATE, PRIVATE KEY     what the member shows to others; the role and the cluster stand in the certificate
//	KRING CA                     one or more authorities that the member trusts
//	KRING GOSSIP KEY             one or more; the member encrypts with the first, and accepts all
//	KRING HTTPS CA, … CA KEY     a gateway issues itself certificates for HTTPS with them
//	KRING CHECKSUM               SHA-256 of everything before, so that half a file is noticed
package identity

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"
)

// Role is what an identity entitles to.
type Role string

// The roles.
const (
	Coordinator Role = "coordinator"
	Node        Role = "node"
	Gateway     Role = "gateway"
	Admin       Role = "admin" // an operator, not a member
)

// Roles returns all roles.
func Roles() []Role { return []Role{Coordinator, Node, Gateway, Admin} }

const (
	blockCertificate = "CERTIFICATE"
	blockKey         = "PRIVATE KEY"
	blockCA          = "KRING CA"
	blockGossip      = "KRING GOSSIP KEY"
	blockWebCA       = "KRING HTTPS CA"
	blockWebKey      = "KRING HTTPS CA KEY"
	blockChecksum    = "KRING CHECKSUM"

	scheme         = "kring" // the scheme of the URI in a certificate: kring://ROLE/CLUSTER
	gossipKeyBytes = 32
)

// Identity is the content of an identity file.
type Identity struct {
	Role       Role
	Cluster    string
	Leaf       tls.Certificate
	CAs        []*x509.Certificate
	GossipKeys [][]byte
	WebCA      *x509.Certificate // nil: none
	WebKey     crypto.Signer

	pool *x509.CertPool
}

var errTruncated = errors.New("the file is incomplete: copy it again")

// Parse reads an identity file.
func Parse(text []byte) (*Identity, error) {
	id := &Identity{pool: x509.NewCertPool()}
	var key crypto.Signer
	complete := false
	for rest := text; ; {
		before := len(text) - len(rest)
		block, after := pem.Decode(rest)
		if block == nil {
			break
		}
		var err error
		switch block.Type {
		case blockCertificate:
			id.Leaf.Certificate = append(id.Leaf.Certificate, block.Bytes)
			id.Leaf.Leaf, err = x509.ParseCertificate(block.Bytes)
		case blockKey:
			key, err = parseKey(block.Bytes)
		case blockCA:
			var ca *x509.Certificate
			if ca, err = x509.ParseCertificate(block.Bytes); err == nil {
				id.CAs = append(id.CAs, ca)
				id.pool.AddCert(ca)
			}
		case blockGossip:
			id.GossipKeys = append(id.GossipKeys, block.Bytes)
			if len(block.Bytes) != gossipKeyBytes {
				err = fmt.Errorf("a gossip key has %d bytes instead of %d", len(block.Bytes), gossipKeyBytes)
			}
		case blockWebCA:
			id.WebCA, err = x509.ParseCertificate(block.Bytes)
		case blockWebKey:
			id.WebKey, err = parseKey(block.Bytes)
		case blockChecksum:
			start := before + bytes.Index(rest, []byte("-----BEGIN "+blockChecksum))
			if sum := sha256.Sum256(text[:start]); !bytes.Equal(sum[:], block.Bytes) {
				return nil, errors.New("the file was changed or is incomplete: copy it again")
			}
			complete = true
		default:
			err = fmt.Errorf("unknown part %q: it may come from a newer release", block.Type)
		}
		if err != nil {
			return nil, err
		}
		rest = after
	}
	switch {
	case key == nil && len(id.CAs) == 0 && !complete:
		return nil, errors.New("this is no identity file: 'kring certs new' writes one for each role")
	case !complete || key == nil || id.Leaf.Leaf == nil || len(id.CAs) == 0 || len(id.GossipKeys) == 0:
		return nil, errTruncated
	}
	id.Leaf.PrivateKey = key
	if public, ok := key.Public().(*ecdsa.PublicKey); !ok || !public.Equal(id.Leaf.Leaf.PublicKey) {
		return nil, errors.New("the private key does not belong to the certificate")
	}
	var err error
	id.Role, id.Cluster, err = roleAndClusterOf(id.Leaf.Leaf)
	return id, err
}

func parseKey(der []byte) (crypto.Signer, error) {
	key, err := x509.ParsePKCS8PrivateKey(der)
	if err != nil {
		return nil, fmt.Errorf("private key: %w", err)
	}
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, errors.New("the private key cannot sign")
	}
	return signer, nil
}

// roleAndClusterOf returns the role and the cluster in a certificate.
func roleAndClusterOf(c *x509.Certificate) (Role, string, error) {
	for _, u := range c.URIs {
		if u.Scheme == scheme && len(u.Path) > 1 {
			return Role(u.Host), u.Path[1:], nil
		}
	}
	return "", "", errors.New("the certificate names no role in a Kring cluster")
}

func nameURL(role Role, cluster string) *url.URL {
	return &url.URL{Scheme: scheme, Host: string(role), Path: "/" + cluster}
}

// Encode writes the file that Parse reads.
func (id *Identity) Encode() ([]byte, error) {
	key, err := x509.MarshalPKCS8PrivateKey(id.Leaf.PrivateKey)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	fmt.Fprintf(&b, "Identity of a %s of the Kring cluster %s, valid until %s.\nWhoever has this file can act as one. Keep it secret.\n\n",
		id.Role, id.Cluster, id.Expires().Format(time.DateOnly))
	add := func(kind string, der []byte) {
		if err == nil {
			err = pem.Encode(&b, &pem.Block{Type: kind, Bytes: der})
		}
	}
	add(blockCertificate, id.Leaf.Certificate[0])
	add(blockKey, key)
	for _, ca := range id.CAs {
		add(blockCA, ca.Raw)
	}
	for _, k := range id.GossipKeys {
		add(blockGossip, k)
	}
	if id.WebCA != nil {
		der, kerr := x509.MarshalPKCS8PrivateKey(id.WebKey)
		if kerr != nil {
			return nil, kerr
		}
		add(blockWebCA, id.WebCA.Raw)
		add(blockWebKey, der)
	}
	sum := sha256.Sum256(b.Bytes())
	add(blockChecksum, sum[:])
	return b.Bytes(), err
}

// Expires returns when the certificate expires.
func (id *Identity) Expires() time.Time { return id.Leaf.Leaf.NotAfter }

// Digest identifies the step of a rotation. It is the same for all roles, and never 0.
func (id *Identity) Digest() uint64 {
	h := sha256.New()
	h.Write(id.Leaf.Leaf.AuthorityKeyId)
	for _, ca := range id.CAs {
		h.Write(ca.Raw)
	}
	for _, k := range id.GossipKeys {
		h.Write(k)
	}
	return binary.BigEndian.Uint64(h.Sum(nil)) | 1
}

// verify checks the certificate that the other side of a connection has shown, and returns its role.
func (id *Identity) verify(state *tls.ConnectionState) (Role, error) {
	if len(state.PeerCertificates) == 0 {
		return "", errors.New("the other side shows no certificate")
	}
	leaf := state.PeerCertificates[0]
	intermediates := x509.NewCertPool()
	for _, c := range state.PeerCertificates[1:] {
		intermediates.AddCert(c)
	}
	_, err := leaf.Verify(x509.VerifyOptions{
		Roots: id.pool, Intermediates: intermediates, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	})
	role, cluster, nerr := roleAndClusterOf(leaf)
	switch {
	case nerr != nil:
		return "", nerr
	case cluster != id.Cluster:
		return "", fmt.Errorf("the other side belongs to the cluster %s, this is the cluster %s", cluster, id.Cluster)
	case err != nil:
		return "", explainCertError(err, leaf)
	}
	return role, nil
}

// explainCertError says what to do about a certificate that is not valid.
func explainCertError(err error, c *x509.Certificate) error {
	var invalid x509.CertificateInvalidError
	if errors.As(err, &invalid) && invalid.Reason == x509.Expired {
		return fmt.Errorf("the certificate is valid from %s to %s, and it is %s here: check the clock, or rotate the identities",
			c.NotBefore.Format(time.DateOnly), c.NotAfter.Format(time.DateOnly), time.Now().UTC().Format(time.DateOnly))
	}
	if errors.As(err, new(x509.UnknownAuthorityError)) {
		return errors.New("the certificate comes from another authority: use identities that one 'kring certs new' wrote")
	}
	return err
}

// CheckName returns an error if a cluster cannot have this name.
func CheckName(cluster string) error {
	if cluster == "" || len(cluster) > 128 || strings.ContainsAny(cluster, "/?#%\\ \t\n") {
		return fmt.Errorf("%q is no name for a cluster: write letters, digits, - and _", cluster)
	}
	return nil
}
