package collections

import (
	"context"
	"iter"
	"log/slog"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/ring/client"
)

// setString gives a key a plain value.
func (m *memory) setString(key, value string) {
	m.version++
	m.values[key] = client.Value{Result: client.Result{Version: m.version}, Value: []byte(value)}
}

func TestRaceTreeChangesBetweenItsHeadAndItsPages(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*memory)
		want   string
	}{
		"changed":      {func(m *memory) { m.advance(new(100), 1, 1) }, flatList(2, 101)},
		"deleted":      {func(m *memory) { clear(m.values) }, ""},
		"a string":     {func(m *memory) { clear(m.values); m.setString("queue", "text") }, "text"},
		"another tree": {func(m *memory) { clear(m.values); m.advance(new(200), 100, 0) }, flatList(201, 300)},
	} {
		m := newMemory(t, 1<<20)
		m.advance(new(0), 100, 0)
		m.setString("other", "old")
		m.beforePages = sync.OnceFunc(func() {
			c.change(m)
			m.setString("other", "new")
		})
		got, err := m.Store.Atomic(t.Context(), []client.Op{
			{Kind: client.OpGet, Key: []byte("queue")}, {Kind: client.OpGet, Key: []byte("other")},
		})
		require.NoError(t, err, name)
		require.Equal(t, []string{c.want, "new"}, []string{string(got[0].Value.Value), string(got[1].Value.Value)}, name)
	}
}

// lateCommits runs a hook before each transaction.
type lateCommits struct {
	*calls
	before func()
}

func (l lateCommits) Atomic(
	ctx context.Context, ops []client.Op, options ...client.Option,
) ([]client.OpResult, error) {
	l.before()
	return l.calls.Atomic(ctx, ops, options...)
}

func TestRaceStagingChangesBeforeTheLastPart(t *testing.T) {
	from := newMemory(t, 2000)
	from.advance(new(0), 1000, 0)
	var parts []client.Item
	for item, err := range from.Store.Export(t.Context(), client.Range{Values: true}) {
		require.NoError(t, err)
		parts = append(parts, item)
	}
	put := func(s Store, i int) error {
		_, err := s.Put(t.Context(), parts[i].Key, parts[i].Value, client.WithAttributes(parts[i].Attributes))
		return err
	}
	for name, meanwhile := range map[string]func(*memory){
		"another import begins": func(m *memory) { require.NoError(t, put(m.Store, 0)) },
		"a sweeper takes the tree": func(m *memory) {
			m.setString((*calls)(m).keys(client.Range{Prefix: []byte(ownkeys.AnchorsPrefix)})[0], "")
		},
	} {
		m, config := newMemory(t, 1<<20), core.DefaultConfig()
		for i := range len(parts) - 1 {
			require.NoError(t, put(m.Store, i))
		}
		config.ID, config.Logger = "g2", slog.New(slog.DiscardHandler)
		config.Client = lateCommits{(*calls)(m), sync.OnceFunc(func() { meanwhile(m) })}
		c, err := core.New(config)
		require.NoError(t, err)
		require.ErrorIs(t, put(New(c), len(parts)-1), errPartOutOfOrder, name)
		require.NotContains(t, m.values, "queue", name)
	}
}

func TestRaceResetRepeatsATreeThatWasReportedEarly(t *testing.T) {
	m, pushed := newMemory(t, 1<<20), 0
	m.advance(&pushed, 50, 0)
	m.changes = append(m.changes, []*client.Change{{Kind: client.ChangeReset}})
	m.advance(&pushed, 50, 1)
	var kinds []client.ChangeKind
	for batch, err := range m.Store.WatchBatches(t.Context(), client.Range{Values: true}, client.WatchOptions{}) {
		require.NoError(t, err)
		for _, c := range batch {
			kinds = append(kinds, c.Kind)
		}
	}
	require.Equal(t, []client.ChangeKind{client.ChangePut, client.ChangeReset, client.ChangePut}, kinds)
}

// failedOver has lost its frozen states.
type failedOver struct{ *calls }

func (failedOver) Scan(context.Context, client.Range) iter.Seq2[client.Item, error] {
	return func(yield func(client.Item, error) bool) { yield(client.Item{}, client.ErrPreconditionFailed) }
}

func TestRaceFrozenStateEndsDuringARead(t *testing.T) {
	m, config, page := newMemory(t, 1<<20), core.DefaultConfig(), tree.Page{Key: tree.NewName("k").PageKey(1)}
	m.setString(page.Key, "present")
	config.ID, config.Client, config.Logger = "g2", failedOver{(*calls)(m)}, slog.New(slog.DiscardHandler)
	c, err := core.New(config)
	require.NoError(t, err)
	values, err := New(c).readFrozen(t.Context(), client.Range{Frozen: 1}, []tree.Page{page})
	require.NoError(t, err)
	require.Equal(t, []string{"present"}, values)
}
