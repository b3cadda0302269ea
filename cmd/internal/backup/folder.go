package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strconv"
	"time"
)

// A stream writes its segments into folders. It begins a new one at each backup, and after each restart. So two processes
// never write into one folder, and a reader lists only the folders that it needs.
const (
	folderSegments = 4096 // at most, so that the listing of a folder stays small
	noFolder       = "0"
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

func newFolderID() string { return fmt.Sprintf("%013d%.8s", time.Now().UnixMilli(), rand.Text()) }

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

// stretch is a folder, and how many of its segments count; -1: all.
type stretch struct {
	folder string
	count  int
}

// path returns the folders from a backup up to the next one of its stream. If two folders continue the same one, a process
// has taken over from another. Both have exact moments. The one that has branched off first is of the newer process.
func (c *catalog) path(base *manifest) (path []stretch) {
	next, ends := make(map[string]folder), map[string]bool{}
	for _, f := range folders(c.sizes) {
		if other, ok := next[f.parent]; !ok || f.after <= other.after {
			next[f.parent] = f
		}
	}
	for _, info := range c.bases() {
		ends[info.m.Stream] = true
	}
	for id := base.Stream; ; {
		f, ok := next[id]
		if !ok {
			return append(path, stretch{id, -1})
		}
		path, ends[id] = append(path, stretch{id, f.after}), true
		if ends[f.id] {
			return path
		}
		id = f.id
	}
}

// bases returns the backups at which a stream continues, in the order in which they were taken.
func (c *catalog) bases() []*Info {
	return slices.DeleteFunc(slices.Clone(c.backups), func(i *Info) bool { return i.m == nil || i.m.Stream == "" })
}

// segments returns the names of the segments on a path, in order. In the place of missing ones, it returns ErrDamaged and
// continues. It ends after any other error.
func (c *catalog) segments(ctx context.Context, path []stretch) iter.Seq2[segmentName, error] {
	return func(yield func(segmentName, error) bool) {
		for _, s := range path {
			names, err := c.listFolder(ctx, s)
			if err == nil && len(names) > 0 && names[len(names)-1].number != len(names) { // a listing can miss a file that is being added
				names, err = c.listFolder(ctx, s)
			}
			if err != nil {
				yield(segmentName{}, err)
				return
			}
			if len(names) == 0 && !liveFolders(c.sizes)[s.folder] { // pruning has kept the backup without its segments
				return
			}
			next := 1
			missing := func() error { return damaged(folderPath(s.folder), "segment %d is missing", next) }
			for _, n := range names {
				if n.number != next && !yield(segmentName{}, missing()) || !yield(n, nil) {
					return
				}
				next = n.number + 1
			}
			if next <= s.count && !yield(segmentName{}, missing()) {
				return
			}
		}
	}
}

func (c *catalog) listFolder(ctx context.Context, s stretch) (names []segmentName, _ error) {
	sizes, err := c.target.ListFolder(ctx, folderPath(s.folder))
	for file := range sizes {
		if n, ok := parseSegmentName(s.folder, file); ok && (s.count < 0 || n.number <= s.count) {
			names = append(names, n)
		}
	}
	slices.SortFunc(names, func(a, b segmentName) int { return cmp.Compare(a.number, b.number) })
	return names, err
}

// liveFolders returns the folders of a listing that pruning has not deleted. If a stream was killed just after the backup that
// begins a period, the folder of that backup has no marker and no segments. Only its successor names it then.
func liveFolders(sizes map[string]int64) map[string]bool {
	live := make(map[string]bool)
	for _, f := range folders(sizes) {
		live[f.id], live[f.parent] = true, live[f.parent] || f.after == 0
	}
	return live
}
