package usage

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/ring"
)

// coldMemory counts the reads that would wait for the disk alone.
type coldMemory struct {
	*memory
	concurrent bool
	alone      int
}

func (*coldMemory) Cold() bool { return true }

func (c *coldMemory) Each(count int, read func(int) error) error {
	c.concurrent = true
	defer func() { c.concurrent = false }()
	var all errgroup.Group
	for i := range count {
		all.Go(func() error { return read(i) })
	}
	return all.Wait()
}

func (c *coldMemory) Sizes(p ring.PartitionID, from, to []byte, visit func([]byte, int) bool) error {
	if !c.concurrent {
		c.alone++
	}
	return c.memory.Sizes(p, from, to, visit)
}

func TestPrefetchChangesNoResult(t *testing.T) {
	m := newMemory(128)
	for i := range 10_000 {
		m.put(fmt.Sprint("users/", i), i%100)
	}
	for i := range 2000 { // more than a step records
		m.put(fmt.Sprint("{one}/", i, strings.Repeat("x", 200)), 5)
	}
	m.putTree(100, "lists/a")
	req, cold := m.request(""), &coldMemory{memory: m}
	want := m.measure(t, req, unlimited, 1)
	got, err := Measure(cold, req, 128, rand.New(rand.NewPCG(1, 0)))
	require.NoError(t, err)
	require.Equal(t, want.String(), got.String())
	require.Less(t, cold.alone, 16)
}
