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

// pageOpOverheadBytes is what a page adds to a transaction besides its entries, with a key of the usual length.
const pageOpOverheadBytes = 2 * opOverheadBytes

func (h pageHost) ReserveMemory(bytes int) error { return h.chargeMemory(bytes) }

func (h pageHost) Charge(keys, bytes int) error {
	h.pageOps, h.txnBytes = h.pageOps+keys, h.txnBytes+bytes+keys*pageOpOverheadBytes
	switch {
	case h.needsBulk(h.pageOps):
		return errRetryAsBulk
	case h.opCount() > h.keyLimit:
		return command.TooLargeError(fmt.Sprintf("a command, MULTI or script may change at most %d keys and pages of collections: split it", h.keyLimit))
	case h.txnBytes > client.MaxAtomicBytes:
		return errTooManyBytes
	}
	return h.chargeWriteBytes(0)
}

// StageThreshold lets a bulk task stage pages. A full disk refuses staged pages, so the first staging waits until
// they would soon exceed a transaction. Later ones leave room for the deletes of the old pages.
func (h pageHost) StageThreshold() int {
	const pagesAtFirst, pagesLater = 2560, 512
	switch b := h.hints.bulk; {
	case b == nil || len(h.assumedAbsent) > 0:
		return 0
	case h.hasStagedPages:
		return pagesLater * h.env.PageBytes
	}
	return pagesAtFirst * h.env.PageBytes
}

func (h pageHost) Stage(pages []tree.Write, mark string) (uint64, error) {
	lease := tree.Anchor{ProtectedUntil: wallclock.Now().Add(2 * h.timeout()).UnixMilli(), Key: mark}
	options := []client.Option{client.NoDefaultTTL(), client.IfVersion(0)}
	ops := []client.Op{{Kind: client.OpPut, Key: []byte(mark), Value: lease.Encode(), Options: options}}
	for _, page := range pages {
		ops = append(ops, client.Op{Kind: client.OpPut, Key: []byte(page.Key), Value: page.Value, Options: options})
	}
	h.hasStagedPages = true
	h.releaseCPU()
	results, err := h.Client.Atomic(h.ctx, ops)
	if err != nil {
		return 0, asReadError(err)
	}
	return results[0].Version, nil
}

func (h pageHost) Read(pages []tree.Page) ([]string, error) {
	values, err := h.read(pages)
	if err != nil {
		return nil, err
	}
	if h.hints.readOnly {
		h.recordPagesForRetry(pages, values)
	}
	return values, h.chargeCPU(argsBytes(values) / bytesPerStep)
}

// cachedValue returns a page that came with its head, or that is in the cache.
func (h pageHost) cachedValue(page tree.Page) (string, bool) {
	if r := h.readCache[page.Key]; r != nil && r.Err == nil && tree.StampOf(resp.Text(r.Value.Value)) == page.Stamp {
		return resp.Text(r.Value.Value), true
	}
	return h.pageCache.get(page)
}

func (h pageHost) read(pages []tree.Page) ([]string, error) {
	if h.ctx.Err() != nil {
		return nil, h.deadlineError(h.timeLimitError())
	}
	values := make([]string, len(pages))
	var missing []string
	var places []int
	for i, page := range pages {
		var cached bool
		if values[i], cached = h.cachedValue(page); !cached {
			missing, places = append(missing, page.Key), append(places, i)
		}
	}
	if len(missing) == 0 {
		return values, nil
	}
	if h.reservation != 0 && h.pagesRead == 0 { // other gateways wait for this attempt, and have probably changed the same pages
		for _, key := range h.pageCache.lastWritten(missing[0]) {
			if !slices.Contains(missing, key) {
				missing = append(missing, key)
			}
		}
	}
	h.pagesRead += len(missing)
	h.metrics.pageReads.Add(float64(len(missing)))
	h.releaseCPU()
	results, err := h.Client.ReadPages(h.ctx, getOpsFor(missing))
	if err != nil {
		const longScan = 4096
		if deadline, _ := h.ctx.Deadline(); h.pagesRead > longScan && deadline.Sub(h.began) > h.config.commandTimeout/2 && h.nearDeadline() {
			return nil, h.timeLimitError()
		}
		return nil, asReadError(err)
	}
	for i := range results {
		if err := results[i].Err; err != nil && kverr.CodeOf(err) != kverr.NotFound {
			return nil, asReadError(err)
		}
		value := resp.Text(results[i].Value.Value)
		h.pageCache.put(missing[i], value) // a newer page than the wanted one serves the next try
		if i < len(places) {
			values[places[i]] = value
		}
	}
	return values, nil
}

// translateTreeError converts an error with which a command on these keys has ended halfway. No script may catch the result.
func (at *attempt) translateTreeError(err error, uses []keyAccess) error {
	if limit, ok := errors.AsType[*limitError](err); ok {
		return command.TooLargeError(limit.message)
	}
	if tree.IsMismatch(err) && at.Client.Fence().Standby() { // the rest of a change is still to be applied
		return at.recordConflict()
	}
	if errors.Is(err, tree.ErrInvalid) || errors.Is(err, tree.ErrForeign) {
		return kverr.Newf(kverr.BadRequest, "%v: delete the key", err)
	}
	if !errors.Is(err, tree.ErrChanged) {
		return err
	}
	at.releaseCPU()
	for key := range at.treeHeadKeys(uses) {
		now, err := at.Client.Head(at.ctx, resp.Bytes(key))
		if err != nil && kverr.CodeOf(err) != kverr.NotFound {
			return asReadError(err)
		}
		if now.Version != at.readCache[key].Version {
			return at.recordConflict(key)
		}
	}
	at.Log.Error("a Redis collection has lost a page", "key", uses[0].key)
	return kverr.New(kverr.BadRequest, "the collection has lost a page, because keys below .redis/ were changed or a copy of its head was stored: "+
		"restore the key from a backup, or delete it")
}

// treeHeadKeys returns the stored heads that a command may have used: its own, or after a RENAME any of the attempt.
func (at *attempt) treeHeadKeys(uses []keyAccess) iter.Seq[string] {
	return func(yield func(string) bool) {
		isHead := func(key string) bool {
			return at.readCache[key] != nil && tree.IsHead(at.readCache[key].Attributes.ContentType)
		}
		for _, u := range uses {
			if isHead(u.key) && !yield(u.key) {
				return
			}
		}
		for key, s := range at.keyStates {
			if s.changed && isHead(key) && !yield(key) {
				return
			}
		}
	}
}

// stepsPerPagePrefetch is the number of steps whose pages an attempt reads together.
const stepsPerPagePrefetch = 64

// prefetchPages lets each tree read the pages of the members that the next steps look up.
func (at *attempt) prefetchPages(steps []*step) error {
	var names map[string][]string
	for _, s := range steps {
		if s.commandDef == nil || s.spec == nil || len(s.keyAccesses) != 1 {
			continue
		}
		key := s.keyAccesses[0].key
		if name, ok := s.spec.FirstMember(s.args); ok && at.keyStates[key] != nil && at.keyStates[key].entry.Paged() {
			if names == nil {
				names = map[string][]string{}
			}
			names[key] = append(names[key], name)
		}
	}
	for key := range names {
		if err := at.keyStates[key].entry.PrefetchMembers(at.env, names[key]); err != nil {
			return at.translateTreeError(err, []keyAccess{{key: key}})
		}
	}
	return nil
}

// pageWrites is the pages of a commit.
type pageWrites struct {
	writes           []tree.Write
	treesWithGarbage []tree.Name
}

func (p *pageWrites) appendOps(ops []client.Op) []client.Op {
	options := []client.Option{client.NoDefaultTTL()}
	for _, w := range p.writes {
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
func (at *attempt) afterCommit(f *pageWrites) {
	for _, w := range f.writes {
		at.pageCache.put(w.Key, resp.Text(w.Value))
	}
	if at.reservation != 0 {
		at.pageCache.recordWritten(f.writes)
	}
	for _, name := range f.treesWithGarbage {
		at.sweeper.ScheduleSweep(name)
	}
	for key, s := range at.keyStates {
		if t := s.entry.Tree(); s.changed && t != nil {
			at.sweeper.RecordReplacement(key, t.Name)
		} else if s.changed && !s.entry.Paged() {
			at.sweeper.RecordReplacement(key, "")
		}
	}
}
