package store

import (
	"bytes"

	"github.com/kringdb/kring/internal/folder"
	"github.com/kringdb/kring/internal/knob"
)

// A folder's keys are spread over all partitions, so most partitions have only a few of them. A seek for each would
// cost far more than reading all keys, and so would merging the same folder from every partition.
const (
	stepsPerSeek = 16 // so many steps to the next key cost as much as a seek
	// After so many steps, a partition stops reading ahead through folders that others have supplied.
	maxStepsPerFill = 256
)

// folderScan is what a scan has learned about its folders.
type folderScan struct {
	emittedFolders map[string]struct{} // folders of which some source has put a key into the merge
	foldersEntered int                 // one for each partition of each folder
	// After steps have failed to leave n folders in a row, the scan seeks past the next n folders without trying.
	stepFailures, directSeeksLeft int
}

// folderCursor takes one fill of a source through its folders.
type folderCursor struct {
	*folderScan
	name            []byte // name of the folder that the source is in; empty: none
	stepsBeforeSeek int    // steps that are left before a seek
	skippedFolders  int    // folders that other sources have supplied
	steps           int    // the cost so far
}

// stepInFolder reports whether the source's next key is still in the present folder.
func (c *folderCursor) stepInFolder(key []byte) bool {
	c.steps++
	if len(c.name) == 0 {
		return false
	}
	if !bytes.HasPrefix(key, c.name) {
		c.name, c.stepFailures = c.name[:0], 0
		return false
	}
	c.stepsBeforeSeek--
	if c.stepsBeforeSeek == 0 {
		knob.Mark("scan.folder-steps")
		c.stepFailures++
		c.directSeeksLeft = c.stepFailures
	}
	return true
}

// enterFolder begins a folder, and reports whether the merge needs its key. A fill must end with a key, so it repeats a
// supplied folder once it has read far enough.
func (c *folderCursor) enterFolder(s *scan, name []byte) (needed bool) {
	c.name, c.stepsBeforeSeek, c.foldersEntered = append(c.name[:0], name...), knob.Value("scan.folder-steps", stepsPerSeek), c.foldersEntered+1
	if c.directSeeksLeft > 0 || s.store.device.Cold() { // steps could read blocks that a seek skips
		c.stepsBeforeSeek, c.directSeeksLeft = 0, max(c.directSeeksLeft-1, 0)
	}
	if _, ok := c.emittedFolders[string(name)]; ok && c.skippedFolders < s.Keys && c.steps < maxStepsPerFill {
		c.skippedFolders++
		return false
	}
	if c.emittedFolders == nil {
		c.emittedFolders = make(map[string]struct{})
	}
	c.emittedFolders[string(name)] = struct{}{}
	return true
}

func (r *ScanRange) folderRule() folder.Rule {
	return folder.Rule{Separator: r.Separator, PrefixBytes: r.PrefixBytes}
}

// skipFolder makes src continue beyond the folder of the key that it has just read.
func (s *scan) skipFolder(src *scanSource, name []byte) {
	if s.Reverse {
		src.unread.To = s.dataKey(src, name)
	} else {
		src.unread.From = s.dataKey(src, s.folderRule().After(name))
	}
	for src.nextStaged < len(src.staged) && bytes.HasPrefix(unsafeBytes(src.staged[src.nextStaged].key), name) {
		src.nextStaged++
	}
}

// advancePastFolder removes a folder from all sources. It must be the folder of the first key.
func (s *scan) advancePastFolder(name []byte) (err error) {
	for err == nil && !s.heap.isEmpty() && bytes.HasPrefix(s.heap.first().head().key(), name) {
		err = s.advance()
	}
	return err
}
