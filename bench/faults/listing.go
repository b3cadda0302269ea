package faults

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/proto/kverr"
)

// Lister is a Store that can list keys.
type Lister interface {
	// List returns a page of the keys that begin with prefix, in order, and the cursor of the next page. An empty cursor
	// requests the first page, and marks the last one.
	List(ctx context.Context, prefix, cursor string) (keys []string, next string, err error)
}

// folderLister is a Lister that can list folders. A page has its keys and folders in one order.
type folderLister interface {
	listWithFolders(ctx context.Context, prefix, separator, cursor string) (entries []string, next string, err error)
}

// folderSeparator groups the numbered keys into folders of 1, 10 and 100 keys.
const folderSeparator = "1"

// isUnsupportedByCluster reports whether a cluster has refused a parameter that its release or level lacks.
func isUnsupportedByCluster(err error) bool {
	return kverr.CodeOf(err) == kverr.UpgradeFirst || err != nil && strings.Contains(err.Error(), "unknown query parameter")
}

// listingWorkload writes keys that never change, and then lists them again and again. Every listing must have each key
// once, in order. Each page is a step of its own, so faults happen between the pages.
type listingWorkload struct {
	*workloadEnv
	lister            Lister
	allClients        []*listingClient
	completenessCheck *checkRecorder
}

// listingClient owns the keys PREFIXlisted/NUMBER/0000, 0001, …
type listingClient struct {
	workload      *listingWorkload
	id            int
	keysWritten   int
	cursor        string
	listedEntries []string // entries that the listing in progress has returned
	withFolders   bool     // the listing in progress has a separator, as every second one does
}

const (
	keysPerListing         = 200
	writesPerFolderListing = 25 // writes between two listings with folders, so that short runs have some
)

func newListingWorkload(s *workloadEnv, lister Lister) *listingWorkload {
	w := &listingWorkload{workloadEnv: s, lister: lister, completenessCheck: newCheckRecorder("a listing has every key once, in order", "listings")}
	for n := range s.config.Listings {
		w.allClients = append(w.allClients, &listingClient{workload: w, id: n})
	}
	return w
}

func (w *listingWorkload) clients() []client {
	all := make([]client, len(w.allClients))
	for i, c := range w.allClients {
		all[i] = c
	}
	return all
}

func (c *listingClient) prefix() string {
	return fmt.Sprintf("%slisted/%d/", c.workload.config.Prefix, c.id)
}

func (c *listingClient) key(i int) string { return fmt.Sprintf("%s%04d", c.prefix(), i) }

func (c *listingClient) step(ctx context.Context) {
	if lister, ok := c.workload.lister.(folderLister); ok && c.withFolders {
		c.readFolderPage(ctx, lister)
		return
	}
	if c.keysWritten == keysPerListing {
		_ = c.readPage(ctx) // counted; the next step tries again
		return
	}
	call := c.workload.clock.Now()
	_, err := c.workload.store.Put(ctx, c.key(c.keysWritten), []byte("listed"), PutOptions{})
	c.workload.opCounter.record(kindPut, err, call)
	if err == nil {
		c.keysWritten++
		c.withFolders = c.keysWritten%writesPerFolderListing == 0
	}
}

// readPage reads the next page, and checks the listing after the last one.
func (c *listingClient) readPage(ctx context.Context) error {
	call := c.workload.clock.Now()
	keys, next, err := c.workload.lister.List(ctx, c.prefix(), c.cursor)
	c.workload.opCounter.record(kindGet, err, call)
	if err != nil {
		return err
	}
	c.listedEntries, c.cursor = append(c.listedEntries, keys...), next
	if next == "" {
		c.checkListing()
		c.listedEntries, c.withFolders = nil, c.keysWritten == keysPerListing
	}
	return nil
}

// readFolderPage is readPage for a listing with folders.
func (c *listingClient) readFolderPage(ctx context.Context, lister folderLister) {
	call := c.workload.clock.Now()
	entries, next, err := lister.listWithFolders(ctx, c.prefix(), folderSeparator, c.cursor)
	if isUnsupportedByCluster(err) {
		c.listedEntries, c.cursor, c.withFolders = nil, "", false
		return
	}
	c.workload.opCounter.record(kindGet, err, call)
	if err != nil {
		return
	}
	c.listedEntries, c.cursor = append(c.listedEntries, entries...), next
	if next != "" {
		return
	}
	want := make([]string, c.keysWritten)
	for i := range want {
		want[i] = c.prefix() + strings.SplitAfter(strings.TrimPrefix(c.key(i), c.prefix()), folderSeparator)[0]
	}
	c.workload.completenessCheck.addChecked(1)
	if want = slices.Compact(want); !slices.Equal(c.listedEntries, want) {
		c.workload.completenessCheck.addViolation("a listing with a separator has %q instead of %q", c.listedEntries, want)
	}
	c.listedEntries, c.withFolders = nil, false
}

func (c *listingClient) checkListing() {
	c.workload.completenessCheck.addChecked(1)
	if len(c.listedEntries) == c.keysWritten+1 && c.keysWritten < keysPerListing {
		c.listedEntries = c.listedEntries[:c.keysWritten] // the last write was not acknowledged, and may be there
	}
	for i := range c.keysWritten {
		if i < len(c.listedEntries) && c.listedEntries[i] == c.key(i) {
			continue
		}
		got := "the end"
		if i < len(c.listedEntries) {
			got = fmt.Sprintf("%q", c.listedEntries[i])
		}
		c.workload.completenessCheck.addViolation("a listing of %q has %s where %q belongs (in it elsewhere: %t)", c.prefix(), got, c.key(i),
			slices.Contains(c.listedEntries, c.key(i)))
		return
	}
	if len(c.listedEntries) > c.keysWritten {
		c.workload.completenessCheck.addViolation("a listing of %q goes on with %q after its last key", c.prefix(), c.listedEntries[c.keysWritten])
	}
}

// audit makes one more listing.
func (w *listingWorkload) audit(ctx context.Context) {
	for _, c := range w.allClients {
		c.cursor, c.listedEntries, c.withFolders = "", nil, false
		attempts := 0
		for again := true; again; again = c.cursor != "" {
			err := c.readPage(ctx)
			for ; err != nil && kverr.Retryable(kverr.CodeOf(err)) && attempts < readBackAttempts &&
				backoff.Sleep(ctx, readBackRetryDelay); attempts++ {
				err = c.readPage(ctx)
			}
			if err != nil {
				w.completenessCheck.addViolation("%q cannot be listed: %v", c.prefix(), err)
				break
			}
		}
	}
}

func (w *listingWorkload) verdicts() []Verdict { return []Verdict{w.completenessCheck.result()} }
