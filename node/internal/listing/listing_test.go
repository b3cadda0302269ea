package listing

import (
	"context"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/peer"

	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/internal/host"
	"github.com/kringdb/kring/node/internal/pacer"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const piece = 500 * time.Microsecond

// slowStore takes one piece of virtual time for each key.
type slowStore struct{}

func (slowStore) Scan(_ []ring.PartitionID, r store.ScanRange) (store.Scanned, error) {
	for i := range r.Keys {
		if i > 0 {
			if err := r.Pause(); err != nil {
				return store.Scanned{}, err
			}
		}
		<-time.After(piece)
	}
	return store.Scanned{Keys: []store.ScannedKey{{Key: []byte("key")}}}, nil
}

// newReader returns a Reader on a host with two processors and two nodes. If busy is set, its node serves requests until the test ends.
func newReader(t *testing.T, busy bool) *Reader {
	if busy {
		return readerBeside(t, 2, time.Millisecond)
	}
	return readerBeside(t, 2, 0)
}

// readerBeside is newReader with a CPU limit, and the time between two requests; 0: there are none.
func readerBeside(t *testing.T, cores float64, every time.Duration) *Reader {
	p := pacer.New()
	p.SetCores(cores)
	if every > 0 {
		go func() {
			for t.Context().Err() == nil {
				p.RecordRequest()
				<-time.After(every)
			}
		}()
		t.Cleanup(func() { <-time.After(time.Second) })
		for range 10 { // the pacer measures the requests only while a job asks
			p.UrgentIfIdle()
			<-time.After(100 * time.Millisecond)
		}
	}
	table := &ring.Table{Members: []ring.Member{
		{Node: "n1", Address: "10.0.0.1:1"}, {Node: "n2", Address: "10.0.0.1:2"}, {Node: "n3", Address: "10.0.0.3:1"},
	}}
	return New(host.Host{Pacer: p, Disk: cold.New(p), Table: func() *ring.Table { return table }, Self: func() ring.Replica { return ring.Replica{Node: "n1"} }}, slowStore{})
}

// timeOf returns how long some callers take for so many listings each.
func timeOf(ctx context.Context, t *testing.T, r *Reader, callers, listings, keys int) time.Duration {
	began := time.Now()
	var group sync.WaitGroup
	for range callers {
		group.Go(func() {
			for range listings {
				_, err := r.Read(ctx, nil, store.ScanRange{Keys: keys})
				assert.NoError(t, err)
			}
		})
	}
	group.Wait()
	return time.Since(began)
}

func TestListingsPauseOnlyBesideRequests(t *testing.T) {
	for _, c := range []struct{ listings, keys, slowdown int }{{1, 100, 6}, {100, 1, 4}} {
		work := 16 * 100 * piece
		synctest.Test(t, func(t *testing.T) {
			require.InEpsilon(t, work/slotsPerClient, timeOf(t.Context(), t, newReader(t, false), 16, c.listings, c.keys), 0.05)
		})
		synctest.Test(t, func(t *testing.T) {
			require.InEpsilon(t, time.Duration(c.slowdown)*work, timeOf(t.Context(), t, newReader(t, true), 16, c.listings, c.keys), 0.05)
		})
	}
}

func TestListingsGetTheProcessorsThatRequestsLeave(t *testing.T) {
	for _, c := range []struct {
		cores      float64
		perSecond  time.Duration
		processors float64 // processors that the listings of one of the two nodes get
	}{{2, 60, 0.94}, {2, 500, 0.5}, {2, 5000, 1. / 6}, {8, 1000, 3}, {1, 1000, 1. / 12}, {0.5, 1000, 1. / 24}} {
		synctest.Test(t, func(t *testing.T) {
			took := timeOf(t.Context(), t, readerBeside(t, c.cores, time.Second/c.perSecond), slotsPerClient, 1, 200)
			require.InEpsilon(t, c.processors, float64(slotsPerClient*200*piece)/float64(took), 0.05, "%+v", c)
		})
	}
}

func TestACheapListingPassesCostlyOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReader(t, true)
		var costly sync.WaitGroup
		defer costly.Wait()
		costly.Go(func() { timeOf(t.Context(), t, r, 2*slotsPerClient, 1, 100) })
		<-time.After(time.Second)
		require.Equal(t, piece, timeOf(t.Context(), t, r, 1, 1, 1))
	})
}

func TestLongCountsEndInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		took := timeOf(ctx, t, newReader(t, true), 2, 1, int(2*time.Second/piece))
		require.Greater(t, took, 5*time.Second)
		require.Less(t, took, 9*time.Second)
	})
}

func TestAnswersAreShortBehindALongQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys = 2 * maxKeysUnderLoad
		r := newReader(t, false)
		require.InEpsilon(t, 2*keys*piece, timeOf(t.Context(), t, r, 2*slotsPerClient, 1, keys), 0.01)
		require.Less(t, timeOf(t.Context(), t, r, 8*slotsPerClient, 1, keys), 7*keys*piece)
	})
}

func TestTheQueueIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReader(t, false)
		ctx, cancel := context.WithCancel(t.Context())
		hold := func(func() error) (store.Scanned, error) { <-ctx.Done(); return store.Scanned{}, ctx.Err() }
		var waiting sync.WaitGroup
		for range maxWaiting {
			waiting.Go(func() {
				_, err := r.ReadCostly(ctx, hold)
				assert.ErrorIs(t, err, context.Canceled)
			})
		}
		synctest.Wait()
		_, err := r.ReadCostly(ctx, hold)
		require.Equal(t, kverr.Busy, kverr.CodeOf(err))
		other := peer.NewContext(t.Context(), &peer.Peer{Addr: &net.TCPAddr{IP: net.IPv4(10, 0, 0, 9)}})
		require.Equal(t, 3*piece, timeOf(other, t, r, 1, 1, 2), "another client does not wait")
		cancel()
		waiting.Wait()
		require.Equal(t, 3*piece, timeOf(t.Context(), t, r, 1, 1, 2))
	})
}

func TestCheapLeavesTheRestToRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		found, err := newReader(t, false).ReadCheap(t.Context(), nil, []store.ScanRange{{Keys: 2}, {Keys: 1}, {Keys: 1}, {Keys: 1}}, 2*len("key"))
		require.NoError(t, err)
		require.Equal(t, []bool{false, true, true, false}, []bool{found[0] != nil, found[1] != nil, found[2] != nil, found[3] != nil})
	})
}
