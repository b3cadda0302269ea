// Package feed serves watches.
//
// A feed sends one client the changes that its watches select. The applier only marks the partitions that have changed.
// The feed's own goroutine reads them from the log. So a slow client falls behind in the log: it costs one response of
// memory, and delays no write.
package feed

import (
	"errors"
	"io"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/keyfilter"
	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/host"
	"github.com/kringdb/kring/node/internal/pacer"
	"github.com/kringdb/kring/node/internal/wire"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/proto/guard"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/access"
)

const (
	MaxFeeds         = 1024      // feeds of applications
	maxGatewayFeeds  = 1024      // a separate limit, so that applications cannot lock gateways out
	maxResponseBytes = 256 << 10 // size of entries that are read for one response
	maxFilterBytes   = 16 << 20  // size of all filters of a feed
	filterOverhead   = 64        // bytes that a filter takes besides its key
	progressInterval = time.Second
	// batchDelay is the time between two reads of new entries. Under load, many changes then share a response.
	batchDelay = 2 * time.Millisecond
)

// Server has the open feeds of a node.
type Server struct {
	host.Host
	Go         func(func())           // starts a goroutine for which the node waits when it stops
	Closing    <-chan struct{}        // closed: the node is stopping
	RecordLoad func(*kringv1.FeedRun) // adds a run to the load of its partition

	feedCount atomic.Int64 // len(feeds): without feeds, the applier takes no lock

	mu           sync.Mutex
	feeds        []*feed
	gatewayFeeds int
}

func (s *Server) add(f *feed) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f.fromGateway && s.gatewayFeeds == maxGatewayFeeds || !f.fromGateway && len(s.feeds)-s.gatewayFeeds == MaxFeeds {
		return false
	}
	if f.fromGateway {
		s.gatewayFeeds++
	}
	s.feeds = append(s.feeds, f)
	s.feedCount.Add(1)
	return true
}

func (s *Server) remove(f *feed) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.feeds = slices.DeleteFunc(s.feeds, func(other *feed) bool { return other == f })
	s.feedCount.Add(-1)
	if f.fromGateway {
		s.gatewayFeeds--
	}
}

// NotifyApplied wakes the feeds that follow a partition of the batch.
func (s *Server) NotifyApplied(batch []store.Applied) {
	if s.feedCount.Load() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.feeds {
		f.mu.Lock()
		for i := range batch {
			f.markDirtyLocked(f.cursors[batch[i].Partition])
		}
		f.mu.Unlock()
	}
}

type feedStream = grpc.BidiStreamingServer[kringv1.FeedRequest, kringv1.FeedResponse]

type feed struct {
	server      *Server
	history     store.Historian
	stream      feedStream
	caller      Caller
	fromGateway bool
	rights      *access.Holder // the rights against which the filters were last checked

	requestNumber   uint64
	filters         keyfilter.Index[bool] // true: with values
	filterBytes     int
	pendingRefusals []*kringv1.FeedResponse_Refusal // they wait for the next response

	entriesRead, entriesSkipped int           // an entry is skipped if no filter selects it
	pauseDone                   chan struct{} // closed at the end of the pause after a read of old changes; nil: there is no pause

	changed      chan struct{} // capacity 1: dirtyCursors is not empty
	mu           sync.Mutex
	cursors      map[ring.PartitionID]*cursor // only the feed's goroutine changes it
	dirtyCursors []*cursor
}

// cursor is where a feed is in a followed partition. No filter selects an entry between sentSeq and readSeq.
type cursor struct {
	partition        ring.PartitionID
	sentSeq, readSeq uint64
	dirty            bool // guarded by feed.mu
}

// Caller returns the present rights of a client. It is nil for a member of the cluster, which may read everything.
type Caller func() (*access.Holder, error)

// Serve serves the watches of a client.
func (s *Server) Serve(stream feedStream, caller Caller) error {
	if err := s.CheckCluster(stream.Context()); err != nil {
		return err
	}
	if !s.IsClusterFormed() {
		return kverr.ToGRPC(wire.ErrNoMap)
	}
	f := &feed{
		server: s, history: s.Store, stream: stream, caller: caller, fromGateway: guard.FromGateway(stream.Context()),
		changed: make(chan struct{}, 1), cursors: make(map[ring.PartitionID]*cursor),
	}
	if !s.add(f) {
		return kverr.ToGRPC(kverr.Retry(kverr.Busy, time.Second, "a node has reached its limit of watching clients: watch through fewer clients, such as gateways"))
	}
	defer s.remove(f)
	if err := f.serve(); !errors.Is(err, io.EOF) {
		return kverr.ToGRPC(err)
	}
	return nil
}

func (f *feed) serve() (err error) {
	requests, ended := make(chan *kringv1.FeedRequest), make(chan error, 1)
	f.server.Go(func() { ended <- f.receive(requests) })
	// A tick looks at every followed partition. If the ticks of many feeds came together, they would delay new changes.
	ticker, rested := time.NewTicker(backoff.RandomOffset(progressInterval)), time.NewTimer(0)
	defer ticker.Stop()
	defer rested.Stop()
	changed := f.changed
	for err == nil {
		accepted := requests
		if f.pauseDone != nil {
			accepted = nil
		}
		select {
		case req := <-accepted:
			err = f.handle(req)
		case <-f.pauseDone:
			f.pauseDone = nil
		case <-changed:
			changed = nil
			rested.Reset(batchDelay)
			err = f.sendNewChanges()
		case <-rested.C:
			changed = f.changed
		case <-ticker.C:
			ticker.Reset(progressInterval)
			err = f.sendProgress(f.laggingCursors())
		case err = <-ended:
		case <-f.server.Closing:
			err = kverr.New(kverr.Unavailable, "this node is stopping")
		}
	}
	return err
}

func (f *feed) receive(requests chan<- *kringv1.FeedRequest) error {
	for {
		req, err := f.stream.Recv()
		if err != nil {
			return err
		}
		select {
		case requests <- req:
		case <-f.stream.Context().Done():
			return f.stream.Context().Err()
		}
	}
}

func (f *feed) handle(req *kringv1.FeedRequest) error {
	for _, at := range slices.Concat(req.GetFollow(), req.GetRead()) {
		if at.GetPartition() >= f.server.PartitionCount() {
			return kverr.Newf(kverr.BadRequest, "partition %d does not exist", at.GetPartition())
		}
	}
	if err := f.checkRights(); err != nil {
		return err
	}
	if len(req.GetAdd()) > 0 { // the entries that were read so far were not matched against the new filters
		if err := f.send(&kringv1.FeedResponse{Runs: takeProgressRuns(slices.Collect(maps.Values(f.cursors)))}); err != nil {
			return err
		}
	}
	f.requestNumber = req.GetNumber()
	for _, m := range req.GetAdd() {
		f.addFilter(filterOf(m))
	}
	for _, m := range req.GetRemove() {
		f.removeFilter(filterOf(m))
	}
	f.mu.Lock()
	for _, id := range req.GetUnfollow() {
		delete(f.cursors, ring.PartitionID(id))
	}
	for _, at := range req.GetFollow() {
		c := &cursor{partition: ring.PartitionID(at.GetPartition()), sentSeq: at.GetSeq(), readSeq: at.GetSeq()}
		f.cursors[c.partition] = c
		f.markDirtyLocked(c)
	}
	f.mu.Unlock()
	if len(req.GetRead()) == 0 {
		return nil
	}
	return f.sendHistory(req.GetRead())
}

// markDirtyLocked makes sendNewChanges read a partition. c may be nil. mu must be held.
func (f *feed) markDirtyLocked(c *cursor) {
	if c != nil && !c.dirty {
		c.dirty, f.dirtyCursors = true, append(f.dirtyCursors, c)
		select {
		case f.changed <- struct{}{}:
		default:
		}
	}
}

func (f *feed) markDirty(cursors ...*cursor) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range cursors {
		f.markDirtyLocked(c)
	}
}

func (f *feed) takeDirty() (marked []*cursor) {
	f.mu.Lock()
	defer f.mu.Unlock()
	marked, f.dirtyCursors = f.dirtyCursors, nil
	for _, c := range marked {
		c.dirty = false
	}
	return slices.DeleteFunc(marked, func(c *cursor) bool { return f.cursors[c.partition] != c })
}

// sendNewChanges reads each dirty partition once, and sends the selected changes.
func (f *feed) sendNewChanges() error {
	for marked := f.takeDirty(); len(marked) > 0; {
		if err := f.checkRights(); err != nil {
			return err
		}
		resp := &kringv1.FeedResponse{}
		for room := knob.Value("watch.new-bytes", maxResponseBytes); room > 0 && len(marked) > 0; marked = marked[1:] {
			c := marked[0]
			run, err := f.readChanges(c.partition, c.readSeq, math.MaxUint64, &room)
			if err != nil {
				return err
			}
			applied := f.history.LastApplied(c.partition)
			if run.Missing {
				c.sentSeq, run.Through = applied, applied
			} else if run.Through > c.readSeq && run.Through < applied {
				knob.Mark("watch.new-bytes")
				f.markDirty(c)
			}
			c.readSeq = run.Through
			if run.Missing || len(run.Changes) > 0 {
				run.After, run.Missing, c.sentSeq = c.sentSeq, false, c.readSeq
				resp.Runs = append(resp.Runs, run)
			}
		}
		if len(resp.Runs) > 0 {
			if err := f.send(resp); err != nil {
				return err
			}
		}
	}
	return nil
}

// laggingCursors returns the cursors that have something to read or to report.
func (f *feed) laggingCursors() (cursors []*cursor) {
	for id, c := range f.cursors {
		if c.sentSeq != c.readSeq || c.readSeq != f.history.LastApplied(id) {
			cursors = append(cursors, c)
		}
	}
	return cursors
}

// sendProgress tells the client how far the feed has read. It also marks the partitions, because a snapshot or a jump
// changes a log without the applier.
func (f *feed) sendProgress(cursors []*cursor) error {
	if err := f.checkRights(); err != nil {
		return err
	}
	f.markDirty(cursors...)
	return f.send(&kringv1.FeedResponse{Runs: takeProgressRuns(cursors)})
}

// takeProgressRuns returns empty runs for the entries that were read and not sent.
func takeProgressRuns(cursors []*cursor) (runs []*kringv1.FeedRun) {
	for _, c := range cursors {
		if c.sentSeq != c.readSeq {
			runs = append(runs, &kringv1.FeedRun{Partition: uint32(c.partition), After: c.sentSeq, Through: c.readSeq})
			c.sentSeq = c.readSeq
		}
	}
	return runs
}

// sendHistory answers a read. The client must know where the feed is, so that it sees which watches have caught up.
func (f *feed) sendHistory(positions []*kringv1.FeedPosition) error {
	if err := f.sendNewChanges(); err != nil {
		return err
	}
	resp := &kringv1.FeedResponse{Read: true}
	var cursors []*cursor
	began := time.Now()
	f.entriesRead, f.entriesSkipped = 0, 0
	room := knob.Value("watch.old-bytes", maxResponseBytes)
	for ; len(positions) > 0 && room > 0; positions = positions[1:] {
		id, limit := ring.PartitionID(positions[0].GetPartition()), uint64(math.MaxUint64)
		if c := f.cursors[id]; c != nil {
			limit, cursors = c.readSeq, append(cursors, c)
		}
		run, err := f.readChanges(id, positions[0].GetSeq(), limit, &room)
		if err != nil {
			return err
		}
		resp.Runs = append(resp.Runs, run)
	}
	knob.MarkIf("watch.old-bytes", len(positions) > 0)
	f.pauseAfterHistoryRead(time.Since(began))
	if err := f.sendProgress(cursors); err != nil {
		return err
	}
	return f.send(resp)
}

// pauseAfterHistoryRead delays the client's next request after a read of old changes. The log has no index of keys, so a watch of a few
// keys may read the whole history. Only the entries that no filter has selected count, and new changes do not wait.
func (f *feed) pauseAfterHistoryRead(worked time.Duration) {
	if f.entriesSkipped == 0 {
		return
	}
	wasted, paced := worked*time.Duration(f.entriesSkipped)/time.Duration(f.entriesRead), make(chan struct{})
	f.pauseDone = paced
	f.server.Go(func() {
		defer close(paced)
		f.server.Pacer.PauseAfter(f.stream.Context(), pacer.WatchHistory, wasted, f.server.Pacer.UrgentIfIdle())
	})
}

func (f *feed) send(resp *kringv1.FeedResponse) error {
	resp.Number, resp.Refused, f.pendingRefusals = f.requestNumber, f.pendingRefusals, nil
	for _, run := range resp.Runs {
		f.server.RecordLoad(run)
	}
	return f.stream.Send(resp)
}

// readChanges returns the selected changes of some entries from after+1 up to limit. It subtracts their size from room.
func (f *feed) readChanges(id ring.PartitionID, after, limit uint64, room *int) (*kringv1.FeedRun, error) {
	run := &kringv1.FeedRun{Partition: uint32(id), After: after, Through: after}
	encoded, err := f.history.History(id, after, limit, *room)
	run.Missing = errors.Is(err, store.ErrTrimmed)
	if err != nil && !run.Missing {
		return nil, err
	}
	for _, b := range encoded {
		var e entry.Entry
		if err := entry.Decode(b, &e); err != nil {
			return nil, err
		}
		run.Through, *room = e.Seq, *room-len(b)
		selected := len(run.Changes)
		f.appendChange(run, &e)
		for i := range e.Parts {
			f.appendChange(run, &e.Parts[i])
		}
		f.entriesRead++
		if len(run.Changes) == selected {
			f.entriesSkipped++
		}
	}
	return run, nil
}

// appendChange adds e to run if it changes a key that a filter selects.
func (f *feed) appendChange(run *kringv1.FeedRun, e *entry.Entry) {
	if e.Op != entry.OpPut && e.Op != entry.OpDelete && e.Op != entry.OpExpire {
		return
	}
	selected, values := false, false
	f.filters.Match(e.Key, func(withValues bool) { selected, values = true, values || withValues })
	if !selected {
		return
	}
	item := &kringv1.ScanResponse_Item{Key: e.Key, Version: e.Seq, ValueBytes: uint64(len(e.Value))}
	if values {
		item.Value = e.Value
	}
	if e.Op == entry.OpPut && (values || e.Attributes.ExpiresMillis != 0) {
		item.Attributes = wire.FromAttributes(&e.Attributes)
	}
	run.Changes = append(run.Changes, &kringv1.FeedChange{
		Item: item, Deleted: e.Op != entry.OpPut, Expired: e.Op == entry.OpExpire, Renewal: e.Renewal,
	})
}

func filterOf(m *kringv1.FeedFilter) keyfilter.Filter {
	return keyfilter.Filter{Key: string(m.GetKey()), Prefix: m.GetPrefix(), Values: m.GetValues()}
}

func (f *feed) addFilter(filter keyfilter.Filter) {
	if _, known := f.filters.Get(filter); known {
		return
	}
	f.filters.Set(filter, filter.Values)
	f.filterBytes += len(filter.Key) + filterOverhead
	if f.filterBytes > maxFilterBytes {
		f.refuseFilter(filter, kverr.New(kverr.Busy, "this client has reached its limit of watched keys at a node: watch prefixes instead"))
	} else {
		f.authorizeFilter(filter)
	}
}

func (f *feed) removeFilter(filter keyfilter.Filter) {
	if _, known := f.filters.Get(filter); known {
		f.filters.Delete(filter)
		f.filterBytes -= len(filter.Key) + filterOverhead
	}
}

// checkRights returns an error if the caller's token has ended. If its rights have changed, it authorizes all filters
// again.
func (f *feed) checkRights() error {
	if f.caller == nil {
		return nil
	}
	rights, err := f.caller()
	if err != nil || rights == f.rights {
		return err
	}
	f.rights = rights
	for filter := range f.filters.All() {
		f.authorizeFilter(filter)
	}
	return nil
}

// authorizeFilter refuses a filter unless the caller may read all keys that it selects.
func (f *feed) authorizeFilter(filter keyfilter.Filter) {
	err := f.rights.Read([]byte(filter.Key))
	if filter.Prefix {
		err = f.rights.List([]byte(filter.Key), nil, nil)
	}
	if err != nil {
		f.refuseFilter(filter, kverr.As(err))
	}
}

func (f *feed) refuseFilter(filter keyfilter.Filter, why *kverr.Error) {
	f.removeFilter(filter)
	f.pendingRefusals = append(f.pendingRefusals, &kringv1.FeedResponse_Refusal{
		Filter: &kringv1.FeedFilter{Key: []byte(filter.Key), Prefix: filter.Prefix, Values: filter.Values},
		Error:  &kringv1.ErrorDetail{Code: why.Code, Message: why.Message},
	})
}
