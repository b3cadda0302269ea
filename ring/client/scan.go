package client

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/folder"
	"github.com/kringdb/kring/internal/progress"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// Range selects keys for Scan and Watch. The zero value selects all keys.
type Range struct {
	Prefix  []byte // keys that begin with it
	Start   []byte // the first key, or where it would be
	End     []byte // the end, which is not included; empty: none
	Reverse bool   // begin with the last key
	Limit   int    // keys at most; 0: all
	Values  bool   // return the values and attributes, too
	// Frozen names a state of one partition, so that several calls of Scan read the same moment; 0: none. Choose a random number.
	// Prefix must have a whole hash tag. Without Keys, Scan freezes the present state and lists nothing. With up to 8,192 Keys, it lists
	// those from that state. It fails with ErrPreconditionFailed if the state has ended: after a pause of 15 s, or a change of the
	// primary.
	Frozen uint64
	Keys   [][]byte
	// Separator lists one level of a tree. Keys that contain it after Prefix are replaced by their folders: see
	// Item.Folder. Limit and CountKeys count both keys and folders. Watches refuse it.
	Separator []byte
}

// Item is one key of a listing.
type Item struct {
	Key        []byte
	Version    uint64
	Size       uint64     // length of the value
	Value      []byte     // only with Range.Values
	Attributes Attributes // only Expires is certain to be set without Range.Values
	// Folder says that the range has keys that begin with Key, which ends with Range.Separator. No other field is set.
	Folder bool
}

// maxScanPageKeys is how many keys a node is asked for at a time, if the range has no lower limit.
const maxScanPageKeys = 8192

// Scan lists the keys of a range in byte order. Each key appears once. A key is listed if its last write was
// acknowledged before the call, and if it has not changed since. Keys that are written, deleted or expire during the
// listing may or may not appear.
//
// The listing continues while partitions move or fail over. If a partition does not answer within Config.Timeout, the
// last pair has an error: no key before it is missing, and a new Scan can continue after the last key.
func (c *Client) Scan(ctx context.Context, r Range) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		if err := c.checkSeparator(&r); err != nil {
			yield(Item{}, err)
			return
		}
		s := newScan(c, &r)
		if r.Frozen != 0 {
			s.frozenID, s.frozenKeys, s.reverse = r.Frozen, r.Keys, false
		} else {
			defer s.attachMemoryBudget(ctx)()
		}
		s.keysLeft = r.Limit
		if r.Limit == 0 || r.Limit > maxScanPageKeys {
			defer s.startReadAhead(ctx)()
		}
		s.long = r.Limit == 0 || r.Limit > 2*maxScanPageKeys // A page would leave most of a node's buffer unread.
		report := listingReport{reporter: c.reporter, began: c.reporter.begin(ctx)}
		for n := 0; r.Limit == 0 || n < r.Limit; n++ {
			item, err := s.next(ctx)
			report.observe(ctx, err)
			if err != nil {
				yield(Item{}, err)
				return
			}
			if item == nil || !yield(s.itemOrFolder(item), nil) {
				return
			}
		}
	}
}

// CountKeys returns the number of keys in a range. Limit and Reverse do not matter. Each partition is counted at a moment
// of its own.
func (c *Client) CountKeys(ctx context.Context, r Range) (uint64, error) {
	if len(r.Separator) > 0 {
		return c.countKeysAndFolders(ctx, r)
	}
	s := newScan(c, &r)
	s.countOnly = true
	began := c.reporter.begin(ctx)
	err := s.fillSources(ctx)
	c.reporter.end(ctx, began, err)
	return s.count.Load(), err
}

func itemOf(m *kringv1.ScanResponse_Item) Item {
	// Without the copies, one key would keep the answer with thousands of others in memory.
	item := Item{Key: bytes.Clone(m.GetKey()), Version: m.GetVersion(), Size: m.GetValueBytes(), Value: m.GetValue()}
	if len(item.Value) < MaxValueBytes/4 { // a larger value is most of its answer
		item.Value = bytes.Clone(item.Value)
	}
	if m.GetAttributes() != nil {
		item.Attributes = decodeAttributes(m.GetAttributes(), true)
	}
	return item
}

// scan merges the listings of all nodes. Each source is a node with the partitions of which it is the primary. While a
// partition has no source, the scan returns nothing, so that no key is missing.
type scan struct {
	client      *Client
	from, to    []byte        // the range; to is nil without an end
	lastKey     []byte        // the last key that was returned; nil: none
	timeout     time.Duration // wait for the next key, if the context has no deadline
	reverse     bool
	withValues  bool
	folders     folder.Rule
	pageLimit   uint32       // keys of one answer
	keysLeft    int          // keys that the caller still wants; 0: all
	routed      bool         // the scan has had sources
	batcher     *scanBatcher // takes the next requests; nil: they go alone
	frozenID    uint64       // see Range.Frozen
	frozenKeys  [][]byte
	long        bool          // nodes may buffer keys for its next requests
	keepExpired bool          // see ScanRequest.keep_expired
	countOnly   bool          // only count keys
	count       atomic.Uint64 // keys of the partitions that have answered
	appliedSeqs []uint64      // not nil: only read the last applied entry of each partition, or of the only one
	sources     []*scanSource
	unassigned  []ring.PartitionID // partitions without a source
	// startCommitPoints has, by partition, the commit point in the first answer for it; nil: not needed. It has no lock, so such
	// a scan must not read ahead.
	startCommitPoints []uint64

	readAheadCtx context.Context // governs reads of keys that are not needed yet; nil: there are none
	readAheads   sync.WaitGroup

	memory scanMemory
}

// scanSource is what one node has returned of its partitions.
type scanSource struct {
	node          *node
	partitions    []*kringv1.ScanRequest_Partition // never modified
	id            uint64                           // see ScanRequest.listing_id
	fetchedOnce   bool
	items         []*kringv1.ScanResponse_Item
	chargedBytes  int // what items takes of scan.memory
	lastPageBytes int
	done          bool          // there are no keys after items
	nextPage      chan scanPage // gets the keys after items; nil: they are not being read
}

// scanPage is the answer of a node.
type scanPage struct {
	items        []*kringv1.ScanResponse_Item
	chargedBytes int // what the page takes of scan.memory
	bytes        int
	more         bool
	err          *kverr.Error
	// refusedPartitions has the partitions for which err holds, if the items of the others are valid; nil: err holds for all.
	refusedPartitions map[uint32]bool
}

// startReadAhead makes sources read their next keys while the present ones are merged. The caller must call stop.
func (s *scan) startReadAhead(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	s.readAheadCtx = ctx
	return func() {
		cancel()
		s.readAheads.Wait()
	}
}

func newScan(c *Client, r *Range) *scan {
	s := &scan{client: c, reverse: r.Reverse, withValues: r.Values, timeout: c.cfg.Timeout}
	if len(r.Separator) > 0 {
		s.folders = folder.Rule{Separator: bytes.Clone(r.Separator), PrefixBytes: len(r.Prefix)}
	}
	s.from, s.to = r.bounds()
	partitions := len(c.cachedRing.Table().Partitions)
	if id, ok := r.onePartition(partitions); ok {
		s.unassigned = []ring.PartitionID{id}
	} else {
		s.unassigned = partitionIDs()[:partitions:partitions]
	}
	s.pageLimit = maxScanPageKeys
	if r.Limit > 0 {
		s.pageLimit = uint32(min(r.Limit, maxScanPageKeys))
	}
	return s
}

// bounds returns the first key that r can have, and the first key after those; nil: there is none.
func (r *Range) bounds() (from, to []byte) {
	from, to = r.Start, prefixEnd(r.Prefix)
	if bytes.Compare(r.Prefix, from) > 0 {
		from = r.Prefix
	}
	if len(r.End) > 0 && (to == nil || bytes.Compare(r.End, to) < 0) {
		to = bytes.Clone(r.End)
	}
	return bytes.Clone(from), to
}

// onePartition returns the partition of all keys of r, if r is one key or its prefix has a whole hash tag.
func (r *Range) onePartition(partitions int) (ring.PartitionID, bool) {
	return ring.PartitionOf(r.Prefix, uint32(partitions)), r.isOneKey() || len(ring.HashedPart(r.Prefix)) < len(r.Prefix)
}

// prefixEnd returns the first key after all keys that begin with prefix; nil: there is none.
func prefixEnd(prefix []byte) []byte {
	end := bytes.Clone(prefix)
	for len(end) > 0 && end[len(end)-1] == 0xff {
		end = end[:len(end)-1]
	}
	if len(end) == 0 {
		return nil
	}
	end[len(end)-1]++
	return end
}

// next returns the next key, or nil at the end of the range.
func (s *scan) next(ctx context.Context) (*kringv1.ScanResponse_Item, error) {
	for {
		item, err := s.nextMerged(ctx)
		if !s.lacksValue(item) {
			return item, err
		}
		if item, err = s.fetchValue(ctx, item); kverr.CodeOf(err) != kverr.NotFound {
			return item, err
		}
	}
}

// nextMerged is next without the values that nodes have left out.
func (s *scan) nextMerged(ctx context.Context) (*kringv1.ScanResponse_Item, error) {
	if err := s.fillSources(ctx); err != nil {
		return nil, err
	}
	var first *scanSource
	for _, src := range s.sources {
		if len(src.items) == 0 {
			continue
		}
		if first == nil || bytes.Compare(src.items[0].GetKey(), first.items[0].GetKey()) < 0 != s.reverse {
			first = src
		}
	}
	if first == nil {
		return nil, nil
	}
	item := first.items[0]
	first.items = first.items[1:]
	s.dropFolderOf(item.GetKey())
	s.lastKey, s.keysLeft = item.GetKey(), max(s.keysLeft-1, 0)
	return item, nil
}

// rangeAfter returns what is left of the range after the key last and its folder.
func (s *scan) rangeAfter(last []byte) (from, to []byte) {
	switch {
	case last == nil:
		return s.from, s.to
	case s.reverse:
		return s.from, s.folders.Before(last)
	}
	return s.folders.After(last), s.to
}

// drainedSources returns the sources that must be read before the next key is known.
func (s *scan) drainedSources() (out []*scanSource) {
	for _, src := range s.sources {
		if len(src.items) == 0 && !src.done {
			out = append(out, src)
		}
	}
	return out
}

// fillSources reads until every partition has a source, and every source a key or its end.
func (s *scan) fillSources(ctx context.Context) error {
	if len(s.unassigned) == 0 && len(s.drainedSources()) == 0 {
		return nil
	}
	if s.countOnly {
		var cancel context.CancelFunc
		ctx, cancel = s.client.withTimeout(ctx)
		defer cancel()
	}
	deadline, fixed := ctx.Deadline()
	if !fixed { // The scan's own timeout ends the retries, but no answer that is arriving.
		deadline = time.Now().Add(s.timeout)
	}
	b := backoff.Backoff{Base: retryBase, Max: retryMax}
	for {
		changed := s.client.cachedRing.Changed()
		failure, began := s.assignPartitions(), time.Now()
		if err := s.refillDrained(ctx); err != nil {
			if errors.Is(err, errNoSlot) || !kverr.Retryable(err.Code) && err.Code != kverr.NotPrimary {
				return err
			}
			if s.client.staysClosed(err) {
				return err
			}
			failure = err
		}
		if len(s.unassigned) == 0 && len(s.drainedSources()) == 0 {
			return nil
		}
		var expired <-chan time.Time
		if !fixed { // A read outlasts its timeout only while data arrives.
			deadline = deadline.Add(max(time.Since(began)-s.nodeTimeout(), 0))
			expired = time.After(time.Until(deadline))
		}
		if failure == nil {
			continue // a source was emptied by other ones' refusals
		}
		if s.shouldGiveUp(deadline, failure) {
			return failure
		}
		select {
		case <-time.After(b.NextAtLeast(failure.RetryAfter)):
		case <-changed:
		case <-s.client.closed:
			return errClosed
		case <-ctx.Done():
			return stoppedBy(contextError(ctx), failure)
		case <-expired:
			return stoppedBy(errTimeout, failure)
		}
	}
}

func stoppedBy(end, failure *kverr.Error) error {
	return kverr.New(end.Code, end.Message+"; the listing stopped because of: "+failure.Error())
}

// shouldGiveUp reports whether the caller gets a node's refusal now, and not a timeout later. A listing that no node has
// served yet waits less, so that those in progress can end.
func (s *scan) shouldGiveUp(deadline time.Time, failure *kverr.Error) bool {
	longestPause := time.Until(deadline)
	if s.lastKey == nil && len(s.unassigned) == len(s.client.cachedRing.Table().Partitions) {
		longestPause /= 8
	}
	return failure.Code == kverr.Busy && failure.RetryAfter > longestPause
}

// assignPartitions gives each unassigned partition to its primary. It returns an error if one has no known primary.
func (s *scan) assignPartitions() (failure *kverr.Error) {
	t := s.client.cachedRing.Table()
	var routes []scanRoute
	if len(s.unassigned) == len(t.Partitions) {
		all := s.client.allScanRoutes(t)
		routes = all.routes
		if !s.routed && s.frozenID == 0 && s.startCommitPoints == nil && s.appliedSeqs == nil && all.batcher.timeout <= s.timeout {
			s.batcher = &all.batcher
		}
	} else {
		routes = routesOf(t, s.unassigned)
	}
	s.unassigned, s.routed = nil, true
	for _, r := range routes {
		n, err := s.client.primaryOf(t, &r)
		if err != nil {
			failure, s.batcher = err, nil
			for _, p := range r.partitions {
				s.unassigned = append(s.unassigned, ring.PartitionID(p.GetId()))
			}
			continue
		}
		s.sources = append(s.sources, &scanSource{node: n, partitions: r.partitions, id: s.newSourceID()})
	}
	return failure
}

func (s *scan) newSourceID() uint64 {
	if !s.long {
		return 0
	}
	return rand.Uint64()
}

// errNoSlot ends a listing at once. A retry would run it without a slot, for a caller that has already refused it.
var errNoSlot = kverr.New(kverr.Canceled, "the caller has no slot for a costly listing")

// outageIn returns the error of a node that could not serve, or nil.
func outageIn(parts []scanPage) error {
	for i := range parts {
		if err := parts[i].err; err != nil && err.Code == kverr.Unavailable {
			return err
		}
	}
	return nil
}

// refillDrained asks all drained sources at the same time. The partitions that fail become unassigned.
func (s *scan) refillDrained(ctx context.Context) (failure *kverr.Error) {
	drained := s.drainedSources()
	if progress.IsJob(ctx) {
		defer observeSources(ctx, drained)()
	}
	shared := s.batcher != nil
	parts, alone := s.fetchBatched(ctx, drained)
	if shared && admission.QueuesCostly(ctx) && (len(alone) > 0 || s.mayBeCostly(drained, parts)) {
		alone = append(alone, s.dropCharged(parts)...)
		if !admission.AwaitCostlyScan(ctx) {
			return errNoSlot.Because(outageIn(parts))
		}
		s.memory.budgetDivisor = pageBudgetDivisor
	}
	var reads sync.WaitGroup
	for n, i := range alone {
		if n == len(alone)-1 {
			parts[i] = s.fetchPage(ctx, drained[i])
		} else {
			reads.Go(func() { parts[i] = s.fetchPage(ctx, drained[i]) })
		}
	}
	reads.Wait()
	for i, src := range drained {
		s.applyPage(src, &parts[i])
		// A final error counts more than one that a retry can resolve.
		if err := parts[i].err; err != nil && (failure == nil || kverr.Retryable(failure.Code)) {
			failure = err
		}
	}
	s.sources = dropExhausted(s.sources)
	return failure
}

// fetchBatched asks the sources together with other listings, if the scan has a batcher. alone has the indexes of the
// sources that are left to ask.
func (s *scan) fetchBatched(ctx context.Context, sources []*scanSource) (parts []scanPage, alone []int) {
	var group *scanGroup
	var index int
	// Unlike a page, an export may keep its answers for long.
	exports := s.withValues && s.readAheadCtx != nil && s.memory.budget != nil && !admission.QueuesCostly(ctx)
	if s.batcher != nil {
		listings := make([]*kringv1.ScanRequest_Listing, len(sources))
		for i, src := range sources {
			listings[i] = s.buildListing(s.lastKey, s.nextLimit(src))
		}
		if exports {
			defer s.memory.add(-s.memory.chargeListings(listings))
		}
		group, index = s.batcher.join(sources, listings)
		s.batcher = nil
	}
	parts = make([]scanPage, len(sources))
	for i, src := range sources {
		if group == nil {
			alone = append(alone, i)
			continue
		}
		r := &group.requests[i]
		if !r.await(ctx, group) {
			parts[i].err = contextError(ctx)
		} else if resp := r.answer(index); resp != nil {
			if exports {
				resp = proto.CloneOf(resp) // the answers to a group share one buffer
			}
			parts[i] = s.decodePage(src, resp)
		} else if r.err != nil {
			parts[i].err = r.err
		} else {
			alone = append(alone, i)
		}
	}
	return parts, alone
}

// mayBeCostly reports whether the first answers fail to show that a listing is cheap. An answer that has ended by its
// size is only a part of the work, and a request that has failed is repeated alone.
func (s *scan) mayBeCostly(sources []*scanSource, parts []scanPage) bool {
	for i, src := range sources {
		err := parts[i].err
		overloaded := err != nil && (err.Code == kverr.Deadline || err.Code == kverr.Busy)
		cutShort := parts[i].more && len(parts[i].items) < s.expectedKeys(src)
		if cutShort || overloaded || err != nil && mayBeBulk(s.withValues, s.pageLimit) {
			return true
		}
	}
	return false
}

// dropCharged drops the answers that hold scarce memory, and returns their indexes. If waiting listings kept theirs, the
// running ones would get tiny answers, each of which costs a seek in all partitions.
func (s *scan) dropCharged(parts []scanPage) (dropped []int) {
	if b := s.memory.budget; b == nil || b.Used() <= b.Limit()/4 {
		return nil
	}
	for i := range parts {
		if parts[i].chargedBytes > 0 {
			s.memory.add(-parts[i].chargedBytes)
			parts[i], dropped = scanPage{}, append(dropped, i)
		}
	}
	return dropped
}

// expectedKeys returns how many of the wanted keys a source is likely to have at most: its part by the hash, plus two standard deviations.
func (s *scan) expectedKeys(src *scanSource) int {
	if s.keysLeft == 0 {
		return math.MaxInt
	}
	part := float64(len(src.partitions)) / float64(len(s.client.cachedRing.Table().Partitions))
	if len(s.sources) == 1 || len(s.folders.Separator) > 0 { // every node may have every folder
		part = 1
	}
	mean := float64(min(s.keysLeft, math.MaxInt32)) * part
	return min(int(mean+2*math.Sqrt(mean*(1-part)))+1, s.keysLeft)
}

// nextLimit returns how many keys to ask a drained source for. If its share was too few, hash tags may have given it
// all keys.
func (s *scan) nextLimit(src *scanSource) int {
	if src.fetchedOnce && s.keysLeft > 0 {
		return s.keysLeft
	}
	return s.expectedKeys(src)
}

func dropExhausted(sources []*scanSource) []*scanSource {
	keep := sources[:0]
	for _, src := range sources {
		if len(src.items) > 0 || !src.done {
			keep = append(keep, src)
		}
	}
	clear(sources[len(keep):])
	return keep
}

// fetchPage reads the next keys of one source.
func (s *scan) fetchPage(ctx context.Context, src *scanSource) scanPage {
	next := src.nextPage
	src.nextPage = nil
	if next == nil {
		l := s.buildListing(s.lastKey, s.nextLimit(src))
		return s.requestPage(ctx, src, l, s.memory.chargePage(int(l.MaxBytes)))
	}
	select {
	case part := <-next:
		return part
	case <-ctx.Done():
		return scanPage{err: contextError(ctx)}
	}
}

// applyPage gives a source its next keys, and takes away the partitions that have failed.
func (s *scan) applyPage(src *scanSource, part *scanPage) {
	if part.err != nil {
		var kept []*kringv1.ScanRequest_Partition
		for _, p := range src.partitions {
			if part.refusedPartitions == nil || part.refusedPartitions[p.GetId()] {
				s.unassigned = append(s.unassigned, ring.PartitionID(p.GetId()))
			} else {
				kept = append(kept, p)
			}
		}
		src.partitions, src.id = kept, s.newSourceID()
	}
	s.memory.add(-src.chargedBytes)
	src.lastPageBytes = part.bytes
	src.items, src.chargedBytes, src.done, src.fetchedOnce = part.items, part.chargedBytes, !part.more, true
	if lacking := s.expectedKeys(src) - len(part.items); s.readAheadCtx != nil && part.more && len(part.items) > 0 && lacking > 0 {
		l := s.buildListing(part.items[len(part.items)-1].GetKey(), lacking)
		next, asked, held := make(chan scanPage, 1), *src, s.memory.chargePage(int(l.MaxBytes))
		src.nextPage = next
		s.readAheads.Go(func() { next <- s.requestPage(s.readAheadCtx, &asked, l, held) })
	}
}

// buildListing returns the listing of up to limit keys after the key last.
func (s *scan) buildListing(last []byte, limit int) *kringv1.ScanRequest_Listing {
	from, to := s.rangeAfter(last)
	return s.limitToWindow(s.memory.limitToBudget(&kringv1.ScanRequest_Listing{
		From: from, To: to, Reverse: s.reverse, Values: s.withValues, Limit: uint32(min(limit, int(s.pageLimit))), Count: s.countOnly,
		Separator: s.folders.Separator, PrefixBytes: uint32(s.folders.PrefixBytes), KeepExpired: s.keepExpired,
	}))
}

// requestPage sends a listing to a source's node, in a request of its own. It releases the bytes held for the answer.
func (s *scan) requestPage(ctx context.Context, src *scanSource, l *kringv1.ScanRequest_Listing, held int) scanPage {
	timeout := s.nodeTimeout()
	if deadline, ok := ctx.Deadline(); s.countOnly && ok {
		timeout = time.Until(deadline)
	}
	req := &kringv1.ScanRequest{
		Partitions: src.partitions, From: l.From, To: l.To, Reverse: l.Reverse, Values: l.Values, Limit: l.Limit, Count: l.Count,
		TimeoutMillis: timeoutMillis(timeout), WantCommitted: s.startCommitPoints != nil, Positions: s.appliedSeqs != nil,
		Frozen: s.frozenID, Keys: s.frozenKeys, Partial: true, Separator: l.Separator, PrefixBytes: l.PrefixBytes,
		MaxBytes: l.MaxBytes, ListingId: src.id, KeepExpired: l.KeepExpired,
	}
	defer s.memory.add(-held)
	resp, err := src.node.scanWithinWindow(withClientHeader(ctx), req, src.lastPageBytes)
	if err != nil {
		return scanPage{err: err}
	}
	return s.decodePage(src, resp)
}

// nodeScanTimeout returns how long a listing waits for one node. A node that hangs must leave time to ask the one that takes over.
func (c *Client) nodeScanTimeout() time.Duration { return c.cfg.Timeout / 2 }

func (s *scan) nodeTimeout() time.Duration { return min(s.client.nodeScanTimeout(), s.timeout) }

// decodePage interprets the answer of a source's node.
func (s *scan) decodePage(src *scanSource, resp *kringv1.ScanResponse) scanPage {
	part := scanPage{items: resp.GetItems(), more: resp.GetMore(), bytes: resp.SizeVT()}
	if refused := resp.GetRefused(); len(refused) > 0 {
		a := refused[0].GetAnswer()
		part.err = &kverr.Error{Code: a.GetCode(), Message: a.GetMessage(), RetryAfter: time.Duration(a.GetRetryAfterMillis()) * time.Millisecond}
		part.refusedPartitions = map[uint32]bool{}
		for _, r := range refused {
			s.client.applyConfiguration(r.GetAnswer().GetConfiguration())
			part.refusedPartitions[r.GetPartition()] = true
		}
		if !resp.GetPartial() {
			return scanPage{err: part.err}
		}
	}
	if s.startCommitPoints != nil {
		if len(resp.GetCommitted()) != len(src.partitions) {
			return scanPage{err: kverr.Newf(kverr.Internal, "node %s has sent no commit points", src.node.id)}
		}
		for i, p := range src.partitions {
			if !part.refusedPartitions[p.GetId()] {
				s.startCommitPoints[p.GetId()] = min(s.startCommitPoints[p.GetId()], resp.GetCommitted()[i])
			}
		}
	}
	if s.appliedSeqs != nil {
		if len(resp.GetApplied()) != len(src.partitions) {
			return scanPage{err: kverr.Newf(kverr.Internal, "node %s has sent no log positions", src.node.id)}
		}
		for i, p := range src.partitions {
			s.appliedSeqs[int(p.GetId())%len(s.appliedSeqs)] = resp.GetApplied()[i]
		}
	}
	s.count.Add(resp.GetCount())
	if s.memory.budget != nil {
		part.chargedBytes = s.memory.chargePage(part.bytes + len(part.items)*scanItemBytes)
	}
	return part
}
