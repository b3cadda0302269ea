package client

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/keyfilter"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// hubWorld runs a hub against simulated nodes. Requests and responses are late, streams break, primaries change, logs are
// trimmed, and watches come and go. The seed decides all of that, so a seed replays exactly.
type hubWorld struct {
	*rand.Rand
	hub        *watchHub
	logs       [hubPartitions][]string // the key of each entry
	nodes      []*hubNode
	watches    []*hubWatch
	tamper     func(*watchHub, *kringv1.FeedResponse) // removes a rule
	failure    error
	transcript *strings.Builder // nil: none
}

const hubPartitions = 3

var hubKeys = []string{"a1", "a2", "a3", "a4", "b1", "b2", "b3", "b4"}

type hubNode struct {
	id            ring.NodeID
	trim, applied [hubPartitions]uint64
	hubStream
}

type hubStream struct {
	feed       *feed
	requests   []*kringv1.FeedRequest
	responses  []*kringv1.FeedResponse
	generation uint64
	filters    keyfilter.Index[bool]
	cursors    map[uint32]uint64
}

type hubWatch struct {
	*watch
	has [hubPartitions]uint64 // every selected entry up to here was received
}

func hubTable(primary func() int) *ring.Table {
	t := &ring.Table{Members: []ring.Member{{Node: "n0"}, {Node: "n1"}}}
	both := []ring.Replica{{Node: "n0"}, {Node: "n1"}}
	for range hubPartitions {
		t.Partitions = append(t.Partitions, ring.Partition{Primary: both[primary()], InSync: both})
	}
	return t
}

func (w *hubWorld) check(ok bool, format string, args ...any) {
	if !ok && w.failure == nil {
		w.failure = fmt.Errorf(format, args...)
	}
}

func (w *hubWorld) read(n *hubNode, p uint32, after, limit uint64) *kringv1.FeedRun {
	run := &kringv1.FeedRun{Partition: p, After: after, Through: after, Missing: after < n.trim[p] || after > uint64(len(w.logs[p]))}
	for end := min(limit, n.applied[p], after+3); !run.Missing && run.Through < end; {
		key, selected := []byte(w.logs[p][run.Through]), false
		run.Through++
		n.filters.Match(key, func(bool) { selected = true })
		if selected {
			run.Changes = append(run.Changes, &kringv1.FeedChange{Item: &kringv1.ScanResponse_Item{Key: key, Version: run.Through}})
		}
	}
	return run
}

// serve lets a node handle a request, if it has one and may, and send what is new.
func (w *hubWorld) serve(n *hubNode, mayHandle bool) {
	req := &kringv1.FeedRequest{Number: n.generation}
	if len(n.requests) > 0 && mayHandle {
		req, n.requests = n.requests[0], n.requests[1:]
	}
	n.generation = req.Number
	for _, m := range req.Add {
		n.filters.Set(keyfilter.Filter{Key: string(m.Key), Prefix: m.Prefix}, false)
	}
	for _, m := range req.Remove {
		n.filters.Delete(keyfilter.Filter{Key: string(m.Key), Prefix: m.Prefix})
	}
	for _, p := range req.Unfollow {
		delete(n.cursors, p)
	}
	for _, at := range req.Follow {
		n.cursors[at.Partition] = at.Seq
	}
	live, old := &kringv1.FeedResponse{Number: n.generation}, &kringv1.FeedResponse{Number: n.generation, Read: true}
	for _, p := range slices.Sorted(maps.Keys(n.cursors)) {
		run := w.read(n, p, n.cursors[p], unknownSeq)
		if run.Missing {
			run = &kringv1.FeedRun{Partition: p, After: n.applied[p], Through: n.applied[p]}
		}
		if run.Through != n.cursors[p] {
			n.cursors[p], live.Runs = run.Through, append(live.Runs, run)
		}
	}
	for _, at := range req.Read {
		limit, followed := n.cursors[at.Partition]
		if !followed {
			limit = unknownSeq
		}
		old.Runs = append(old.Runs, w.read(n, at.Partition, at.Seq, limit))
	}
	for _, resp := range []*kringv1.FeedResponse{live, old} {
		if len(resp.Runs) > 0 {
			n.responses = append(n.responses, resp)
		}
	}
}

// exchange opens the stream to a node if necessary, sends a request and receives a response.
func (w *hubWorld) exchange(n *hubNode, mayReceive bool) {
	f := w.hub.feeds[n.id]
	if f == nil {
		return
	}
	if !f.open {
		n.hubStream = hubStream{feed: f, cursors: map[uint32]uint64{}}
		w.hub.onStreamOpened(f)
	}
	if req := w.hub.nextRequest(f); req != nil {
		w.recordRequest(n, req)
		n.requests = append(n.requests, req)
	}
	if len(n.responses) > 0 && mayReceive {
		w.tamper(w.hub, n.responses[0])
		w.recordResponse(n, n.responses[0])
		w.hub.receive(f, n.responses[0])
		n.responses = n.responses[1:]
	}
}

// begin starts a watch at most back entries before the end of each log.
func (w *hubWorld) begin(r Range, back int) *hubWatch {
	x := &hubWatch{watch: newWatch(r, hubPartitions)}
	for p := range x.has {
		x.has[p] = uint64(max(len(w.logs[p])-back, 0))
	}
	x.scope.historyID = w.hub.historyID
	x.resumeAt = x.scope.encode(x.has[x.scope.firstPartition:][:x.scope.partitionCount])
	w.check(w.hub.addWatch(x.watch), "a valid position is refused")
	return x
}

// reach checks that a watch has missed nothing up to seq, and that it has nothing after it.
func (w *hubWorld) reach(x *hubWatch, p ring.PartitionID, seq uint64) {
	w.check(seq >= x.has[p], "partition %d: back from %d to %d", p, x.has[p], seq)
	for ; x.has[p] < seq; x.has[p]++ {
		w.check(!strings.HasPrefix(w.logs[p][x.has[p]], x.filter.Key), "partition %d: entry %d is missing", p, x.has[p]+1)
	}
}

// consume does what the caller of a watch does.
func (w *hubWorld) consume(i int) {
	x := w.watches[i]
	for _, c := range append(w.hub.takeChanges(x.watch), &Change{Position: x.resumeAt}) {
		w.recordChange(i, c)
		if c.Kind == ChangePut {
			p := ring.PartitionOf(c.Key, hubPartitions)
			w.reach(x, p, c.Version-1)
			x.has[p] = c.Version
		}
		for i, seq := range x.scope.decode(c.Position) {
			w.reach(x, x.scope.firstPartition+ring.PartitionID(i), seq)
		}
	}
	w.hub.releaseChanges(x.watch)
	if errors.Is(x.removeReason, errWatchReset) {
		trimmed := false
		for p, seq := range x.has {
			trimmed = trimmed || x.coversPartition(ring.PartitionID(p)) && seq < min(w.nodes[0].trim[p], w.nodes[1].trim[p])
		}
		w.check(trimmed, "a reset, although a replica has the entries")
		w.watches[i] = w.begin(Range{Prefix: []byte(x.filter.Key), End: x.end}, 0)
	} else if x.removeReason != nil {
		w.check(w.hub.addWatch(x.watch), "a watch cannot resume")
	}
}

func (w *hubWorld) step() {
	n, p, i, key := w.nodes[w.IntN(2)], w.IntN(hubPartitions), w.IntN(len(w.watches)), hubKeys[w.IntN(len(hubKeys))]
	switch r := w.IntN(100); {
	case r < 15:
		p := ring.PartitionOf([]byte(key), hubPartitions)
		w.logs[p] = append(w.logs[p], key)
	case r < 30:
		n.applied[p] = uint64(len(w.logs[p]))
	case r < 50:
		w.serve(n, r < 44)
	case r < 80:
		w.exchange(n, r < 72)
	case r < 85:
		w.consume(i)
	case r < 88:
		w.hub.admitPendingGroups()
	case r < 90:
		w.hub.tick()
	case r < 92:
		n.trim[p] = n.applied[p]
	case r < 95:
		t := hubTable(func() int { return w.IntN(2) })
		if r == 94 {
			t.Member(n.id).State = ring.MemberDown
		}
		w.hub.applyMap(t)
	case r < 96:
		cmp.Or(n.feed, &feed{}).markClosed()
	case r < 98:
		w.hub.removeWatch(w.watches[i].watch, errWatchBehind)
	default:
		w.end(w.watches[i])
		w.watches[i] = w.begin([]Range{{Prefix: []byte(key[:1])}, OneKey([]byte(key))}[w.IntN(2)], w.IntN(5))
	}
}

func (w *hubWorld) end(x *hubWatch) {
	w.hub.removeWatch(x.watch, errConsumerStopped)
	w.hub.takeChanges(x.watch)
	w.hub.releaseChanges(x.watch)
}

func newHubWorld(seed uint64) *hubWorld {
	return &hubWorld{
		Rand: rand.New(rand.NewPCG(seed, 0)), hub: newWatchHub(hubTable(func() int { return 0 })), nodes: []*hubNode{{id: "n0"}, {id: "n1"}},
		tamper: func(*watchHub, *kringv1.FeedResponse) {},
	}
}

func runHub(seed uint64, tamper func(*watchHub, *kringv1.FeedResponse)) error {
	w := newHubWorld(seed)
	w.tamper = tamper
	return w.run(seed)
}

func (w *hubWorld) run(seed uint64) error {
	for range 1 + seed%4 {
		w.watches = append(w.watches, w.begin(Range{Prefix: []byte("a")}, 0))
	}
	for range 600 {
		w.step()
	}
	for round := range 300 { // without faults, all watches must get in step
		for _, n := range w.nodes {
			for p := range n.applied {
				n.applied[p] = uint64(len(w.logs[p]))
			}
			w.exchange(n, true)
			w.serve(n, true)
		}
		w.hub.admitPendingGroups()
		w.consume(round % len(w.watches))
		if round%10 == 0 {
			w.hub.tick()
		}
	}
	for _, x := range w.watches {
		w.check(x.group == nil && x.synced, "a watch does not get in step")
		for p := range w.logs {
			w.reach(x, ring.PartitionID(p), uint64(len(w.logs[p])))
		}
		w.end(x)
	}
	w.check(w.hub.queuedBytes == 0 && len(w.hub.laggingPartitions) == 0 && w.hub.allPartitionWatches+w.hub.cursorCount+len(w.hub.pendingCatchUpGroups) == 0, "ended watches leave something behind")
	return w.failure
}

const hubSeeds = 600

func TestHubSimulation(t *testing.T) {
	slowtest.Mark(t)
	for seed := range uint64(hubSeeds) {
		require.NoError(t, runHub(seed, func(*watchHub, *kringv1.FeedResponse) {}), "seed %d", seed)
	}
}

func TestHubAblations(t *testing.T) {
	for name, tamper := range map[string]func(*watchHub, *kringv1.FeedResponse){
		"runs from before a watch entered count": func(h *watchHub, resp *kringv1.FeedResponse) { resp.Number = h.generation },
		"a primary skips entries unnoticed": func(h *watchHub, resp *kringv1.FeedResponse) {
			for _, run := range resp.Runs {
				if !resp.Read {
					run.After = h.partitions[run.Partition].seq
				}
			}
		},
		"followers are not asked": func(h *watchHub, _ *kringv1.FeedResponse) {
			for i := range h.table.Partitions {
				h.table.Partitions[i].InSync = nil
			}
		},
	} {
		var err error
		for seed := uint64(0); seed < hubSeeds && err == nil; seed++ {
			err = runHub(seed, tamper)
			if err != nil {
				t.Logf("%s: seed %d: %v", name, seed, err)
			}
		}
		require.Error(t, err, name)
	}
}

func TestPositionsEndWithTheirHistory(t *testing.T) {
	for name, change := range map[string]func(*ring.Table){
		"another cluster":       func(t *ring.Table) { t.Settings.ClusterID = "other" },
		"restored coordinators": func(t *ring.Table) { t.Partitions[0].Epoch = 1 << 48 },
	} {
		first := func() int { return 0 }
		w, other := &hubWorld{hub: newWatchHub(hubTable(first))}, hubTable(first)
		x := w.begin(Range{}, 0)
		change(other)
		w.hub.applyMap(other)
		require.ErrorIs(t, x.removeReason, errWatchReset, name)
		require.False(t, w.hub.addWatch(x.watch), name)
	}
}
