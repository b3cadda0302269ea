package store

import (
	"bytes"

	"github.com/kringdb/kring/internal/folder"
)

// maxFolderSeeks ends a scan early. Each folder can cost a seek in every partition, so thousands of them would outlast
// the client's patience.
const maxFolderSeeks = 16 << 10

func (r *ScanRange) folders() folder.Rule {
	return folder.Rule{Separator: r.Separator, PrefixBytes: r.PrefixBytes}
}

// skipFolder makes src continue beyond the folder of the key that it has just read.
func (s *scan) skipFolder(src *scanSource, name []byte) {
	if s.Reverse {
		src.rest.To = s.dataKey(src, name)
	} else {
		src.rest.From = s.dataKey(src, s.folders().After(name))
	}
	for src.nextStaged < len(src.staged) && bytes.HasPrefix(unsafeBytes(src.staged[src.nextStaged].key), name) {
		src.nextStaged++
	}
}

// advancePast removes a folder from all sources. It must be the folder of the first key.
func (s *scan) advancePast(name []byte) (err error) {
	for err == nil && len(s.heads) > 0 && bytes.HasPrefix(s.heads[0].key, name) {
		s.folderSeeks++
		err = s.advance()
	}
	return err
}
