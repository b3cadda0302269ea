package faults

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/kringdb/kring/proto/kverr"
)

// Lister is a Store that can list keys.
type Lister interface {
	// List returns a page of the keys that begin with prefix, in order, and the cursor of the next page. An empty cursor
	// requests the first page, and marks the last one.
	List(ctx context.Context, prefix, cursor string) (keys []string, next string, err error)
}

// levelLister is a Lister that can list folders. A page has its keys and folders in one order.
type levelLister interface {
	listLevel(ctx context.Context, prefix, separator, cursor string) (entries []string, next string, err error)
}

// listedSeparator groups the numbered keys into folders of 1, 10 and 100 keys.
const listedSeparator = "1"

// tooOld reports whether a cluster has refused a parameter that its release or level lacks.
func tooOld(err error) bool {
	return kverr.CodeOf(err) == kverr.UpgradeFirst || err != nil && strings.Contains(err.Error(), "unknown query parameter")
}

// listings writes keys that never change, and then lists them again and again. Every listing must have each key once, in
// order. Each page is a step of its own, so faults happen between the pages.
type listings struct {
	*shared
	lister Lister
	all    []*listingClient
	whole  *findings
}

// listingClient owns the keys PREFIXlisted/NUMBER/0000, 0001, …
type listingClient struct {
	w       *listings
	number  int
	written int
	cursor  string
	seen    []string // by the listing in progress
	folders bool     // that listing has a separator, as every second one does
}

const (
	listedKeys = 200
	levelEvery = 25 // writes between two listings with folders, so that short runs have some
)

func newListings(s *shared, lister Lister) *listings {
	w := &listings{shared: s, lister: lister, whole: newFindings("a listing has every key once, in order", "listings")}
	for n := range s.config.Listings {
		w.all = append(w.all, &listingClient{w: w, number: n})
	}
	return w
}

func (w *listings) clients() []client {
	all := make([]client, len(w.all))
	for i, c := range w.all {
		all[i] = c
	}
	return all
}

func (c *listingClient) prefix() string {
	return fmt.Sprintf("%slisted/%d/", c.w.config.Prefix, c.number)
}

func (c *listingClient) key(i int) string { return fmt.Sprintf("%s%04d", c.prefix(), i) }

func (c *listingClient) step(ctx context.Context) {
	if lister, ok := c.w.lister.(levelLister); ok && c.folders {
		c.pageOfLevel(ctx, lister)
		return
	}
	if c.written == listedKeys {
		_ = c.page(ctx) // counted; the next step tries again
		return
	}
	call := c.w.clock.Now()
	_, err := c.w.store.Put(ctx, c.key(c.written), []byte("listed"), PutOptions{})
	c.w.tally.count(kindPut, err, call)
	if err == nil {
		c.written++
		c.folders = c.written%levelEvery == 0
	}
}

// page reads the next page, and judges the listing after the last one.
func (c *listingClient) page(ctx context.Context) error {
	call := c.w.clock.Now()
	keys, next, err := c.w.lister.List(ctx, c.prefix(), c.cursor)
	c.w.tally.count(kindGet, err, call)
	if err != nil {
		return err
	}
	c.seen, c.cursor = append(c.seen, keys...), next
	if next == "" {
		c.judge()
		c.seen, c.folders = nil, c.written == listedKeys
	}
	return nil
}

// pageOfLevel is page for a listing with folders.
func (c *listingClient) pageOfLevel(ctx context.Context, lister levelLister) {
	call := c.w.clock.Now()
	entries, next, err := lister.listLevel(ctx, c.prefix(), listedSeparator, c.cursor)
	if tooOld(err) {
		c.seen, c.cursor, c.folders = nil, "", false
		return
	}
	c.w.tally.count(kindGet, err, call)
	if err != nil {
		return
	}
	c.seen, c.cursor = append(c.seen, entries...), next
	if next != "" {
		return
	}
	want := make([]string, c.written)
	for i := range want {
		want[i] = c.prefix() + strings.SplitAfter(strings.TrimPrefix(c.key(i), c.prefix()), listedSeparator)[0]
	}
	c.w.whole.checked(1)
	if want = slices.Compact(want); !slices.Equal(c.seen, want) {
		c.w.whole.violation("a listing with a separator has %q instead of %q", c.seen, want)
	}
	c.seen, c.folders = nil, false
}

func (c *listingClient) judge() {
	c.w.whole.checked(1)
	if len(c.seen) == c.written+1 && c.written < listedKeys {
		c.seen = c.seen[:c.written] // the last write was not acknowledged, and may be there
	}
	for i := range c.written {
		if i < len(c.seen) && c.seen[i] == c.key(i) {
			continue
		}
		got := "the end"
		if i < len(c.seen) {
			got = fmt.Sprintf("%q", c.seen[i])
		}
		c.w.whole.violation("a listing of %q has %s where %q belongs (in it elsewhere: %t)", c.prefix(), got, c.key(i),
			slices.Contains(c.seen, c.key(i)))
		return
	}
	if len(c.seen) > c.written {
		c.w.whole.violation("a listing of %q goes on with %q after its last key", c.prefix(), c.seen[c.written])
	}
}

// audit makes one more listing.
func (w *listings) audit(ctx context.Context) {
	for _, c := range w.all {
		c.cursor, c.seen, c.folders = "", nil, false
		attempts := 0
		for again := true; again; again = c.cursor != "" {
			err := c.page(ctx)
			for ; err != nil && kverr.Retryable(kverr.CodeOf(err)) && attempts < readBackAttempts && pause(ctx, readBackPause); attempts++ {
				err = c.page(ctx)
			}
			if err != nil {
				w.whole.violation("%q cannot be listed: %v", c.prefix(), err)
				break
			}
		}
	}
}

func (w *listings) verdicts() []Verdict { return []Verdict{w.whole.result()} }
