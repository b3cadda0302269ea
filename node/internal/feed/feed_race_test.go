package feed

import (
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/host"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// steppedFeed is the log and the client of a feed whose steps a test calls one by one.
type steppedFeed struct {
	feedStream
	t         *testing.T
	feed      *feed
	keys      []string
	trimmed   uint64
	afterRead func()
	sent      []string
}

// newSteppedFeed follows the key "a" from the start of an empty log, with the request number 1.
func newSteppedFeed(t *testing.T) *steppedFeed {
	s := &steppedFeed{t: t, afterRead: func() {}}
	server := &Server{Host: host.Host{PartitionCount: func() uint32 { return 1 }}, RecordLoad: func(*kringv1.FeedRun) {}}
	s.feed = &feed{server: server, history: s, stream: s, cursors: map[ring.PartitionID]*cursor{}}
	require.True(t, server.add(s.feed))
	s.request(&kringv1.FeedRequest{Add: []*kringv1.FeedFilter{{Key: []byte("a")}}, Follow: []*kringv1.FeedPosition{{}}})
	s.expect()
	return s
}

func (s *steppedFeed) LastApplied(ring.PartitionID) uint64 { return uint64(len(s.keys)) }

func (s *steppedFeed) History(_ ring.PartitionID, after, limit uint64, _ int) (entries [][]byte, _ error) {
	defer s.afterRead()
	if after < s.trimmed {
		return nil, store.ErrTrimmed
	}
	for i := after; i < min(limit, s.LastApplied(0)); i++ {
		entries = append(entries,
			entry.Encode(nil, &entry.Entry{Op: entry.OpPut, Seq: i + 1, Epoch: 1, Key: []byte(s.keys[i])}))
	}
	return entries, nil
}

func (s *steppedFeed) Send(resp *kringv1.FeedResponse) error {
	for _, run := range resp.GetRuns() {
		text := fmt.Sprintf("#%d (%d,%d]", resp.GetNumber(), run.GetAfter(), run.GetThrough())
		for _, c := range run.GetChanges() {
			text += " " + string(c.GetItem().GetKey())
		}
		if resp.GetRead() {
			text = "read " + text
		}
		s.sent = append(s.sent, text)
	}
	return nil
}

func (s *steppedFeed) apply(keys ...string) {
	s.keys = append(s.keys, keys...)
	s.feed.server.NotifyApplied([]store.Applied{{}})
}

func (s *steppedFeed) request(req *kringv1.FeedRequest) {
	req.Number = s.feed.requestNumber + 1
	require.NoError(s.t, s.feed.handle(req))
}

// expect lets the feed read new entries, and checks the runs since the last call.
func (s *steppedFeed) expect(runs ...string) {
	s.t.Helper()
	require.NoError(s.t, s.feed.sendNewChanges())
	require.Equal(s.t, runs, s.sent)
	s.sent = nil
}

func TestRaceFilterArrivesAfterItsKeyWasSkipped(t *testing.T) {
	s := newSteppedFeed(t)
	s.apply("b")
	s.expect()
	s.request(&kringv1.FeedRequest{Add: []*kringv1.FeedFilter{{Key: []byte("b")}}})
	s.apply("b")
	s.expect("#1 (0,1]", "#2 (1,2] b")
}

func TestRaceEntryIsAppliedDuringARead(t *testing.T) {
	s := newSteppedFeed(t)
	s.apply("a")
	s.afterRead = sync.OnceFunc(func() { s.apply("a") })
	s.request(&kringv1.FeedRequest{Read: []*kringv1.FeedPosition{{}}})
	s.expect("#2 (0,1] a", "read #2 (0,1] a", "#2 (1,2] a")
}

func TestRaceSnapshotReplacesTheLogOfAFeed(t *testing.T) {
	s := newSteppedFeed(t)
	s.keys, s.trimmed = []string{"a", "a"}, 2
	require.NoError(t, s.feed.sendProgress(s.feed.laggingCursors()))
	s.expect("#1 (2,2]")
	s.apply("a")
	s.expect("#1 (2,3] a")
}

func TestRaceCursorIsReplacedWhileItIsMarked(t *testing.T) {
	s := newSteppedFeed(t)
	s.apply("a", "a")
	s.request(&kringv1.FeedRequest{Follow: []*kringv1.FeedPosition{{Seq: 1}}})
	s.expect("#2 (1,2] a")
	s.apply("a")
	s.request(&kringv1.FeedRequest{Unfollow: []uint32{0}})
	s.expect()
}
