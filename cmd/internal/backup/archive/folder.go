package archive

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"sync/atomic"
	"time"
)

// A continuous backup writes its segments into folders. It begins a new one at each backup, and after each restart. So two processes
// never write into one folder, and a reader lists only the folders that it needs.
const (
	MaxFolderSegments  = 4096 // keeps the listing of a folder small
	NoFolder           = "0"
	FolderMarkerPrefix = "stream-"
)

var (
	folderIDPattern     = regexp.MustCompile(`^\d{13}[A-Z2-7]{8}$`)
	folderMarkerPattern = regexp.MustCompile(`^stream-(\d{13}[A-Z2-7]{8})-(0|\d{13}[A-Z2-7]{8})-(0|[1-9]\d{0,5})$`)
)

// Folder is what the marker of a folder says.
type Folder struct {
	ID             string // sorts by time
	Parent         string // the folder that it continues; NoFolder: only a backup leads to it
	ParentSegments int    // how many segments of Parent count; its writer may have added more before it noticed its successor
}

// lastFolderMillis makes the IDs of one process rise, also within a millisecond.
var lastFolderMillis atomic.Int64

// NewFolderID returns a unique ID that sorts after the earlier ones of this process.
func NewFolderID() string {
	for {
		last := lastFolderMillis.Load()
		if next := max(last+1, time.Now().UnixMilli()); lastFolderMillis.CompareAndSwap(last, next) {
			return fmt.Sprintf("%013d%.8s", next, rand.Text())
		}
	}
}

// StartTime returns when the folder was begun, by the clock of its writer.
func (f Folder) StartTime() time.Time {
	millis, err := strconv.ParseInt(f.ID[:13], 10, 64)
	if err != nil {
		return time.Time{}
	}
	return TimeFromMillis(millis)
}

// FolderPath returns where the segments of a folder are.
func FolderPath(id string) string { return "stream/" + id }

// MarkerName returns the name of the file that announces the folder.
func (f Folder) MarkerName() string {
	return fmt.Sprintf("stream-%s-%s-%d", f.ID, f.Parent, f.ParentSegments)
}

// Folders returns the folders that have a marker in a listing, oldest first.
func (sizes Listing) Folders() (all []Folder) {
	for name := range sizes {
		if m := folderMarkerPattern.FindStringSubmatch(name); m != nil {
			if after, err := strconv.Atoi(m[3]); err == nil {
				all = append(all, Folder{m[1], m[2], after})
			}
		}
	}
	slices.SortFunc(all, func(a, b Folder) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

// listFolder returns the segments of a range that the target has, in order.
func (c *Catalog) listFolder(ctx context.Context, s SegmentRange) ([]SegmentName, error) {
	return c.listFolderAfter(ctx, s, 0)
}

// listFolderAfter is listFolder without the first segments.
func (c *Catalog) listFolderAfter(ctx context.Context, s SegmentRange, skip int) (names []SegmentName, _ error) {
	for range 2 { // a listing can miss a file that is being added
		sizes, err := c.Target.ListAfter(ctx, FolderPath(s.Folder), "", fmt.Sprintf("%06d.", skip)) // a dot sorts after the dash of a name
		if err != nil {
			return nil, err
		}
		names = nil
		for file := range sizes {
			if n, ok := ParseSegmentName(s.Folder, file); ok && (s.Count < 0 || n.Number <= s.Count) {
				names = append(names, n)
			}
		}
		slices.SortFunc(names, func(a, b SegmentName) int { return cmp.Compare(a.Number, b.Number) })
		if len(names) == 0 || names[len(names)-1].Number == skip+len(names) {
			break
		}
	}
	return names, nil
}

// UnprunedFolders returns the folders of a listing that pruning has not deleted. If a continuous backup was killed just after the backup that
// begins a period, the folder of that backup has no marker and no segments. Only its successor names it then.
func (sizes Listing) UnprunedFolders() map[string]bool {
	live := make(map[string]bool)
	for _, f := range sizes.Folders() {
		live[f.ID], live[f.Parent] = true, live[f.Parent] || f.ParentSegments == 0
	}
	return live
}
