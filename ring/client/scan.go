package client

import (
	"bytes"
	"context"
	"iter"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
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
	// primary. It needs cluster level 8.
	Frozen uint64
	Keys   [][]byte
	// Separator lists one level of a tree. Keys that contain it after Prefix are replaced by their folders: see
	// Item.Folder. Limit and CountKeys count both keys and folders. It needs cluster level 12. Watches refuse it.
	Separator []byte
}

// Item is one key of a listing.
type Item struct {
	Key        []byte
	Version    uint64
	Size       uint64     // length of the value
	Value      []byte     // only with Range.Values
	Attributes Attributes // without Range.Values, only Expires is certain to be set
	// Folder says that the range has keys that begin with Key, which ends with Range.Separator. No other field is set.
	Folder bool
}

// scanKeys is how many keys a node is asked for at a time, if the range has no lower limit.
const scanKeys = 8192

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
			if err := c.requireLevel(ring.FrozenLevel, "frozen states"); err != nil {
				yield(Item{}, err)
				return
			}
			s.frozen, s.keys, s.reverse = r.Frozen, r.Keys, false
		} else {
			defer s.charge(ctx)()
		}
		s.left = r.Limit
		if r.Limit == 0 || r.Limit > scanKeys {
			defer s.readAhead(ctx)()
		}
		s.long = r.Limit == 0 || r.Limit > 2*scanKeys // A page would leave most of a node's buffer unread.
		for n := 0; r.Limit == 0 || n < r.Limit; n++ {
			item, err := s.next(ctx)
			if err != nil {
				yield(Item{}, err)
				return
			}
			if item == nil || !yield(s.entryOf(item), nil) {
				return
			}
		}
	}
}

// CountKeys returns the number of keys in a range. Limit and Reverse do not matter. Each partition is counted at a moment
// of its own.
func (c *Client) CountKeys(ctx context.Context, r Range) (uint64, error) {
	if len(r.Separator) > 0 {
		return c.countLevel(ctx, r)
	}
	s := newScan(c, &r)
	s.counts = true
	err := s.fill(ctx)
	return s.count.Load(), err
}

func itemOf(m *kringv1.ScanResponse_Item) Item {
	// Without the copies, one key would keep the answer with thousands of others in memory.
	item := Item{Key: bytes.Clone(m.GetKey()), Version: m.GetVersion(), Size: m.GetValueBytes(), Value: m.GetValue()}
	if len(item.Value) < MaxValueBytes/4 { // a larger value is most of its answer
		item.Value = bytes.Clone(item.Value)
	}
	if m.GetAttributes() != nil {
		item.Attributes = attributesOf(m.GetAttributes(), true)
	}
	return item
}

// scan merges the listings of all nodes. Each source is a node with the partitions of which it is the primary. While a
// partition has no source, the scan returns nothing, so that no key is missing.
type scan struct {
	client   *Client
	from, to []byte        // the range; to is nil without an end
	last     []byte        // the last key that was returned; nil: none
	timeout  time.Duration // for the next key, if the context has no deadline
	reverse  bool
	values   bool
	folders  folder.Rule
	limit    uint32     // keys of one answer
	left     int        // keys that the caller still wants; 0: all
	placed   bool       // the scan has had sources
	queue    *scanQueue // takes the next requests; nil: they go alone
	frozen   uint64     // see Range.Frozen
	keys     [][]byte
	long     bool          // nodes may buffer keys for its next requests
	counts   bool          // only count keys
	count    atomic.Uint64 // of the partitions that have answered
	applied  []uint64      // not nil: only read the last applied entry of each partition, or of the only one
	sources  []*scanSource
	loose    []ring.PartitionID // without a source
	// began has, by partition, the commit point in the first answer for it; nil: not needed. It has no lock, so such
	// a scan must not read ahead.
	began []uint64

	ahead context.Context // of reads of keys that are not needed yet; nil: there are none
	reads sync.WaitGroup  // these reads

	memory scanMemory
}

// scanSource is what one node has returned of its partitions.
type scanSource struct {
	node       *node
	partitions []*kringv1.ScanRequest_Partition // never modified
	id         uint64                           // see ScanRequest.listing_id
	asked      bool
	items      []*kringv1.ScanResponse_Item
	held       int           // of scan.memory, for items
	bytes      int           // of the last answer
	done       bool          // there are no keys after items
	next       chan scanPart // gets the keys after items; nil: they are not being read
}

// scanPart is the answer of a node.
type scanPart struct {
	items []*kringv1.ScanResponse_Item
	held  int // of scan.memory
	bytes int
	more  bool
	err   *kverr.Error
	// refused has the partitions for which err holds, if the items of the others are valid; nil: err holds for all.
	refused map[uint32]bool
}

// readAhead makes sources read their next keys while the present ones are merged. The caller must call stop.
func (s *scan) readAhead(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	s.ahead = ctx
	return func() {
		cancel()
		s.reads.Wait()
	}
}

func newScan(c *Client, r *Range) *scan {
	s := &scan{client: c, from: bytes.Clone(r.Start), reverse: r.Reverse, values: r.Values, timeout: c.cfg.Timeout}
	if len(r.Separator) > 0 {
		s.folders = folder.Rule{Separator: bytes.Clone(r.Separator), PrefixBytes: len(r.Prefix)}
	}
	if len(r.End) > 0 {
		s.to = bytes.Clone(r.End)
	}
	if bytes.Compare(r.Prefix, s.from) > 0 {
		s.from = bytes.Clone(r.Prefix)
	}
	if end := afterPrefix(r.Prefix); end != nil && (s.to == nil || bytes.Compare(end, s.to) < 0) {
		s.to = end
	}
	partitions := len(c.cachedRing.Table().Partitions)
	if id, ok := r.onePartition(partitions); ok {
		s.loose = []ring.PartitionID{id}
	} else {
		s.loose = partitionIDs()[:partitions:partitions]
	}
	s.limit = scanKeys
	if r.Limit > 0 {
		s.limit = uint32(min(r.Limit, scanKeys))
	}
	return s
}

// onePartition returns the partition of all keys of r, if r is one key or its prefix has a whole hash tag.
func (r *Range) onePartition(partitions int) (ring.PartitionID, bool) {
	return ring.PartitionOf(r.Prefix, uint32(partitions)), r.isOneKey() || len(ring.HashedPart(r.Prefix)) < len(r.Prefix)
}

// afterPrefix returns the first key after all keys that begin with prefix; nil: there is none.
func afterPrefix(prefix []byte) []byte {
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
		item, err := s.merge(ctx)
		if !s.lacksValue(item) {
			return item, err
		}
		if item, err = s.withValue(ctx, item); kverr.CodeOf(err) != kverr.NotFound {
			return item, err
		}
	}
}

// merge is next without the values that nodes have left out.
func (s *scan) merge(ctx context.Context) (*kringv1.ScanResponse_Item, error) {
	if err := s.fill(ctx); err != nil {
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
	s.last, s.left = item.GetKey(), max(s.left-1, 0)
	return item, nil
}

// after returns what is left of the range after the key last and its folder.
func (s *scan) after(last []byte) (from, to []byte) {
	switch {
	case last == nil:
		return s.from, s.to
	case s.reverse:
		return s.from, s.folders.Before(last)
	}
	return s.folders.After(last), s.to
}

// hungry returns the sources that must be read before the next key is known.
func (s *scan) hungry() (out []*scanSource) {
	for _, src := range s.sources {
		if len(src.items) == 0 && !src.done {
			out = append(out, src)
		}
	}
	return out
}

// fill reads until every partition has a source, and every source a key or its end.
func (s *scan) fill(ctx context.Context) error {
	if len(s.loose) == 0 && len(s.hungry()) == 0 {
		return nil
	}
	if s.counts {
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
		failure, began := s.place(), time.Now()
		if err := s.read(ctx); err != nil {
			if err == errNoSlot || !kverr.Retryable(err.Code) && err.Code != kverr.NotPrimary {
				return err
			}
			failure = err
		}
		if len(s.loose) == 0 && len(s.hungry()) == 0 {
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
		if s.givesUp(deadline, failure) {
			return failure
		}
		select {
		case <-time.After(b.AtLeast(failure.RetryAfter)):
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

// givesUp reports whether the caller gets a node's refusal now, and not a timeout later. A listing that no node has
// served yet waits less, so that those in progress can end.
func (s *scan) givesUp(deadline time.Time, failure *kverr.Error) bool {
	longestPause := time.Until(deadline)
	if s.last == nil && len(s.loose) == len(s.client.cachedRing.Table().Partitions) {
		longestPause /= 8
	}
	return failure.Code == kverr.Busy && failure.RetryAfter > longestPause
}

// place gives each loose partition to its primary. It returns an error if one has no known primary.
func (s *scan) place() (failure *kverr.Error) {
	t := s.client.cachedRing.Table()
	var routes []scanRoute
	if len(s.loose) == len(t.Partitions) {
		all := s.client.routesOfAll(t)
		routes = all.routes
		if !s.placed && s.frozen == 0 && s.began == nil && s.applied == nil && all.queue.patience <= s.timeout {
			s.queue = &all.queue
		}
	} else {
		routes = routesOf(t, s.loose)
	}
	s.loose, s.placed = nil, true
	for _, r := range routes {
		n, err := s.client.primaryOf(t, &r)
		if err != nil {
			failure, s.queue = err, nil
			for _, p := range r.partitions {
				s.loose = append(s.loose, ring.PartitionID(p.GetId()))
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

// read asks all hungry sources at the same time. The partitions that fail become loose.
func (s *scan) read(ctx context.Context) (failure *kverr.Error) {
	hungry := s.hungry()
	if progress.IsJob(ctx) {
		defer observeSources(ctx, hungry)()
	}
	shared := s.queue != nil && !s.queue.older.Load()
	parts, alone := s.askShared(ctx, hungry)
	if shared && admission.QueuesCostly(ctx) && (len(alone) > 0 || s.mayBeCostly(hungry, parts)) {
		alone = append(alone, s.dropCharged(parts)...)
		if !admission.AwaitCostly(ctx) {
			return errNoSlot
		}
		s.memory.share = pageRoomShare
	}
	var reads sync.WaitGroup
	for n, i := range alone {
		if n == len(alone)-1 {
			parts[i] = s.ask(ctx, hungry[i])
		} else {
			reads.Go(func() { parts[i] = s.ask(ctx, hungry[i]) })
		}
	}
	reads.Wait()
	for i, src := range hungry {
		s.take(src, &parts[i])
		// A final error counts more than one that a retry can mend.
		if err := parts[i].err; err != nil && (failure == nil || kverr.Retryable(failure.Code)) {
			failure = err
		}
	}
	s.sources = withoutEnded(s.sources)
	return failure
}

// askShared asks the sources together with other listings, if the scan has a queue. alone has the indexes of the sources that are left
// to ask.
func (s *scan) askShared(ctx context.Context, sources []*scanSource) (parts []scanPart, alone []int) {
	var group *scanGroup
	var index int
	// Unlike a page, an export may keep its answers for long.
	exports := s.values && s.ahead != nil && s.memory.budget != nil && !admission.QueuesCostly(ctx)
	if s.queue != nil {
		listings := make([]*kringv1.ScanRequest_Listing, len(sources))
		for i, src := range sources {
			listings[i] = s.listing(s.last, s.nextLimit(src))
		}
		if exports {
			defer s.memory.add(-s.memory.holdAll(listings))
		}
		group, index = s.queue.join(sources, listings)
		s.queue = nil
	}
	parts = make([]scanPart, len(sources))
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
			parts[i] = s.partOf(src, resp)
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
func (s *scan) mayBeCostly(sources []*scanSource, parts []scanPart) bool {
	for i, src := range sources {
		err := parts[i].err
		overloaded := err != nil && (err.Code == kverr.Deadline || err.Code == kverr.Busy)
		cutShort := parts[i].more && len(parts[i].items) < s.share(src)
		if cutShort || overloaded || err != nil && mayBeBulk(s.values, s.limit) {
			return true
		}
	}
	return false
}

// dropCharged drops the answers that hold scarce memory, and returns their indexes. If waiting listings kept theirs, the
// running ones would get tiny answers, each of which costs a seek in all partitions.
func (s *scan) dropCharged(parts []scanPart) (dropped []int) {
	if b := s.memory.budget; b == nil || b.Used() <= b.Limit()/4 {
		return nil
	}
	for i := range parts {
		if parts[i].held > 0 {
			s.memory.add(-parts[i].held)
			parts[i], dropped = scanPart{}, append(dropped, i)
		}
	}
	return dropped
}

// share returns how many of the wanted keys a source is likely to have at most: its part by the hash, plus two standard deviations.
func (s *scan) share(src *scanSource) int {
	if s.left == 0 {
		return math.MaxInt
	}
	part := float64(len(src.partitions)) / float64(len(s.client.cachedRing.Table().Partitions))
	if len(s.sources) == 1 || len(s.folders.Separator) > 0 { // every node may have every folder
		part = 1
	}
	mean := float64(min(s.left, math.MaxInt32)) * part
	return min(int(mean+2*math.Sqrt(mean*(1-part)))+1, s.left)
}

// nextLimit returns how many keys to ask a hungry source for. If its share was too few, hash tags may have given it all keys.
func (s *scan) nextLimit(src *scanSource) int {
	if src.asked && s.left > 0 {
		return s.left
	}
	return s.share(src)
}

func withoutEnded(sources []*scanSource) []*scanSource {
	keep := sources[:0]
	for _, src := range sources {
		if len(src.items) > 0 || !src.done {
			keep = append(keep, src)
		}
	}
	clear(sources[len(keep):])
	return keep
}

// ask reads the next keys of one source.
func (s *scan) ask(ctx context.Context, src *scanSource) scanPart {
	next := src.next
	src.next = nil
	if next == nil {
		l := s.listing(s.last, s.nextLimit(src))
		return s.request(ctx, src, l, s.memory.hold(int(l.MaxBytes)))
	}
	select {
	case part := <-next:
		return part
	case <-ctx.Done():
		return scanPart{err: contextError(ctx)}
	}
}

// take gives a source its next keys, and takes away the partitions that have failed.
func (s *scan) take(src *scanSource, part *scanPart) {
	if part.err != nil {
		var kept []*kringv1.ScanRequest_Partition
		for _, p := range src.partitions {
			if part.refused == nil || part.refused[p.GetId()] {
				s.loose = append(s.loose, ring.PartitionID(p.GetId()))
			} else {
				kept = append(kept, p)
			}
		}
		src.partitions, src.id = kept, s.newSourceID()
	}
	s.memory.add(-src.held)
	src.bytes = part.bytes
	src.items, src.held, src.done, src.asked = part.items, part.held, !part.more, true
	if lacking := s.share(src) - len(part.items); s.ahead != nil && part.more && len(part.items) > 0 && lacking > 0 {
		l := s.listing(part.items[len(part.items)-1].GetKey(), lacking)
		next, asked, held := make(chan scanPart, 1), *src, s.memory.hold(int(l.MaxBytes))
		src.next = next
		s.reads.Go(func() { next <- s.request(s.ahead, &asked, l, held) })
	}
}

// listing returns the listing of up to limit keys after the key last.
func (s *scan) listing(last []byte, limit int) *kringv1.ScanRequest_Listing {
	from, to := s.after(last)
	return s.fitLink(s.memory.limit(&kringv1.ScanRequest_Listing{
		From: from, To: to, Reverse: s.reverse, Values: s.values, Limit: uint32(min(limit, int(s.limit))), Count: s.counts,
		Separator: s.folders.Separator, PrefixBytes: uint32(s.folders.PrefixBytes),
	}))
}

// request sends a listing to a source's node, in a request of its own. It releases the bytes held for the answer.
func (s *scan) request(ctx context.Context, src *scanSource, l *kringv1.ScanRequest_Listing, held int) scanPart {
	patience := s.nodeTimeout()
	if deadline, ok := ctx.Deadline(); s.counts && ok {
		patience = time.Until(deadline)
	}
	req := &kringv1.ScanRequest{
		Partitions: src.partitions, From: l.From, To: l.To, Reverse: l.Reverse, Values: l.Values, Limit: l.Limit, Count: l.Count,
		TimeoutMillis: timeoutMillis(patience), WantCommitted: s.began != nil, Positions: s.applied != nil,
		Frozen: s.frozen, Keys: s.keys, Partial: true, Separator: l.Separator, PrefixBytes: l.PrefixBytes,
		MaxBytes: l.MaxBytes, ListingId: src.id,
	}
	defer s.memory.add(-held)
	resp, err := src.node.scanInTurn(withShare(ctx), req, src.bytes)
	if err != nil {
		return scanPart{err: err}
	}
	return s.partOf(src, resp)
}

// scanPatience returns how long a listing waits for one node. A node that hangs must leave time to ask the one that takes over.
func (c *Client) scanPatience() time.Duration { return c.cfg.Timeout / 2 }

func (s *scan) nodeTimeout() time.Duration { return min(s.client.scanPatience(), s.timeout) }

func scanError(n *node, err error) *kverr.Error {
	if status.Code(err) == codes.Unimplemented {
		return kverr.Newf(kverr.BadRequest, "node %s runs an older build, which cannot list keys: upgrade it", n.id)
	}
	return nodeError(err)
}

// partOf interprets the answer of a source's node.
func (s *scan) partOf(src *scanSource, resp *kringv1.ScanResponse) scanPart {
	part := scanPart{items: resp.GetItems(), more: resp.GetMore(), bytes: resp.SizeVT()}
	if refused := resp.GetRefused(); len(refused) > 0 {
		a := refused[0].GetAnswer()
		part.err = &kverr.Error{Code: a.GetCode(), Message: a.GetMessage(), RetryAfter: time.Duration(a.GetRetryAfterMillis()) * time.Millisecond}
		part.refused = map[uint32]bool{}
		for _, r := range refused {
			s.client.overlay(r.GetAnswer().GetConfiguration())
			part.refused[r.GetPartition()] = true
		}
		if !resp.GetPartial() {
			return scanPart{err: part.err}
		}
	}
	if s.began != nil {
		if len(resp.GetCommitted()) != len(src.partitions) {
			return scanPart{err: kverr.Newf(kverr.BadRequest, "node %s runs an older build, which cannot delete a prefix: upgrade it", src.node.id)}
		}
		for i, p := range src.partitions {
			if !part.refused[p.GetId()] {
				s.began[p.GetId()] = min(s.began[p.GetId()], resp.GetCommitted()[i])
			}
		}
	}
	if s.applied != nil {
		if len(resp.GetApplied()) != len(src.partitions) {
			return scanPart{err: kverr.Newf(kverr.UpgradeFirst, "node %s runs an older build, which has no watches: upgrade it", src.node.id)}
		}
		for i, p := range src.partitions {
			s.applied[int(p.GetId())%len(s.applied)] = resp.GetApplied()[i]
		}
	}
	s.count.Add(resp.GetCount())
	if s.memory.budget != nil {
		part.held = s.memory.hold(part.bytes + len(part.items)*scanItemBytes)
	}
	return part
}
