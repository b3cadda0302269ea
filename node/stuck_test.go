package node

import (
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/node/store"
)

// gate blocks syncs while it is shut.
type gate struct {
	mu   sync.Mutex
	open chan struct{} // nil: it is open
}

func (g *gate) shut() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.open = make(chan struct{})
}

func (g *gate) free() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.open != nil {
		close(g.open)
		g.open = nil
	}
}

func (g *gate) pass() {
	g.mu.Lock()
	open := g.open
	g.mu.Unlock()
	if open != nil {
		<-open
	}
}

// TestDiskHangs: if the disk of a node hangs, the nodes themselves notice it and request the removal of its copies. The
// coordinator does not watch disks. The node comes back when its disk works again.
func TestDiskHangs(t *testing.T) {
	slowtest.Mark(t)
	c := newCluster(t, 3, small)
	hung := c.members[0]
	c.kill(hung)
	var syncs gate
	c.disk = func(m *member) (store.Store, error) {
		options := store.Options{Node: m.id}
		options.FS = errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData {
				syncs.pass()
			}
			return nil
		}))
		return store.New(m.dir, options)
	}
	c.start(hung)
	defer syncs.free()
	c.healthy()
	l := startLoad(t, c.client())
	l.more(500)
	self := hung.node.self()
	syncs.shut()
	begun := time.Now()
	await.Until(t, "no primary counts on the node whose disk hangs", func() bool {
		for _, p := range c.coordinator.current().Partitions {
			if p.IsInSync(self) {
				return false
			}
		}
		return true
	})
	l.more(500)
	t.Logf("writes continue after %v", time.Since(begun))
	syncs.free()
	c.healthy()
	l.more(100)
	l.stop()
	require.Zero(t, l.failed.Load())
	l.audit()
}
