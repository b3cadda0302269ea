package coordinator

import (
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state/statetest"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// brokenDisk simulates a disk that returns errors or hangs.
type brokenDisk struct {
	mu      sync.Mutex
	err     error
	hanging chan struct{} // closed when the disk no longer hangs; nil: it does not hang
}

func (b *brokenDisk) fault(string) error {
	b.mu.Lock()
	err, hanging := b.err, b.hanging
	b.mu.Unlock()
	if hanging != nil {
		<-hanging
	}
	return err
}

func (b *brokenDisk) fail(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.err = err
}

// hang makes the disk hang until the returned function is called.
func (b *brokenDisk) hang() func() {
	b.mu.Lock()
	defer b.mu.Unlock()
	c := make(chan struct{})
	b.hanging = c
	return sync.OnceFunc(func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.hanging = nil
		close(c)
	})
}

// faulty starts a cluster in which every coordinator has a disk that can be broken.
func faulty(t *testing.T, coordinators int) (*cluster, map[*process]*brokenDisk) {
	t.Helper()
	c := prepareCluster(t, coordinators, 1)
	disks := map[*process]*brokenDisk{}
	for _, p := range c.processes {
		disk, change := &brokenDisk{}, p.change
		disks[p] = disk
		p.change = func(cfg *Config) { change(cfg); cfg.DiskFault = disk.fault }
		p.start()
	}
	c.allReady()
	return c, disks
}

func TestLeaderWithAHangingDiskIsReplaced(t *testing.T) {
	slowtest.Mark(t)
	c, disks := faulty(t, 3)
	c.allVote()
	first := c.leader()
	end := disks[first].hang()
	defer end()
	await.Until(t, "another leader", func() bool {
		for _, p := range c.processes {
			if p != first && p.coordinator.leaderReady.Load() && p.coordinator.consensus.Leading() {
				return true
			}
		}
		return false
	})
	require.False(t, first.coordinator.consensus.Leading(), "though there was nothing to decide")
	_, err := newNode(1).register(t, c.leader())
	require.NoError(t, err)
	end()
	await.Until(t, "the first one follows", func() bool { return first.coordinator.mapFeed.table().Member("n1") != nil })
}

func TestCoordinatorsOutlastFullDisks(t *testing.T) {
	slowtest.Mark(t)
	for _, coordinators := range []int{1, 3} {
		t.Run(map[int]string{1: "one", 3: "three"}[coordinators], func(t *testing.T) {
			c, disks := faulty(t, coordinators)
			for _, d := range disks {
				d.fail(syscall.ENOSPC)
			}
			_, err := c.leader().client().Register(timeout(t), &kringv1.RegisterRequest{
				Member: statetest.Member(1), NewestLevel: ring.NewestLevel,
			})
			require.Error(t, err)
			await.Until(t, "no leader", func() bool {
				return !slices.ContainsFunc(c.processes, func(p *process) bool { return p.coordinator.leaderReady.Load() })
			})
			for _, d := range disks {
				d.fail(nil)
			}
			_, err = newNode(1).register(t, c.processes[0])
			require.NoError(t, err)
		})
	}
}

func TestCoordinatorStopsWhileItsDiskFails(t *testing.T) {
	slowtest.Mark(t)
	c, disks := faulty(t, 1)
	c.allVote()
	p := c.processes[0]
	disks[p].fail(syscall.EIO)
	_, err := p.client().Register(timeout(t), &kringv1.RegisterRequest{
		Member: statetest.Member(1), NewestLevel: ring.NewestLevel,
	})
	require.Error(t, err)
	require.True(t, p.coordinator.consensus.DiskStuck())
	p.halt() // fails the test on an error
}
