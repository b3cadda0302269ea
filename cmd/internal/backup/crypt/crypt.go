// Package crypt encrypts backups to public keys, in the format of age (https://age-encryption.org/v1).
package crypt

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/kringdb/kring/internal/parse"
)

const (
	maxKeyFileBytes = 1 << 20
	maxPublicKeys   = 16 // each one adds to the size of every page
	publicPrefix    = "age1"
	secretPrefix    = "AGE-SECRET-KEY-"
	ageHeader       = "age-encryption.org/v1\n"
)

// ErrWrongKey means that none of the secret keys fits.
var ErrWrongKey = errors.New("none of the secret keys fits")

// PublicKeys encrypt. The zero value has no key, and leaves data as it is.
type PublicKeys struct {
	recipients []age.Recipient
	names      []string
}

// ReadPublicKeys parses public keys. Each item is a key, or the name of a file with one key on each line.
func ReadPublicKeys(items []string) (PublicKeys, error) {
	var keys PublicKeys
	for _, item := range items {
		recipients, err := readRecipients(item)
		if err != nil {
			return PublicKeys{}, err
		}
		for _, r := range recipients {
			if name := fmt.Sprint(r); !slices.Contains(keys.names, name) {
				keys.recipients, keys.names = append(keys.recipients, r), append(keys.names, name)
			}
		}
	}
	if len(keys.names) > maxPublicKeys {
		return PublicKeys{}, fmt.Errorf("%d public keys: at most %d are possible", len(keys.names), maxPublicKeys)
	}
	slices.Sort(keys.names)
	_, err := keys.Encrypt(nil) // age refuses some mixtures of keys
	return keys, err
}

func readRecipients(item string) ([]age.Recipient, error) {
	text := []byte(item)
	isPublicKey := strings.HasPrefix(item, publicPrefix) && !strings.ContainsAny(item, "./")
	if !isPublicKey && !strings.Contains(item, secretPrefix) {
		var err error
		if text, err = readKeyFile(item); err != nil {
			return nil, fmt.Errorf("give a public key (age1…) or a file with such keys: %w", err)
		}
	}
	if bytes.Contains(text, []byte(secretPrefix)) {
		return nil, errors.New("this is a secret key: give its public key (age1…), and keep the secret one away from the backup job")
	}
	return age.ParseRecipients(bytes.NewReader(text)) //nolint:staticcheck // its successor refuses X25519 keys
}

func readKeyFile(path string) ([]byte, error) {
	text, err := parse.File(path, maxKeyFileBytes)
	if err != nil {
		return nil, err
	}
	return parse.Text(text)
}

// Names returns the keys as text, sorted. The caller must not modify the result.
func (k PublicKeys) Names() []string { return k.names }

// Encrypt returns data as one age message that each key's owner can decrypt.
func (k PublicKeys) Encrypt(data []byte) ([]byte, error) {
	if len(k.recipients) == 0 {
		return data, nil
	}
	var out bytes.Buffer
	out.Grow(len(data) + len(data)/1024 + bytes.MinRead)
	w, err := age.Encrypt(&out, k.recipients...)
	if err != nil {
		return nil, err
	}
	_, err = w.Write(data)
	err = errors.Join(err, w.Close())
	return out.Bytes(), err
}

// SecretKeys decrypt. The zero value has no key.
type SecretKeys struct{ identities []age.Identity }

// ReadSecretKeys reads files with secret keys, as NewKey and age-keygen write them.
func ReadSecretKeys(paths []string) (SecretKeys, error) {
	var keys SecretKeys
	for _, path := range paths {
		if strings.Contains(path, secretPrefix) { // an error about the file would print the key
			return SecretKeys{}, errors.New("give the name of a file with the secret key, not the key itself")
		}
		text, err := readKeyFile(path)
		if err != nil {
			return SecretKeys{}, err
		}
		identities, err := age.ParseIdentities(bytes.NewReader(text))
		if err != nil {
			return SecretKeys{}, fmt.Errorf("%s must have secret keys (%s…) without a passphrase: %w", path, secretPrefix, err)
		}
		keys.identities = append(keys.identities, identities...)
	}
	return keys, nil
}

// Empty reports whether there is no key.
func (k SecretKeys) Empty() bool { return len(k.identities) == 0 }

// Decrypt returns the content of an age message. It returns ErrWrongKey if the message is for other keys.
func (k SecretKeys) Decrypt(message []byte) ([]byte, error) {
	if k.Empty() {
		return nil, ErrWrongKey
	}
	r, err := age.Decrypt(bytes.NewReader(message), k.identities...)
	if errors.As(err, new(*age.NoIdentityMatchError)) {
		return nil, ErrWrongKey
	}
	if err != nil {
		return nil, err
	}
	out := bytes.NewBuffer(make([]byte, 0, len(message)+bytes.MinRead))
	_, err = io.Copy(out, r)
	return out.Bytes(), err
}

// IsEncrypted reports whether data begins like an age message.
func IsEncrypted(data []byte) bool { return bytes.HasPrefix(data, []byte(ageHeader)) }

// newIdentity returns an X25519 key. A post-quantum public key has about 2,000 characters, and age reads it only from
// version 1.3. Users who want one can make it with age-keygen.
func newIdentity() (*age.X25519Identity, error) {
	return age.GenerateX25519Identity() //nolint:staticcheck // see above
}

// NewKeys returns a new pair of keys that exists only in memory.
func NewKeys() (PublicKeys, SecretKeys, error) {
	identity, err := newIdentity()
	if err != nil {
		return PublicKeys{}, SecretKeys{}, err
	}
	public := PublicKeys{[]age.Recipient{identity.Recipient()}, []string{identity.Recipient().String()}}
	return public, SecretKeys{[]age.Identity{identity}}, nil
}

// NewKey returns the content of a file with a new secret key, and its public key.
func NewKey() (file []byte, public string, err error) {
	identity, err := newIdentity()
	if err != nil {
		return nil, "", err
	}
	public = identity.Recipient().String()
	return fmt.Appendf(nil, "# public key: %s\n%s\n", public, identity), public, nil
}
