package consensus

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
)

// resyncLog makes durable what the library is about to recover: its meta store and its last segment.
//
// After a failed sync, Linux keeps the data in the page cache but treats it as written. The library would read it from
// there and append to it, and a reboot would then cut the log at the hole.
func resyncLog(dir string, meta *metadb.BoltMetaDB) error {
	if err := resyncFile(filepath.Join(dir, metadb.FileName)); err != nil {
		return err
	}
	state, err := meta.Load(dir)
	if err != nil || len(state.Segments) == 0 {
		return err
	}
	return resyncFile(filepath.Join(dir, segment.FileName(state.Segments[len(state.Segments)-1])))
}

// resyncFile overwrites a file with its own content, without the unused space at its end. The file may be missing.
func resyncFile(path string) error {
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return overwriteFileStart(path, bytes.TrimRight(content, "\x00"))
}
