package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// orderedFS makes changes of names in Pebble's directory durable at once. Pebble relies on their order on disk, which
// journaling file systems keep. The file system in memory may lose any of them.
type orderedFS struct{ vfs.FS }

func (f orderedFS) order(name string, err error) error {
	if err != nil || !strings.Contains(name, "/data/") {
		return err
	}
	d, err := f.OpenDir(f.PathDir(name))
	if err != nil {
		return err
	}
	if err := d.Sync(); err != nil {
		return err
	}
	return d.Close()
}

func (f orderedFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.Create(name, c)
	return file, f.order(name, err)
}

func (f orderedFS) Link(from, to string) error { return f.order(to, f.FS.Link(from, to)) }

func (f orderedFS) Remove(name string) error { return f.order(name, f.FS.Remove(name)) }

func (f orderedFS) Rename(from, to string) error { return f.order(to, f.FS.Rename(from, to)) }

func (f orderedFS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.ReuseForWrite(from, to, c)
	return file, f.order(to, err)
}

// virtual is a cluster on virtual time, with a network in memory and disks that lose unsynced data in a power cut.
type virtual struct {
	*cluster
	fabric *fabric
	disks  map[ring.NodeID]*vfs.MemFS
}

func newVirtual(t *testing.T, nodes int, settings ring.Settings) *virtual {
	v := unstartedVirtual(t)
	v.startAll(nodes, settings)
	return v
}

func unstartedVirtual(t *testing.T) *virtual {
	started := time.Now()
	f := newFabric()
	v := &virtual{fabric: f, disks: make(map[ring.NodeID]*vfs.MemFS)}
	v.cluster = &cluster{
		t: t, via: f,
		clock: func() replica.Time { return replica.Time(time.Since(started)) + 1 },
		disk: func(m *member) (store.Store, error) {
			if v.disks[m.id] == nil {
				v.disks[m.id] = vfs.NewCrashableMem()
			}
			return store.New(string(m.id), store.Options{
				FS: orderedFS{v.disks[m.id]}, Node: m.id, SegmentBytes: 64 << 10, MemTableBytes: 64 << 10, CacheBytes: 1 << 20,
			})
		},
	}
	return v
}

// powerCut stops a node at once. It loses a random part of what it has not synced.
func (v *virtual) powerCut(m *member, rng *rand.Rand) {
	v.fabric.isolate(string(m.id), true) // no other member sees what it does from here on
	left := v.disks[m.id].CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(101), RNG: rng})
	v.kill(m)
	v.disks[m.id] = left
	v.fabric.reset(string(m.id))
	v.fabric.isolate(string(m.id), false)
}

func TestPowerCutLosesHeldData(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		v := newVirtual(t, 1, ring.Settings{Partitions: 1, Replicas: 1, MinInSync: 1})
		m := v.members[0]
		l := v.fabric.listen(t, string(m.id))
		var sender sync.WaitGroup
		sender.Go(func() {
			c, err := l.Accept()
			require.NoError(t, err)
			_, err = c.Write([]byte("an answer"))
			require.NoError(t, err)
		})
		c, err := v.fabric.dialer(clientHost)(t.Context(), l.Addr().String())
		require.NoError(t, err)
		v.fabric.setCut(string(m.id), clientHost, true)
		sender.Wait()
		v.powerCut(m, rand.New(rand.NewPCG(1, 1)))
		n, err := c.Read(make([]byte, 16))
		require.Error(t, err)
		require.Zero(t, n)
	})
}

// history contains the operations of the clients, with the results that they saw.
type history struct {
	mu    sync.Mutex
	start time.Time
	ops   []porcupine.Operation
	acked int
}

type registerInput struct {
	key   string
	write bool
	value string
}

func (h *history) now() int64 { return int64(time.Since(h.start)) }

func (h *history) add(op porcupine.Operation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ops = append(h.ops, op)
	h.acked++
}

func (h *history) count() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.acked
}

// registers is a map of registers: a read sees the last write, or nothing ("").
var registers = porcupine.Model{
	Partition: func(ops []porcupine.Operation) [][]porcupine.Operation {
		byKey := make(map[string][]porcupine.Operation)
		for _, op := range ops {
			key := op.Input.(registerInput).key
			byKey[key] = append(byKey[key], op)
		}
		out := make([][]porcupine.Operation, 0, len(byKey))
		for _, one := range byKey {
			out = append(out, one)
		}
		return out
	},
	Init: func() any { return "" },
	Step: func(state, input, output any) (bool, any) {
		if in := input.(registerInput); in.write {
			return true, in.value
		}
		return output == state, state
	},
}

// never is the return time of an operation with an unknown outcome: it may have happened, or may still happen.
const never = int64(1) << 62

// work reads and writes a few keys until ctx ends.
func (h *history) work(ctx context.Context, cl *client.Client, id int, rng *rand.Rand) {
	for i := 0; ctx.Err() == nil; i++ {
		in := registerInput{key: fmt.Sprintf("key %d", rng.IntN(4)), write: rng.IntN(2) == 0, value: fmt.Sprintf("%d/%d", id, i)}
		op := porcupine.Operation{ClientId: id, Input: in, Call: h.now()}
		timeout, cancel := context.WithTimeout(ctx, 3*time.Second)
		var err error
		if in.write {
			_, err = cl.Put(timeout, []byte(in.key), []byte(in.value))
		} else {
			var got client.Value
			if got, err = cl.Get(timeout, []byte(in.key)); kverr.CodeOf(err) == kverr.NotFound {
				err = nil
			}
			op.Output = string(got.Value)
		}
		cancel()
		op.Return = h.now()
		switch {
		case err == nil:
			h.add(op)
		case in.write && kverr.OutcomeOf(kverr.CodeOf(err)) != kverr.OutcomeNone:
			op.Return, op.ClientId = never, 1000+len(h.ops)
			h.add(op)
		}
		select {
		case <-time.After(time.Duration(rng.IntN(int(20 * time.Millisecond)))):
		case <-ctx.Done():
		}
	}
}

// TestVirtualFaults cuts the power of nodes, and cuts links in one or both directions, under load and on virtual time.
// What clients see must be linearizable. In the end, all copies must be in sync and equal.
func TestVirtualFaults(t *testing.T) {
	slowtest.Mark(t)
	seeds := []uint64{1, 2, 3}
	for _, seed := range seeds {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			h := new(history)
			bubble.Run(t, func(t *testing.T) { faults(t, seed, h) })
			result, _ := porcupine.CheckOperationsVerbose(registers, h.ops, time.Minute)
			require.Equal(t, porcupine.Ok, result, "%d operations", len(h.ops))
		})
	}
}

func faults(t *testing.T, seed uint64, h *history) {
	rng := rand.New(rand.NewPCG(seed, seed))
	v := newVirtual(t, 3, ring.Settings{Partitions: 4, Replicas: 3, MinInSync: 2})
	cl := v.client()
	h.start = time.Now()
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	for id := range 4 {
		own := rand.New(rand.NewPCG(seed, uint64(id)))
		clients.Go(func() { h.work(ctx, cl, id, own) })
	}
	for round := range 8 {
		v.healthy()
		target := h.count() + 50
		await.Until(t, fmt.Sprint("round ", round), func() bool { return h.count() >= target })
		v.fault(rng)
	}
	v.healthy()
	cancel()
	clients.Wait()
	t.Logf("%d operations in %v", h.count(), time.Since(h.start))
	await.Until(t, "all copies agree", func() bool { return copiesAgreeOn(t, cl, 4) })
}

// fault causes a fault of one node, lets time pass, and repairs it.
func (v *virtual) fault(rng *rand.Rand) {
	m := v.members[rng.IntN(len(v.members))]
	other := v.members[rng.IntN(len(v.members))]
	lasts := time.Duration(100+rng.IntN(4000)) * time.Millisecond
	switch kind := rng.IntN(4); {
	case kind == 0:
		v.t.Logf("%s is cut off for %v", m.id, lasts)
		v.fabric.isolate(string(m.id), true)
		v.pass(lasts)
		v.fabric.isolate(string(m.id), false)
	case kind == 1 && other != m:
		v.t.Logf("nothing goes from %s to %s for %v", m.id, other.id, lasts)
		v.fabric.setCut(string(m.id), string(other.id), true)
		v.pass(lasts)
		v.fabric.setCut(string(m.id), string(other.id), false)
	default:
		v.t.Logf("%s is without power for %v", m.id, lasts)
		v.powerCut(m, rng)
		v.pass(lasts)
		v.start(m)
	}
}

// pass lets virtual time pass.
func (v *virtual) pass(d time.Duration) { <-time.After(d) }
