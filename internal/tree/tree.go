package tree

import (
	"errors"

	"github.com/kringdb/kring/internal/knob"
)

// PageBytes is the usual size at which a page splits. A leaf with one item can be larger.
const PageBytes = 4 << 10

// Page names one state of a page or an anchor.
type Page struct {
	Key   string
	Stamp uint64
}

// Host does a tree's I/O, and bounds its work. An error of a method ends the enclosing Try.
type Host interface {
	// Read returns the values of the keys, with "" for an absent one. It may return an older value that has the page's stamp.
	Read(pages []Page) ([]string, error)
	// Charge says how the writes of the next Flush have grown: in keys, and in the bytes of values. Both can be negative.
	Charge(keys, bytes int) error
	// ReserveMemory says that the tree needs more memory.
	ReserveMemory(bytes int) error
}

var (
	// ErrChanged says that a page does not belong to the head. Usually the head has changed since it was read. If it has
	// not, a page is lost.
	ErrChanged = errors.New("a page of the collection is missing or of another version")
	// ErrInvalid says that a head or a page is not in the stored format.
	ErrInvalid = errors.New("the value is not a valid tree")
	// ErrForeign says that a head is a copy of another key's head.
	ErrForeign = errors.New("the pages of the collection belong to another key")
)

type fault struct{ error }

// Fail ends the enclosing Try with an error.
func Fail(err error) { panic(fault{err}) }

func must(err error) {
	if err != nil {
		Fail(err)
	}
}

// Try runs f, which may use trees. It returns the error that has ended f.
func Try(f func()) (err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case fault:
			err = r.error
		default:
			panic(r)
		}
	}()
	f()
	return nil
}

// Tree is a collection with its changes since it was read. It is for one goroutine.
type Tree struct {
	Head
	host      Host
	pageBytes int
	ownerKey  string   // the key that the anchor names
	rootRef   childRef // the root always counts as changed

	pageCache   map[uint64]*node // unchanged pages, by number
	cachedBytes int

	dirtyBytes                  int
	freedPages, droppedSubtrees []uint64 // pages to delete, and subtrees to mark
	stagingMarks                []Write  // the commit deletes them
	unstagedBytes               int      // the part of dirtyBytes for the parents that remained after the last staging
	reservedBytes               int      // memory reserved from the host
}

// New returns an empty tree. Its pages split at pageBytes.
func New(host Host, pageBytes int) *Tree {
	root := &node{}
	return &Tree{Head: Head{root: root}, host: host, pageBytes: pageBytes, rootRef: childRef{dirty: root}}
}

// Open returns the tree whose head is stored at key. It must run within Try.
func Open(key, head string, host Host, pageBytes int) *Tree {
	h, ok := ParseHead(head)
	if !ok {
		Fail(ErrInvalid)
	}
	t := &Tree{Head: h, host: host, pageBytes: pageBytes, ownerKey: key, rootRef: childRef{dirty: h.root}}
	t.rootRef.count, t.rootRef.weight = h.root.totals()
	if h.Name == "" {
		return t
	}
	values, err := host.Read([]Page{{h.Name.AnchorKey(), h.AnchorStamp}})
	must(err)
	switch a, ok := ParseAnchor(values[0]); {
	case !ok || a.Stamp != h.AnchorStamp:
		Fail(ErrChanged)
	case a.Key != key:
		Fail(ErrForeign)
	}
	return t
}

// Len returns the number of items.
func (t *Tree) Len() int { return t.rootRef.count }

// HeadBytes returns at least the length of the head that Flush would return.
func (t *Tree) HeadBytes() int { return t.maxEncodedSize() }

// A tree keeps maxReadBytes of unchanged pages. It reads at most maxBatchBytes at once, or one page.
const (
	maxReadBytes  = 1 << 20
	maxBatchBytes = maxReadBytes / 2
	maxBatchPages = 256
)

// loadNode returns the child of a ref, which has the given height.
func (t *Tree) loadNode(r *childRef, height int) *node {
	if r.dirty != nil {
		return r.dirty
	}
	if t.pageCache[r.pageNumber] == nil {
		t.loadPages([]*childRef{r}, height)
	}
	n := t.pageCache[r.pageNumber]
	if count, weight := n.totals(); n.height != height || count != r.count || weight != r.weight {
		Fail(ErrInvalid)
	}
	return n
}

func (t *Tree) isLoaded(r *childRef) bool { return r.dirty != nil || t.pageCache[r.pageNumber] != nil }

// loadPages reads, in one request, as many of the first refs as fit into a batch. It returns how many it has passed.
func (t *Tree) loadPages(refs []*childRef, height int) (passed int) {
	var pages []Page
	var numbers []uint64
	for bytes := 0; passed < len(refs); passed++ {
		if knob.Reached("redis.read-pages", len(pages), maxBatchPages) {
			break
		}
		r, size := refs[passed], t.pageBytes
		if t.isLoaded(r) {
			continue
		}
		if height == 0 {
			size = r.weight
		}
		bytes += size
		if bytes > maxBatchBytes && len(pages) > 0 {
			break
		}
		pages, numbers = append(pages, Page{t.Name.PageKey(r.pageNumber), r.stamp}), append(numbers, r.pageNumber)
	}
	if len(pages) == 0 {
		return passed
	}
	values, err := t.host.Read(pages)
	must(err)
	if t.pageCache == nil || t.cachedBytes > maxReadBytes {
		t.pageCache, t.cachedBytes = map[uint64]*node{}, 0
	}
	for i, value := range values {
		d := decoder{rest: value}
		if d.stamp() != pages[i].Stamp || d.failed {
			Fail(ErrChanged)
		}
		n := d.node()
		if n == nil {
			Fail(ErrInvalid)
		}
		t.pageCache[numbers[i]], t.cachedBytes = n, t.cachedBytes+n.size
	}
	t.reservePageMemory()
	return passed
}

// Reserve takes memory for what the caller copies from the tree.
func (t *Tree) Reserve(bytes int) { must(t.host.ReserveMemory(bytes)) }

// reservePageMemory takes the memory for the pages that the tree holds: their stored form, their entries, and their next stored form.
func (t *Tree) reservePageMemory() {
	if needed := 2*t.cachedBytes + 3*t.dirtyBytes - t.reservedBytes; needed > 0 {
		t.reservedBytes += needed
		must(t.host.ReserveMemory(needed))
	}
}

// IsMismatch reports whether err says that a head and its pages do not form a tree.
func IsMismatch(err error) bool {
	return errors.Is(err, ErrChanged) || errors.Is(err, ErrInvalid) || errors.Is(err, ErrForeign)
}
