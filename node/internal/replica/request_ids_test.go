package replica

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

func testRequest(n uint64) (id entry.RequestID) {
	binary.LittleEndian.PutUint64(id[:], n)
	return id
}

func bareCore() *Core {
	c, err := New(simConfig(ring.Replica{Node: "n1", Store: 1}, 1), memoryDisk{}, func(Time) uint64 { return 0 }, nil, 0)
	if err != nil {
		panic(err)
	}
	return c
}

// remembering returns a core with one partition, and a function that adds the entry of request n to it.
func remembering(requestsFor, maxRequests int) (*Core, *partition, func(n uint64)) {
	c := bareCore()
	c.requestIDs.retention, c.requestIDs.maxCount = time.Duration(requestsFor), maxRequests
	p := c.ensurePartition(0)
	return c, p, func(n uint64) {
		p.lastSeq++
		c.now += Time(time.Millisecond)
		c.requestIDs.remember(c.now, p, &entry.Entry{
			Seq: p.lastSeq, Request: testRequest(n), Op: entry.OpPut, Key: []byte("k"), Existed: n%2 == 0,
			Value: []byte("-12"), IsNumber: n%3 == 0,
		})
		p.applied = p.lastSeq
	}
}

func TestRequestsAreRememberedForAWhile(t *testing.T) {
	c, p, push := remembering(50e6, 1000) // 50 entries, a millisecond apart
	for n := uint64(1); n <= 500; n++ {
		push(n)
		if n == 200 { // this lookup creates the index
			_, ok := p.requests.find(0, testRequest(149))
			require.False(t, ok)
		}
	}
	require.Equal(t, uint64(449), p.requests.coversAfterSeq)
	require.Equal(t, 51, c.requestIDs.count)
	for n := uint64(1); n <= 500; n++ {
		m, ok := p.requests.find(0, testRequest(n))
		require.Equal(t, n > 449, ok, n)
		if ok {
			require.Equal(t, n, m.seq)
			require.Equal(t, n%2 == 0, m.existed)
			require.Equal(t, map[bool]int64{true: -12}[n%3 == 0], m.incrementResult)
		}
	}
	require.Len(t, p.requests.index, 51)
	c.requestIDs.forgetAbove(p, 480)
	p.lastSeq = 480
	_, ok := p.requests.find(0, testRequest(481))
	require.False(t, ok)
	push(1000)
	m, ok := p.requests.find(0, testRequest(1000))
	require.True(t, ok)
	require.Equal(t, uint64(481), m.seq)
	require.Len(t, p.requests.index, 31)
}

// A client that seldom uses a partition misses a few writes of others. Its retry after a handover must still be recognized.
func TestNewestRequestsOutlastTheirTime(t *testing.T) {
	c, p, push := remembering(10e9, DefaultConfig().MaxRequests)
	for n := uint64(1); n <= 1000; n++ {
		push(n)
	}
	c.requestIDs.sweep(c.now.add(time.Hour), c.partitionList)
	require.Equal(t, uint64(1000-16), p.requests.coversAfterSeq)
	require.Equal(t, 16, c.requestIDs.count)
	require.Less(t, cap(p.requests.recent.items), 64, "the memory of the others is free")
	m, ok := p.requests.find(0, testRequest(985))
	require.True(t, ok)
	require.Equal(t, uint64(985), m.seq)
}

func TestRequestsAreBounded(t *testing.T) {
	c, p, push := remembering(3600e9, 100)
	for n := uint64(1); n <= 1000; n++ {
		push(n)
	}
	require.Equal(t, 100, c.requestIDs.count)
	require.Equal(t, uint64(900), p.requests.coversAfterSeq)
	p.applied = 900
	for n := uint64(1001); n <= 1010; n++ {
		p.lastSeq++
		c.requestIDs.remember(c.now, p, &entry.Entry{Seq: p.lastSeq, Request: testRequest(n), Op: entry.OpPut, Key: []byte("k")})
	}
	require.Equal(t, 110, c.requestIDs.count, "what is not applied is not forgotten")
}

func TestRequestsTravelWithSnapshots(t *testing.T) {
	c, p, push := remembering(3600e9, 1<<20)
	p.lastSeq, p.applied, p.requests.coversAfterSeq = 100, 100, 90
	for n := uint64(1); n <= 3000; n++ {
		push(n)
	}
	chunks := c.Requests(0)
	require.Len(t, chunks, 3)
	_, _, _, err := decodeRequests(chunks)
	require.NoError(t, err)
	to := bareCore()
	q := to.ensurePartition(0)
	to.requestIDs.installFromSnapshot(to.now, q, 2100, chunks)
	require.Equal(t, uint64(90), q.requests.coversAfterSeq)
	require.Equal(t, 2000, to.requestIDs.count)
	for n := uint64(1); n <= 3000; n++ {
		m, ok := q.requests.find(0, testRequest(n))
		require.Equal(t, n <= 2000, ok)
		if ok {
			want, _ := p.requests.find(0, testRequest(n))
			want.recordedAt = to.now // its age counts from the import
			require.Equal(t, want, m)
		}
	}
	for name, chunks := range map[string][][]byte{
		"none": nil, "too early": chunks, "cut short": {chunks[0][:50]}, "in another order": {chunks[1], chunks[0]},
	} {
		to.requestIDs.installFromSnapshot(to.now, q, 3200, chunks)
		require.Equal(t, uint64(3200), q.requests.coversAfterSeq, name)
		require.Zero(t, to.requestIDs.count, name)
	}
}

func TestManyRequestsTravelInPart(t *testing.T) {
	c, _, push := remembering(3600e9, 1<<20)
	const many = maxExportedRequests + 5000
	for n := uint64(1); n <= many; n++ {
		push(n)
	}
	marks, from, through, err := decodeRequests(c.Requests(0))
	require.NoError(t, err)
	require.Len(t, marks, maxExportedRequests)
	require.Equal(t, uint64(5000), from)
	require.Equal(t, uint64(many), through)
}

// FuzzRequests imports arbitrary bytes as request ids.
func FuzzRequests(f *testing.F) {
	_, p, push := remembering(3600e9, 100)
	push(1)
	f.Add(appendLoggedRequest(make([]byte, requestHeaderBytes), p.requests.recent.at(0)))
	f.Fuzz(func(t *testing.T, b []byte) {
		marks, from, _, err := decodeRequests([][]byte{b})
		if err != nil {
			require.ErrorIs(t, err, errMalformedRequests)
			return
		}
		for _, m := range marks {
			require.Greater(t, m.seq, from)
		}
		to := bareCore()
		to.requestIDs.installFromSnapshot(to.now, to.ensurePartition(0), 1<<40, [][]byte{b})
	})
}

// TestQueueMovesLittle checks that a queue stays small, however many entries pass through it.
func TestQueueMovesLittle(t *testing.T) {
	var f fifo[int]
	for i := range 100 {
		f.push(i)
	}
	for i := 100; i < 100_000; i++ {
		f.push(i)
		oldest, _ := f.peek()
		require.Equal(t, i-100, oldest)
		f.pop()
	}
	require.LessOrEqual(t, cap(f.items), 512)
}
