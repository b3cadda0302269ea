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

	"github.com/kringdb/kring/internal/durable"
)

// The files of a cluster's identities, besides one for each role.
const (
	clientCAFile = "ca.pem"
	nextFolder   = "next" // the new identities while a rotation is in progress
)

// modeOf returns the mode of the identity file at path. On its way to a member, the file keeps it. There, it belongs to
// root, and the member's user reads it through its group. The group gets that right only in a folder that it cannot
// enter.
func modeOf(role Role, path string) fs.FileMode {
	if old, err := os.Stat(path); err == nil { // a rotation keeps the operator's choice
		return old.Mode().Perm() & 0o660
	}
	if folder, err := os.Stat(filepath.Dir(path)); role == Admin || err != nil || folder.Mode()&0o077 != 0 {
		return 0o600
	}
	return 0o640
}

// Write writes the identities of a cluster, which only their owner can read, and the authorities that clients trust.
func Write(dir string, identities map[Role]*Identity, clients []*x509.Certificate) error {
	if err := durable.MkdirAll(dir); err != nil {
		return err
	}
	if err := writeRoles(dir, identities); err != nil {
		return err
	}
	return writeClientCAs(dir, clients)
}

// writeOrder ends with the nodes' file, from which Rotate learns that a step is complete.
var writeOrder = []Role{Coordinator, Gateway, Admin, Node}

func writeRoles(dir string, identities map[Role]*Identity) error {
	for _, role := range writeOrder {
		text, err := identities[role].Encode()
		if err != nil {
			return err
		}
		path := filepath.Join(dir, string(role)+".pem")
		if err := durable.WriteFile(path, text, modeOf(role, path)); err != nil {
			return err
		}
	}
	return nil
}

func writeClientCAs(dir string, clients []*x509.Certificate) error {
	return durable.WriteFile(filepath.Join(dir, clientCAFile), encodeClientCAs(clients), 0o644)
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
	files[clientCAFile] = encodeClientCAs(clients)
	return files, nil
}

func encodeClientCAs(clients []*x509.Certificate) (text []byte) {
	for _, c := range clients {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: blockCertificate, Bytes: c.Raw})...)
	}
	return text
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

// RotationStep is a step of a rotation.
type RotationStep int

// The steps. Between them, the files are copied to all members.
const (
	StepAcceptNew  RotationStep = iota + 1 // members accept the new identities, and still show the old ones
	StepPresentNew                         // members show the new identities, and still accept the old ones
	StepRequireNew                         // the old identities are no longer valid
)

// Rotate writes the files for the next step of a rotation. It repeats a step that was interrupted.
func Rotate(dir string, valid time.Duration) (RotationStep, error) {
	old, err := Read(dir)
	if err != nil {
		return 0, err
	}
	nextDir := filepath.Join(dir, nextFolder)
	next, err := Read(nextDir)
	if errors.Is(err, fs.ErrNotExist) {
		next, err = prepareNext(nextDir, old[Node].Cluster, valid)
	}
	if err != nil {
		return 0, err
	}
	if !slices.ContainsFunc(old[Node].CAs, next[Node].CAs[0].Equal) {
		if err := writeClientCAs(dir, clientCAsFor(old[Gateway], next[Gateway])); err != nil {
			return 0, err
		}
		return StepAcceptNew, writeRoles(dir, mergeTrust(old, old, next))
	}
	if !old[Node].Leaf.Leaf.Equal(next[Node].Leaf.Leaf) { // clients trust both authorities already
		return StepPresentNew, writeRoles(dir, mergeTrust(next, next, old))
	}
	if err := Write(dir, next, clientCAsFor(next[Gateway])); err != nil {
		return 0, err
	}
	return StepRequireNew, durable.RemoveAll(nextDir)
}

// prepareNext writes the identities of a new authority to dir, in place of any that an interruption has left there.
func prepareNext(dir, cluster string, valid time.Duration) (map[Role]*Identity, error) {
	a, err := NewAuthority(cluster, valid)
	if err != nil {
		return nil, err
	}
	if err := durable.RemoveAll(dir); err != nil {
		return nil, err
	}
	next := a.Identities()
	return next, Write(dir, next, a.ClientCAs())
}

// mergeTrust returns the identities of shown, which trust first and second. Members encrypt gossip with the key of first.
func mergeTrust(shown, first, second map[Role]*Identity) map[Role]*Identity {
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

// clientCAsFor returns what clients must trust while gateways show these identities.
func clientCAsFor(gateways ...*Identity) (out []*x509.Certificate) {
	for _, g := range gateways {
		for _, c := range append(slices.Clone(g.CAs), g.WebCA) {
			if !slices.ContainsFunc(out, c.Equal) {
				out = append(out, c)
			}
		}
	}
	return out
}
