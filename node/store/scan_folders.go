package store

import (
	"bytes"
	"time"

	"github.com/kringdb/kring/internal/folder"
	"github.com/kringdb/kring/internal/knob"
)

// A folder's keys are spread over all partitions, so most partitions have only a few of them. A seek for each would
// cost far more than reading all keys, and so would merging the same folder from every partition.
const (
	stepsOfSeek = 16  // so many steps to the next key cost as much as a seek
	stepsOfFill = 256 // after so many, a partition stops reading ahead through folders that others have supplied
)

// folderScan is what a scan has learned about its folders.
type folderScan struct {
	supplied map[string]struct{} // folders of which some source has put a key into the merge
	met      int                 // one for each partition of each folder
	// After steps have failed to leave n folders in a row, the scan seeks past the next n folders without trying.
	failures, untried int
}

// folderPass takes one fill of a source through its folders.
type folderPass struct {
	*folderScan
	name     []byte // of the folder that the source is in; empty: none
	patience int    // steps that are left before a seek
	omitted  int    // folders that other sources have supplied
	steps    int    // the cost so far
}

// within reports whether the source's next key is still in the present folder.
func (p *folderPass) within(key []byte) bool {
	p.steps++
	if len(p.name) == 0 {
		return false
	}
	if !bytes.HasPrefix(key, p.name) {
		p.name, p.failures = p.name[:0], 0
		return false
	}
	p.patience--
	if p.patience == 0 {
		knob.Mark("scan.folder-steps")
		p.failures++
		p.untried = p.failures
	}
	return true
}

// enter begins a folder, and reports whether the merge needs its key. A fill must end with a key, so it repeats a
// supplied folder once it has read far enough.
func (p *folderPass) enter(s *scan, name []byte) (needed bool) {
	p.name, p.patience, p.met = append(p.name[:0], name...), knob.Value("scan.folder-steps", stepsOfSeek), p.met+1
	if p.untried > 0 || s.disk.reads.Cold() { // steps could read blocks that a seek skips
		p.patience, p.untried = 0, max(p.untried-1, 0)
	}
	if _, ok := p.supplied[string(name)]; ok && p.omitted < s.Keys && p.steps < stepsOfFill {
		p.omitted++
		return false
	}
	if p.supplied == nil {
		p.supplied = make(map[string]struct{})
	}
	p.supplied[string(name)] = struct{}{}
	return true
}

// halfTime returns a function that reports whether half of the time from now to the deadline has passed. Each folder
// can cost a seek in every partition, so a scan of thousands must return those that it has.
func (r *ScanRange) halfTime() (passed func() bool) {
	began := time.Now()
	return func() bool { return !r.Deadline.IsZero() && time.Since(began) >= r.Deadline.Sub(began)/2 }
}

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
		err = s.advance()
	}
	return err
}
