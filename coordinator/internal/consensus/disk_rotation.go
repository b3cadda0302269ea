package consensus

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/kringdb/kring/internal/system"
)

// completeRotation repairs a log whose change to the next segment file was interrupted by a crash or a failing disk.
//
// The library changes the segment in two steps. It first writes an index behind the entries of the last segment, which
// seals the segment. Later it records in its meta store that the segment is sealed and which one is next. If the log is
// opened between the two steps (as of github.com/hashicorp/raft-wal 0.4.1), its last segment takes no entries. Every
// write then fails with "segment is sealed", after every restart too. The same happens if the index was written only in
// part.
//
// completeRotation copies the valid entries into a new segment and seals it in both places. The old file stays
// unchanged until the meta store names the copy. Then the library deletes it.
func completeRotation(dir string, meta *metadb.BoltMetaDB) (err error) {
	state, err := meta.Load(dir)
	if err != nil || len(state.Segments) == 0 {
		return err
	}
	tail := state.Segments[len(state.Segments)-1]
	if !tail.SealTime.IsZero() {
		return nil
	}
	filer := newSegmentFiler(dir)
	old, err := filer.RecoverTail(tail)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the library creates it
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, old.Close()) }()
	if sealed, _, err := old.Sealed(); err != nil || !sealed {
		return err
	}
	segments := state.Segments[:len(state.Segments)-1]
	next := tail.BaseIndex
	if last := old.LastIndex(); last >= tail.MinIndex && last > 0 {
		closed, err := copySegment(dir, filer, old, tail, state.NextSegmentID)
		if err != nil {
			return fmt.Errorf("close the last segment: %w", err)
		}
		segments, next = append(segments, closed), last+1
		state.NextSegmentID++
	}
	state.Segments = append(segments, types.SegmentInfo{
		ID: state.NextSegmentID, BaseIndex: next, MinIndex: next, SizeLimit: walSegmentBytes, Codec: tail.Codec, CreateTime: time.Now(),
	})
	state.NextSegmentID++
	return meta.CommitState(state)
}

// copySegment writes the entries of old, which info describes, to a new segment and seals it.
func copySegment(dir string, filer *segment.Filer, old types.SegmentWriter, info types.SegmentInfo, id uint64) (types.SegmentInfo, error) {
	info.ID, info.BaseIndex = id, info.MinIndex
	var entries []types.LogEntry
	for i := info.MinIndex; i <= old.LastIndex(); i++ {
		b, err := old.GetLog(i)
		if err != nil {
			return info, fmt.Errorf("entry %d: %w", i, err)
		}
		entries = append(entries, types.LogEntry{Index: i, Data: append([]byte(nil), b.Bs...)})
		if err := b.Close(); err != nil {
			return info, err
		}
	}
	// An interrupted attempt may have left the file.
	if err := os.Remove(filepath.Join(dir, segment.FileName(info))); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return info, err
	}
	w, err := filer.Create(info)
	if err != nil {
		return info, err
	}
	if err = w.Append(entries); err == nil {
		info.IndexStart, err = w.ForceSeal()
	}
	info.SealTime, info.MaxIndex = time.Now(), old.LastIndex()
	return info, errors.Join(err, w.Close())
}

// simulatedMachine is what the log needs of a system.Machine. A power cut drops the unsynced writes to its files.
type simulatedMachine interface {
	LogFiles(disk types.VFS) types.VFS
}

// newSegmentFiler returns the files of the log in dir.
func newSegmentFiler(dir string) *segment.Filer {
	if m := system.Simulated(); m != nil {
		return segment.NewFiler(dir, m.(simulatedMachine).LogFiles(walfs.New()))
	}
	return segment.NewFiler(dir, walfs.New())
}
