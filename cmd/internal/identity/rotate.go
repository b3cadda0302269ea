package identity

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// The files of a cluster's identities, besides one for each role.
const (
	clientsFile = "ca.pem"
	nextFolder  = "next" // the new identities while a rotation is in progress
)

// modeOf returns the mode of an identity file. On its way to a member, the file keeps it. There, it belongs to root, and
// the member's user reads it through its group.
func modeOf(role Role) fs.FileMode {
	if role == Admin {
		return 0o600
	}
	return 0o640
}

// Write writes the identities of a cluster to a folder that only its owner can read, and the authorities that clients
// trust.
func Write(dir string, identities map[Role]*Identity, clients []*x509.Certificate) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	files, err := Files(identities, clients)
	if err != nil {
		return err
	}
	for _, role := range Roles() {
		name := string(role) + ".pem"
		if err := replace(filepath.Join(dir, name), files[name], modeOf(role)); err != nil {
			return err
		}
	}
	return replace(filepath.Join(dir, clientsFile), files[clientsFile], 0o644)
}

// Files returns the contents of the files that Write writes, by name.
func Files(identities map[Role]*Identity, clients []*x509.Certificate) (map[string][]byte, error) {
	files := map[string][]byte{}
	for _, role := range Roles() {
		text, err := identities[role].Encode()
		if err != nil {
			return nil, err
		}
		files[string(role)+".pem"] = text
	}
	var trusted bytes.Buffer
	for _, c := range clients {
		if err := pem.Encode(&trusted, &pem.Block{Type: blockCertificate, Bytes: c.Raw}); err != nil {
			return nil, err
		}
	}
	files[clientsFile] = trusted.Bytes()
	return files, nil
}

// replace writes a file under another name first, so that no member reads half of it.
func replace(path string, text []byte, mode fs.FileMode) error {
	temporary := path + ".new"
	err := os.WriteFile(temporary, text, mode)
	if err == nil {
		err = os.Chmod(temporary, mode) // whatever the umask is
	}
	if err != nil {
		return err
	}
	return os.Rename(temporary, path)
}

// Read returns the identities in a folder.
func Read(dir string) (map[Role]*Identity, error) {
	out := make(map[Role]*Identity)
	for _, role := range Roles() {
		path := filepath.Join(dir, string(role)+".pem")
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		if out[role], err = Parse(text); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
	}
	return out, nil
}

// Step is a step of a rotation.
type Step int

// The steps. Between them, the files are copied to all members.
const (
	Accept  Step = iota + 1 // members accept the new identities, and still show the old ones
	Send                    // members show the new identities, and still accept the old ones
	Require                 // the old identities are no longer valid
)

// Rotate writes the files for the next step of a rotation.
func Rotate(dir string, valid time.Duration) (Step, error) {
	old, err := Read(dir)
	if err != nil {
		return 0, err
	}
	nextDir := filepath.Join(dir, nextFolder)
	next, err := Read(nextDir)
	if errors.Is(err, fs.ErrNotExist) {
		a, err := NewAuthority(old[Node].Cluster, valid)
		if err != nil {
			return 0, err
		}
		if err := Write(nextDir, a.Identities(), a.Clients()); err != nil {
			return 0, err
		}
		return Accept, Write(dir, merged(old, old, a.Identities()), trusted(old[Gateway], a.Identity(Gateway)))
	}
	if err != nil {
		return 0, err
	}
	if !old[Node].Leaf.Leaf.Equal(next[Node].Leaf.Leaf) {
		return Send, Write(dir, merged(next, next, old), trusted(next[Gateway], old[Gateway]))
	}
	if err := Write(dir, next, trusted(next[Gateway])); err != nil {
		return 0, err
	}
	return Require, os.RemoveAll(nextDir)
}

// merged returns the identities of shown, which trust first and second. Members encrypt gossip with the key of first.
func merged(shown, first, second map[Role]*Identity) map[Role]*Identity {
	out := make(map[Role]*Identity)
	for role, id := range shown {
		m := *id
		m.CAs, m.GossipKeys = slices.Clone(first[role].CAs), slices.Clone(first[role].GossipKeys)
		for _, ca := range second[role].CAs {
			if !slices.ContainsFunc(m.CAs, ca.Equal) {
				m.CAs = append(m.CAs, ca)
			}
		}
		for _, key := range second[role].GossipKeys {
			if !slices.ContainsFunc(m.GossipKeys, func(k []byte) bool { return bytes.Equal(k, key) }) {
				m.GossipKeys = append(m.GossipKeys, key)
			}
		}
		out[role] = &m
	}
	return out
}

// trusted returns what clients must trust while gateways show these identities.
func trusted(gateways ...*Identity) (out []*x509.Certificate) {
	for _, g := range gateways {
		for _, c := range append(slices.Clone(g.CAs), g.WebCA) {
			if !slices.ContainsFunc(out, c.Equal) {
				out = append(out, c)
			}
		}
	}
	return out
}
