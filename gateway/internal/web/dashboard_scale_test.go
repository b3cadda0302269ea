package web

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/view"
	"github.com/kringdb/kring/internal/testkit/browser"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// bigTwin gives the simulated cluster 100 nodes and 16,384 partitions.
func bigTwin(t *twin, chance *rand.Rand) {
	const nodes, partitions, replicas = 100, 16384, 3
	table := &ring.Table{Version: 42, Settings: ring.Settings{ClusterID: "k-test", Partitions: partitions, Replicas: replicas, MinInSync: 2}}
	t.Info.Nodes = nil
	for i := range nodes {
		m := ring.Member{Node: ring.NodeID(fmt.Sprintf("n%03d", i+1)), Store: ring.StoreID(i + 1), Boot: 1, Weight: 100, State: ring.MemberUp}
		table.Members = append(table.Members, m)
		t.Info.Nodes = append(t.Info.Nodes, &kringv1.NodeInfo{
			Member: &kringv1.Member{NodeId: string(m.Node), StoreId: uint64(m.Store), Weight: 100, State: kringv1.MemberState_MEMBER_STATE_UP},
			Load:   &kringv1.Load{ReadsPerSecond: 10}, Copies: partitions * replicas / nodes, StateSinceUnixMillis: twinStarted,
		})
	}
	for i := range partitions {
		p := ring.Partition{ID: ring.PartitionID(i), Epoch: ring.NewEpoch(0, 1)}
		for _, node := range chance.Perm(nodes)[:replicas] {
			p.InSync = append(p.InSync, ring.Replica{Node: table.Members[node].Node, Store: table.Members[node].Store})
		}
		p.Primary = p.InSync[0]
		table.Partitions = append(table.Partitions, p)
	}
	t.SetTable(table)
}

// moveSome starts or completes the move of a copy in some partitions, as a rebalance does.
func moveSome(t *twin, chance *rand.Rand) {
	const moves = 40
	table := t.CoordinatorsTable()
	var changed []ring.Partition
	for range moves {
		p := table.Partitions[chance.IntN(len(table.Partitions))].Clone()
		if len(p.Joining) > 0 {
			p.InSync, p.Joining = append(p.InSync[1:], p.Joining[0]), nil
			p.Primary = p.InSync[0]
		} else if m := table.Members[chance.IntN(len(table.Members))]; !slices.ContainsFunc(p.InSync, func(r ring.Replica) bool { return r.Node == m.Node }) {
			p.Joining = []ring.Replica{{Node: m.Node, Store: m.Store}}
		}
		p.Epoch = p.Epoch.Next()
		changed = append(changed, p)
	}
	t.SetTable(table.WithPartitions(table.Version+1, changed...))
}

// TestPageStaysFlat keeps the page open over a large cluster that changes all the time. The memory of the page and the
// time that it needs for a frame must not grow. KRING_TEST_PAGE=10m runs the test for longer.
func TestPageStaysFlat(t *testing.T) {
	slowtest.Mark(t)
	const windows = 6
	duration := 6 * time.Second
	if text := os.Getenv("KRING_TEST_PAGE"); text != "" {
		var err error
		duration, err = time.ParseDuration(text)
		require.NoError(t, err, "KRING_TEST_PAGE")
	}
	chance := rand.New(rand.NewPCG(1, 2))
	h, p := start(t), browser.Open(t)
	bigTwin(h.twin, chance)
	p.CountFrames()
	p.Navigate("http://" + h.address)
	p.UntilText("#panel", "Show all 100")
	var loads []browser.Load
	every := time.NewTicker(view.TablePollInterval)
	defer every.Stop()
	for range windows {
		p.Load() // starts a new measurement
		for end := time.Now().Add(duration / windows); time.Now().Before(end); <-every.C {
			moveSome(h.twin, chance)
		}
		load := p.Load()
		t.Logf("%d frames, median %.1f ms, slowest %.1f ms, %.1f%% of the time; %.1f MiB, %d elements",
			load.Frames, load.Median, load.Slowest, 100*load.Busy, float64(load.Bytes)/(1<<20), load.Elements)
		loads = append(loads, load)
	}
	first, last := loads[1], loads[windows-1] // in the first window, the browser still compiles the page
	require.Positive(t, last.Frames)
	require.Less(t, last.Median, 2*first.Median+5)
	require.Less(t, last.Bytes, first.Bytes+first.Bytes/4+(4<<20))
	require.Less(t, last.Elements, first.Elements+1000, "events are bounded")
}

// TestRingStaysWhileResized changes the width of a ring that takes long to draw. The ring must never be blank.
func TestRingStaysWhileResized(t *testing.T) {
	slowtest.Mark(t)
	h, p := start(t), browser.Open(t)
	bigTwin(h.twin, rand.New(rand.NewPCG(1, 2)))
	p.Navigate("http://" + h.address)
	p.UntilText("#panel", "Show all 100")
	const pixels = `(canvas => canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height).data)(document.querySelector('#ring'))`
	p.Until(pixels + ".some(value => value)")
	var blank int
	p.Eval(`(async () => {
		let blank = 0
		for (let i = 1; i <= 20; i++) {
			document.querySelector('#ring').style.width = 100 - i + '%'
			await new Promise(drawn => requestAnimationFrame(() => requestAnimationFrame(drawn)))
			if (!`+pixels+`.some(value => value)) blank++
		}
		return blank
	})()`, &blank)
	require.Zero(t, blank)
}
