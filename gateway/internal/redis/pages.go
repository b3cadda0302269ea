package redis

import (
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/internal/wallclock"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// pageHost is an attempt as the tree.Host of its collections. It reads pages with the gateway's own identity: the caller's right to
// the head, and the anchor, have been checked before.
type pageHost struct{ *attempt }

// pageOpBytes is what a page adds to a transaction besides its entries, with a key of the usual length.
const pageOpBytes = 2 * opBytes

func (h pageHost) Take(bytes int) error { return h.take(bytes) }

func (h pageHost) Charge(keys, bytes int) error {
	h.pageOps, h.bytes = h.pageOps+keys, h.bytes+bytes+keys*pageOpBytes
	switch {
	case h.outgrown(h.pageOps):
		return errBulk
	case h.operations() > h.keyLimit:
		return command.TooLargeError(fmt.Sprintf("a command, MULTI or script may change at most %d keys and pages of collections: split it", h.keyLimit))
	case h.bytes > client.MaxAtomicBytes:
		return errTooManyBytes
	}
	return h.room(0)
}

// StageFrom lets a bulk task stage pages. Sweepers of earlier releases would ignore the lease of their mark. A full disk refuses staged
// pages, so the first staging waits until they would soon exceed a transaction. Later ones leave room for the deletes of the old pages.
func (h pageHost) StageFrom() int {
	const pagesAtFirst, pagesLater = 2560, 512
	switch b := h.lessons.bulk; {
	case b == nil || !b.guarded || len(h.guessed) > 0:
		return 0
	case h.staged:
		return pagesLater * h.env.PageBytes
	}
	return pagesAtFirst * h.env.PageBytes
}

func (h pageHost) Stage(pages []tree.Write, mark string) (uint64, error) {
	lease := tree.Anchor{Until: wallclock.Now().Add(2 * h.timeout()).UnixMilli(), Key: mark}
	options := []client.Option{client.NoDefaultTTL(), client.IfVersion(0)}
	ops := []client.Op{{Kind: client.OpPut, Key: []byte(mark), Value: lease.Encode(), Options: options}}
	for _, page := range pages {
		ops = append(ops, client.Op{Kind: client.OpPut, Key: []byte(page.Key), Value: page.Value, Options: options})
	}
	h.staged = true
	h.rest()
	results, err := h.Client.Atomic(h.ctx, ops)
	if err != nil {
		return 0, ofRead(err)
	}
	return results[0].Version, nil
}

func (h pageHost) Read(pages []tree.Page) ([]string, error) {
	values, err := h.read(pages)
	if err != nil {
		return nil, err
	}
	if h.lessons.onlyReads {
		h.notePages(pages, values)
	}
	return values, h.compute(sizeOf(values) / bytesPerStep)
}

// inMemory returns a page that came with its head, or that is in the cache.
func (h pageHost) inMemory(page tree.Page) (string, bool) {
	if r := h.known[page.Key]; r != nil && r.Err == nil && tree.StampOf(resp.Text(r.Value.Value)) == page.Stamp {
		return resp.Text(r.Value.Value), true
	}
	return h.pages.get(page)
}

func (h pageHost) read(pages []tree.Page) ([]string, error) {
	if h.ctx.Err() != nil {
		return nil, h.outOfTime(h.tookTooLong())
	}
	values := make([]string, len(pages))
	var missing []string
	var places []int
	for i, page := range pages {
		var cached bool
		if values[i], cached = h.inMemory(page); !cached {
			missing, places = append(missing, page.Key), append(places, i)
		}
	}
	if len(missing) == 0 {
		return values, nil
	}
	if h.reservation != 0 && h.pagesRead == 0 { // other gateways wait for this attempt, and have probably changed the same pages
		for _, key := range h.pages.lastWritten(missing[0]) {
			if !slices.Contains(missing, key) {
				missing = append(missing, key)
			}
		}
	}
	h.pagesRead += len(missing)
	h.metrics.pageReads.Add(float64(len(missing)))
	h.rest()
	results, err := h.Client.ReadPages(h.ctx, getsOf(missing))
	if err != nil {
		const longScan = 4096
		if deadline, _ := h.ctx.Deadline(); h.pagesRead > longScan && deadline.Sub(h.began) > h.config.commandTimeout/2 && h.nearDeadline() {
			return nil, h.tookTooLong()
		}
		return nil, ofRead(err)
	}
	for i := range results {
		if err := results[i].Err; err != nil && kverr.CodeOf(err) != kverr.NotFound {
			return nil, ofRead(err)
		}
		value := resp.Text(results[i].Value.Value)
		h.pages.put(missing[i], value) // a newer page than the wanted one serves the next try
		if i < len(places) {
			values[places[i]] = value
		}
	}
	return values, nil
}

// ofTrees converts an error with which a command on these keys has ended halfway. No script may catch the result.
func (at *attempt) ofTrees(err error, uses []use) error {
	if limit, ok := errors.AsType[*limitError](err); ok {
		return command.TooLargeError(limit.message)
	}
	if tree.Mismatched(err) && at.Client.Fence().Standby() { // the rest of a change is still to be applied
		return at.conflict()
	}
	if errors.Is(err, tree.ErrInvalid) || errors.Is(err, tree.ErrForeign) {
		return kverr.Newf(kverr.BadRequest, "%v: delete the key", err)
	}
	if !errors.Is(err, tree.ErrChanged) {
		return err
	}
	at.rest()
	for key := range at.treesOf(uses) {
		now, err := at.Client.Head(at.ctx, resp.Bytes(key))
		if err != nil && kverr.CodeOf(err) != kverr.NotFound {
			return ofRead(err)
		}
		if now.Version != at.known[key].Version {
			return at.conflict(key)
		}
	}
	at.Log.Error("a Redis collection has lost a page", "key", uses[0].key)
	return kverr.New(kverr.BadRequest, "the collection has lost a page, because keys below .redis/ were changed or a copy of its head was stored: "+
		"restore the key from a backup, or delete it")
}

// treesOf returns the stored heads that a command may have used: its own, or after a RENAME any of the attempt.
func (at *attempt) treesOf(uses []use) iter.Seq[string] {
	return func(yield func(string) bool) {
		isHead := func(key string) bool {
			return at.known[key] != nil && tree.IsHead(at.known[key].Attributes.ContentType)
		}
		for _, u := range uses {
			if isHead(u.key) && !yield(u.key) {
				return
			}
		}
		for key, s := range at.slots {
			if s.changed && isHead(key) && !yield(key) {
				return
			}
		}
	}
}

// expectEvery is the number of steps whose pages an attempt reads together.
const expectEvery = 64

// expect lets each tree read the pages of the members that the next steps look up.
func (at *attempt) expect(steps []*step) error {
	var names map[string][]string
	for _, s := range steps {
		if s.verb == nil || s.spec == nil || len(s.uses) != 1 {
			continue
		}
		key := s.uses[0].key
		if name, ok := s.spec.Member(s.args); ok && at.slots[key] != nil && at.slots[key].entry.Paged() {
			if names == nil {
				names = map[string][]string{}
			}
			names[key] = append(names[key], name)
		}
	}
	for key := range names {
		if err := at.slots[key].entry.Expect(at.env, names[key]); err != nil {
			return at.ofTrees(err, []use{{key: key}})
		}
	}
	return nil
}

// flushed is the pages of a commit.
type flushed struct {
	writes  []tree.Write
	garbage []tree.Name // of the trees that leave pages behind
}

func (f *flushed) operations(ops []client.Op) []client.Op {
	options := []client.Option{client.NoDefaultTTL()}
	for _, w := range f.writes {
		switch {
		case w.IfVersion != 0:
			ops = append(ops, client.Op{Kind: client.OpDelete, Key: resp.Bytes(w.Key), Options: []client.Option{client.IfVersion(w.IfVersion)}})
		case w.Delete:
			ops = append(ops, client.Op{Kind: client.OpDelete, Key: resp.Bytes(w.Key)})
		default:
			ops = append(ops, client.Op{Kind: client.OpPut, Key: resp.Bytes(w.Key), Value: w.Value, Options: options})
		}
	}
	return ops
}

// afterCommit keeps the pages that the attempt has written, and tells the sweeper what has become garbage.
func (at *attempt) afterCommit(f *flushed) {
	for _, w := range f.writes {
		at.pages.put(w.Key, resp.Text(w.Value))
	}
	if at.reservation != 0 {
		at.pages.noteWritten(f.writes)
	}
	for _, name := range f.garbage {
		at.sweeper.Suspect(name)
	}
	for key, s := range at.slots {
		if t := s.entry.Tree(); s.changed && t != nil {
			at.sweeper.Replaced(key, t.Name)
		} else if s.changed && !s.entry.Paged() {
			at.sweeper.Replaced(key, "")
		}
	}
}
