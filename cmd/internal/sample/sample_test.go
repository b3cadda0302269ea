package sample

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/ring"
)

// memory is a store whose values a test can change.
type memory struct {
	mu       sync.Mutex
	values   map[string][]byte
	previous map[string][]byte
	// failing makes every request fail. With applies, the writes take effect nevertheless.
	failing, applies bool
}

var errDown = errors.New("the node is down")

func (m *memory) Get(_ context.Context, key []byte) (rest.KeyResult, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	value, found := m.values[string(key)]
	switch {
	case m.failing && !m.applies:
		return rest.KeyResult{}, errDown
	case !found:
		return rest.KeyResult{}, &rest.Problem{Status: http.StatusNotFound}
	}
	return rest.KeyResult{Body: io.NopCloser(bytes.NewReader(value))}, nil
}

func (m *memory) Put(_ context.Context, key, value []byte, _ rest.PutOptions) (rest.KeyResult, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.failing || m.applies {
		m.previous[string(key)], m.values[string(key)] = m.values[string(key)], value
	}
	if m.failing {
		return rest.KeyResult{}, errDown
	}
	return rest.KeyResult{}, nil
}

func (m *memory) change(change func(*memory)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change(m)
}

// pass lets simulated time pass.
func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func TestTrafficCounts(t *testing.T) {
	const first = Prefix + "00000"
	for _, test := range []struct {
		name   string
		fault  func(*memory)
		failed bool
		loss   string
	}{
		{name: "no fault", fault: func(*memory) {}},
		{name: "requests fail", fault: func(m *memory) { m.failing = true }, failed: true},
		{name: "writes fail and are applied", fault: func(m *memory) { m.failing, m.applies = true, true }, failed: true},
		{name: "a key is gone", fault: func(m *memory) { delete(m.values, first) }, loss: first + " is absent"},
		{name: "a key is set back", fault: func(m *memory) { m.values[first] = m.previous[first] }, loss: "instead of write"},
		{name: "a value is damaged", fault: func(m *memory) { m.values[first][99]++ }, loss: "did not write"},
		{name: "a value is empty", fault: func(m *memory) { m.values[first] = []byte{} }, loss: "did not write"},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := &memory{values: map[string][]byte{first: []byte("of an earlier run")}, previous: map[string][]byte{}}
				traffic := New(m, Config{Keys: 10, ValueBytes: 100, Rate: 100, Writers: 3})
				defer traffic.Close()
				traffic.Start()
				pass(time.Minute)
				before := traffic.Report()
				require.Equal(t, Running, before.Phase)
				require.EqualValues(t, 10, before.Loaded)
				require.InDelta(t, 6000, before.Requests, 30, "100 a second")
				traffic.Stop()
				synctest.Wait()
				m.change(test.fault)
				traffic.Start()
				pass(time.Minute)
				m.change(func(m *memory) { m.failing = false })
				traffic.Stop()
				synctest.Wait()

				r := traffic.Report()
				require.Equal(t, Stopped, r.Phase)
				require.EqualValues(t, 10, r.Loaded)
				require.Greater(t, r.Acknowledged, int64(1000))
				require.Equal(t, r.Acknowledged, r.Checked)
				require.Equal(t, test.failed, r.Failed > 0)
				require.Equal(t, test.failed, r.LastFailure == errDown.Error())
				require.Contains(t, r.LastLoss, test.loss)
				require.EqualValues(t, min(len(test.loss), 1), r.Lost, "a loss counts once")
			})
		})
	}
}

func TestLoadWaitsForTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &memory{values: map[string][]byte{}, previous: map[string][]byte{}, failing: true}
		traffic := New(m, Config{Keys: 10, ValueBytes: 100, Rate: 100, Writers: 2})
		defer traffic.Close()
		traffic.Start()
		pass(time.Minute)
		r := traffic.Report()
		require.Equal(t, Loading, r.Phase)
		require.Zero(t, r.Acknowledged)
		require.InDelta(t, 240, r.Failed, 4, "each writer tries twice a second")
		m.change(func(m *memory) { m.failing = false })
		pass(time.Second)
		require.Equal(t, Running, traffic.Report().Phase)
	})
}

// counting counts the reads of each key.
type counting struct {
	*memory
	reads map[string]int
}

func (c counting) Get(ctx context.Context, key []byte) (rest.KeyResult, error) {
	c.change(func(*memory) { c.reads[string(key)]++ })
	return c.memory.Get(ctx, key)
}

func TestHotKeysBeginOnOneNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		partitions := make([]api.Partition, 64)
		for i := range partitions {
			partitions[i].Primary.Node = []string{"n1", "n2", "n3"}[i%3]
		}
		store := counting{&memory{values: map[string][]byte{}, previous: map[string][]byte{}}, map[string]int{}}
		hotKeys := func() (nodes []string) { // covers the requests of the next minute
			store.change(func(*memory) { clear(store.reads) })
			pass(time.Minute)
			store.change(func(*memory) {
				for key, reads := range store.reads {
					if reads > 500 {
						nodes = append(nodes, partitions[ring.PartitionOf([]byte(key), 64)].Primary.Node)
					}
				}
			})
			return nodes
		}
		traffic := New(store, Config{Keys: 400, ValueBytes: 100, Rate: 100, Writers: 4})
		defer traffic.Close()
		require.ErrorIs(t, traffic.StartHotSpot(partitions), ErrNotRunning)
		traffic.Start()
		require.Empty(t, hotKeys())

		before := traffic.Report()
		require.NoError(t, traffic.StartHotSpot(partitions))
		nodes, r := hotKeys(), traffic.Report()
		require.Equal(t, []string{r.HotNode, r.HotNode, r.HotNode, r.HotNode}, nodes)
		require.Equal(t, [2]int{4, 60}, [2]int{r.HotKeys, r.HotSeconds})
		require.InDelta(t, 6000, r.Requests-before.Requests, 30, "the rate stays")
		require.Zero(t, r.Lost)

		traffic.StopHotSpot()
		require.Empty(t, hotKeys())
		require.NoError(t, traffic.StartHotSpot(partitions))
		traffic.Stop()
		require.Zero(t, traffic.Report().HotKeys)
	})
}
