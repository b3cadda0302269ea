package store

import (
	"fmt"
	"strconv"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/node/store/internal/diskio"
)

// The restored file is text (text_file.go). It exists once restored coordinators have read this node's records. It contains
// a partition map version. The node ignores maps up to that version, because coordinators from before the restore may
// still create some. If the restore was a mistake, an operator deletes the file while the node is stopped.
const (
	restoredFile   = "RESTORED"
	restoredFormat = "kring-restored 1"
)

func encodeRestored(tablesAbove uint64) []byte {
	return encodeText(restoredFormat, textField{"tables_above", strconv.FormatUint(tablesAbove, 10)})
}

func decodeRestored(b []byte) (uint64, error) {
	values, err := decodeText(b, restoredFormat, "tables_above")
	if err != nil {
		return 0, err
	}
	return strconv.ParseUint(values[0], 10, 64)
}

// readRestored returns 0 if there is no file, because no restored coordinators have read this node's records.
func readRestored(fs vfs.FS, dir string) (uint64, error) {
	b, found, err := readText(fs, dir, restoredFile)
	if err != nil || !found {
		return 0, err
	}
	above, err := decodeRestored(b)
	if err != nil {
		return 0, fmt.Errorf("%w: %s: %w; %s", ErrCorrupt, fs.PathJoin(dir, restoredFile), err, diskio.CorruptionAdvice)
	}
	return above, nil
}

func (m *membership) TablesAbove() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.maxIgnoredMapVersion
}

func (m *membership) RaiseTablesAbove(version uint64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if version <= m.maxIgnoredMapVersion {
		return nil
	}
	if err := writeText(m.fs, m.dir, restoredFile, encodeRestored(version)); err != nil {
		return err
	}
	m.maxIgnoredMapVersion = version
	return nil
}
