package backup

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
	folderSegments = 4096 // at most, so that the listing of a folder stays small
	noFolder       = "0"
	markerPrefix   = "stream-"
)

var (
	folderID     = regexp.MustCompile(`^\d{13}[A-Z2-7]{8}$`)
	folderMarker = regexp.MustCompile(`^stream-(\d{13}[A-Z2-7]{8})-(0|\d{13}[A-Z2-7]{8})-(0|[1-9]\d{0,5})$`)
)

// folder is what the marker of a folder says.
type folder struct {
	id     string // sorts by time
	parent string // the folder that it continues; noFolder: only a backup leads to it
	after  int    // how many segments of parent count; its writer may have added more before it noticed its successor
}

// lastFolderMillis makes the IDs of one process rise, also within a millisecond.
var lastFolderMillis atomic.Int64

func newFolderID() string {
	for {
		last := lastFolderMillis.Load()
		if next := max(last+1, time.Now().UnixMilli()); lastFolderMillis.CompareAndSwap(last, next) {
			return fmt.Sprintf("%013d%.8s", next, rand.Text())
		}
	}
}

// began returns when the folder was begun, by the clock of its writer.
func (f folder) began() time.Time {
	millis, err := strconv.ParseInt(f.id[:13], 10, 64)
	if err != nil {
		return time.Time{}
	}
	return timeOf(millis)
}

func folderPath(id string) string { return "stream/" + id }

func (f folder) marker() string { return fmt.Sprintf("stream-%s-%s-%d", f.id, f.parent, f.after) }

// folders returns the folders that have a marker in a listing, oldest first.
func folders(sizes map[string]int64) (all []folder) {
	for name := range sizes {
		if m := folderMarker.FindStringSubmatch(name); m != nil {
			if after, err := strconv.Atoi(m[3]); err == nil {
				all = append(all, folder{m[1], m[2], after})
			}
		}
	}
	slices.SortFunc(all, func(a, b folder) int { return cmp.Compare(a.id, b.id) })
	return all
}

// listFolder returns the segments of a stretch that the target has, in order.
func (c *catalog) listFolder(ctx context.Context, s stretch) ([]segmentName, error) {
	return c.listFolderAfter(ctx, s, 0)
}

// listFolderAfter is listFolder without the first segments.
func (c *catalog) listFolderAfter(ctx context.Context, s stretch, skip int) (names []segmentName, _ error) {
	for range 2 { // a listing can miss a file that is being added
		sizes, err := c.target.ListAfter(ctx, folderPath(s.folder), "", fmt.Sprintf("%06d.", skip)) // a dot sorts after the dash of a name
		if err != nil {
			return nil, err
		}
		names = nil
		for file := range sizes {
			if n, ok := parseSegmentName(s.folder, file); ok && (s.count < 0 || n.number <= s.count) {
				names = append(names, n)
			}
		}
		slices.SortFunc(names, func(a, b segmentName) int { return cmp.Compare(a.number, b.number) })
		if len(names) == 0 || names[len(names)-1].number == skip+len(names) {
			break
		}
	}
	return names, nil
}

// liveFolders returns the folders of a listing that pruning has not deleted. If a continuous backup was killed just after the backup that
// begins a period, the folder of that backup has no marker and no segments. Only its successor names it then.
func liveFolders(sizes map[string]int64) map[string]bool {
	live := make(map[string]bool)
	for _, f := range folders(sizes) {
		live[f.id], live[f.parent] = true, live[f.parent] || f.after == 0
	}
	return live
}
