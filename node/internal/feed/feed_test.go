package feed

import (
	"context"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/host"
	"github.com/kringdb/kring/node/internal/pacer"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func TestGatewaysHavePlacesOfTheirOwn(t *testing.T) {
	var s Server
	for range MaxFeeds {
		require.True(t, s.add(&feed{}))
	}
	require.False(t, s.add(&feed{}))
	require.True(t, s.add(&feed{fromGateway: true}))
}

const oldReads, oldReadTime = 100, 4 * time.Millisecond

// resumed is a client that reads a history of the key "written", and the store of that history.
type resumed struct {
	feedStream
	watched string
	reads   uint64
	onRead  func()
}

func (*resumed) Context() context.Context            { return context.Background() }
func (*resumed) Send(*kringv1.FeedResponse) error    { return nil }
func (*resumed) LastApplied(ring.PartitionID) uint64 { return oldReads }

func (r *resumed) Recv() (*kringv1.FeedRequest, error) {
	r.reads++
	if r.reads > oldReads {
		return nil, io.EOF
	}
	return &kringv1.FeedRequest{
		Add: []*kringv1.FeedFilter{{Key: []byte(r.watched)}}, Read: []*kringv1.FeedPosition{{Seq: r.reads - 1}},
	}, nil
}

func (r *resumed) History(_ ring.PartitionID, after, _ uint64, _ int) ([][]byte, error) {
	time.Sleep(oldReadTime) //nolint:forbidigo // virtual time
	r.onRead()
	return [][]byte{entry.Encode(nil, &entry.Entry{Op: entry.OpPut, Seq: after + 1, Epoch: 1, Key: []byte("written")})}, nil
}

func TestOnlySkippedHistoryPausesForRequests(t *testing.T) {
	for _, c := range []struct {
		watched string
		busy    bool
		slower  float64
	}{{"other", true, 3}, {"other", false, 1}, {"written", true, 1}} {
		synctest.Test(t, func(t *testing.T) {
			var running sync.WaitGroup
			defer running.Wait()
			h := host.Host{Pacer: pacer.New(), PartitionCount: func() uint32 { return 1 }}
			r := &resumed{watched: c.watched, onRead: func() {}}
			if c.busy {
				r.onRead = h.Pacer.RecordRequest
			}
			f := &feed{server: &Server{Host: h, Go: running.Go, RecordLoad: func(*kringv1.FeedRun) {}}, history: r, stream: r}
			began := time.Now()
			require.ErrorIs(t, f.serve(), io.EOF)
			require.InEpsilon(t, c.slower, float64(time.Since(began))/float64(oldReads*oldReadTime), 0.15, "%+v", c)
		})
	}
}
