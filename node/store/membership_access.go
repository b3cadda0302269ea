package store

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
)

// The access file is text (text_file.go). It holds the list of tokens that the coordinators sent last, in an encoding of the
// node's choice. Coordinators that have lost the list, and gateways that start while no coordinator leads, get it from
// the nodes. A node without this file, or with a damaged one, does not know the list.
const (
	accessFile     = "ACCESS"
	accessFormat   = "kring-access 1"
	maxAccessBytes = 64 << 20
)

func (m *membership) Access() (list []byte, err error) {
	name := m.fs.PathJoin(m.dir, accessFile)
	f, err := m.fs.Open(name)
	if errors.Is(err, iofs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("store: %w", err)
	}
	b, err := io.ReadAll(io.LimitReader(f, maxAccessBytes))
	if err = errors.Join(err, f.Close()); err == nil {
		var values []string
		if values, err = decodeText(b, accessFormat, "tokens"); err == nil {
			list, err = base64.StdEncoding.DecodeString(values[0])
		}
	}
	if err != nil {
		return nil, fmt.Errorf("store: read %s: %w", name, err)
	}
	return list, nil
}

func (m *membership) KeepAccess(list []byte) error {
	return writeText(m.fs, m.dir, accessFile, encodeText(accessFormat, textField{"tokens", base64.StdEncoding.EncodeToString(list)}))
}
