package store

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

// The identity file is text (text_file.go). Boot 0 means that the creation of the directory is not complete.
const (
	identityFile   = "IDENTITY"
	identityFormat = "kring-store 1"
)

func encodeIdentity(id Identity) []byte {
	return encodeText(identityFormat,
		textField{"cluster", strconv.Quote(id.ClusterID)},
		textField{"node", strconv.Quote(string(id.Node))},
		textField{"store", fmt.Sprintf("%016x", uint64(id.Store))},
		textField{"boot", strconv.FormatUint(id.Boot, 10)})
}

func decodeIdentity(b []byte) (Identity, error) {
	values, err := decodeText(b, identityFormat, "cluster", "node", "store", "boot")
	if err != nil {
		return Identity{}, err
	}
	cluster, err1 := strconv.Unquote(values[0])
	node, err2 := strconv.Unquote(values[1])
	store, err3 := strconv.ParseUint(values[2], 16, 64)
	boot, err4 := strconv.ParseUint(values[3], 10, 64)
	id := Identity{ClusterID: cluster, Node: ring.NodeID(node), Store: ring.StoreID(store), Boot: boot}
	return id, errors.Join(err1, err2, err3, err4)
}

// readIdentity returns the identity kept in dir; found is false if there is none.
func readIdentity(files vfs.FS, dir string) (id Identity, found bool, err error) {
	b, found, err := readText(files, dir, identityFile)
	if err != nil || !found {
		return Identity{}, false, err
	}
	if id, err = decodeIdentity(b); err != nil {
		return Identity{}, false, fmt.Errorf("%w: %s: %w; %s", ErrCorrupt, files.PathJoin(dir, identityFile), err, diskio.CorruptionAdvice)
	}
	return id, true, nil
}

// writeIdentity replaces the identity kept in dir; durable on return.
func writeIdentity(files vfs.FS, dir string, id Identity) error {
	return writeText(files, dir, identityFile, encodeIdentity(id))
}

// ReadIdentity returns the identity of the store in dir, without opening it. It is zero if there is none. fs is nil for
// the operating system's.
func ReadIdentity(fs vfs.FS, dir string) (Identity, error) {
	if fs == nil {
		fs = defaultFS
	}
	id, found, err := readIdentity(fs, dir)
	if err != nil || found {
		return id, err
	}
	q, _, err := readQuarantine(fs, dir)
	return q.oldIdentity, err
}
