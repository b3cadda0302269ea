package collections

import (
	"context"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// memory is a cluster in a map, for one goroutine. It is also the host of the trees that a test writes.
type memory struct {
	core.Backend
	Store   Store
	values  map[string]client.Value
	version uint64
	// beforePages runs before each read of pages.
	beforePages func()
	changes     [][]*client.Change
	fence       ring.Fence
	frozen      map[string]client.Value
	reserved    bool // a read has reserved a key, and no check has ended that
}

// calls is a memory as the client of a gateway.
type calls memory

func newMemory(t *testing.T, maxValue int64) *memory {
	m, config := &memory{values: map[string]client.Value{}, beforePages: func() {}}, core.DefaultConfig()
	config.ID, config.Client, config.Logger, config.MaxValueBytes = "g1", (*calls)(m), slog.New(slog.DiscardHandler), maxValue
	c, err := core.New(config)
	require.NoError(t, err)
	m.Store = New(c)
	return m
}

func (m *calls) Table() *ring.Table {
	return &ring.Table{Settings: ring.Settings{Fence: m.fence}}
}
func (*calls) Stats() client.Stats           { return client.Stats{} }
func (*calls) WatchStats() client.WatchStats { return client.WatchStats{} }

func (m *calls) Atomic(_ context.Context, ops []client.Op, options ...client.Option) ([]client.OpResult, error) {
	if len(options) > 0 {
		m.reserved = ops[0].Kind == client.OpGet
	}
	if !m.reserved && ops[0].Kind == client.OpGet && strings.HasPrefix(string(ops[0].Key), ownkeys.PagesPrefix) {
		m.beforePages()
	}
	results := make([]client.OpResult, len(ops))
	for i, op := range ops {
		old, exists := m.values[string(op.Key)]
		if c := client.AskedBy(op.Options...).Condition; c.IfAbsent && exists || len(c.IfVersions) > 0 && c.IfVersions[0] != old.Version {
			results[i].Err = client.ErrPreconditionFailed
			return results, results[i].Err
		}
		results[i].Value = old
		if !exists && op.Kind == client.OpGet {
			results[i].Err = client.ErrNotFound
		}
	}
	m.version++
	for _, op := range ops {
		switch op.Kind {
		case client.OpPut:
			m.values[string(op.Key)] = client.Value{Result: client.Result{Version: m.version}, Value: op.Value, Attributes: client.AskedBy(op.Options...).Attributes}
		case client.OpDelete:
			delete(m.values, string(op.Key))
		}
	}
	return results, nil
}

func (m *calls) Get(_ context.Context, key []byte, _ ...client.Option) (client.Value, error) {
	if v, ok := m.values[string(key)]; ok {
		return v, nil
	}
	return client.Value{}, client.ErrNotFound
}

func (m *calls) Put(ctx context.Context, key, value []byte, options ...client.Option) (client.Result, error) {
	_, err := m.Atomic(ctx, []client.Op{{Key: key, Value: value, Options: options}})
	return client.Result{}, err
}

func (m *calls) Delete(_ context.Context, key []byte, _ ...client.Option) (client.Result, error) {
	delete(m.values, string(key))
	return client.Result{}, nil
}

func (m *calls) keys(r client.Range) []string {
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(m.values)), func(key string) bool {
		return !strings.HasPrefix(key, string(r.Prefix)) || key < string(r.Start) || len(r.End) > 0 && key >= string(r.End)
	})
	if r.Reverse {
		slices.Reverse(keys)
	}
	if r.Limit > 0 {
		return keys[:min(len(keys), r.Limit)]
	}
	return keys
}

func (m *calls) Scan(_ context.Context, r client.Range) iter.Seq2[client.Item, error] {
	return func(yield func(client.Item, error) bool) {
		if r.Frozen != 0 {
			m.scanFrozen(r.Keys, yield)
			return
		}
		for _, key := range m.keys(r) {
			if !yield(itemOf([]byte(key), new(m.values[key])), nil) {
				return
			}
		}
	}
}

func (m *calls) CountKeys(_ context.Context, r client.Range) (uint64, error) {
	return uint64(len(m.keys(r))), nil
}

func (m *calls) DeletePrefix(_ context.Context, prefix []byte, _ func(uint64) error) (uint64, error) {
	keys := m.keys(client.Range{Prefix: prefix})
	maps.DeleteFunc(m.values, func(key string, _ client.Value) bool { return slices.Contains(keys, key) })
	return uint64(len(keys)), nil
}

func (m *calls) WatchBatches(context.Context, client.Range, client.WatchOptions) iter.Seq2[[]*client.Change, error] {
	return func(yield func([]*client.Change, error) bool) { yield(slices.Concat(m.changes...), nil) }
}

func (*calls) Charge(int, int) error   { return nil }
func (*calls) ReserveMemory(int) error { return nil }

func (m *calls) Read(pages []tree.Page) (values []string, _ error) {
	for _, page := range pages {
		values = append(values, string(m.values[page.Key].Value))
	}
	return values, nil
}

// change changes the tree of a key, as Redis's port does.
func (m *memory) change(key, kind string, change func(*tree.Tree)) {
	t := tree.New((*calls)(m), 128)
	if old, ok := m.values[key]; ok {
		t = tree.Open(key, string(old.Value), (*calls)(m), 128)
	}
	change(t)
	head, writes := t.Flush(key)
	m.version++
	m.values[key] = client.Value{Result: client.Result{Version: m.version}, Value: head, Attributes: client.Attributes{ContentType: tree.ContentTypePrefix + kind}}
	batch := []*client.Change{{Kind: client.ChangePut, Item: itemOf([]byte(key), new(m.values[key]))}}
	for _, w := range writes {
		m.values[w.Key] = client.Value{Value: w.Value}
		if w.Delete {
			delete(m.values, w.Key)
		}
		batch = append(batch, &client.Change{Kind: client.ChangePut, Item: client.Item{Key: []byte(w.Key)}})
	}
	m.changes = append(m.changes, batch)
}

// advance appends so many numbers to a queue, and removes its first ones.
func (m *memory) advance(pushed *int, push, pop int) {
	m.change("queue", "list", func(t *tree.Tree) {
		for range push {
			*pushed++
			t.Insert(t.Len(), tree.Item{Value: fmt.Sprint(*pushed)})
		}
		for range pop {
			t.Remove(0, 1)
		}
	})
}

func flatList(from, to int) string {
	text := fmt.Sprintf("*%d\r\n", to-from+1)
	for n := from; n <= to; n++ {
		text += fmt.Sprintf("$%d\r\n%d\r\n", len(fmt.Sprint(n)), n)
	}
	return text
}

func TestTreeAppearsInItsFlatForm(t *testing.T) {
	m := newMemory(t, 1000)
	m.change("z", "zset", func(t *tree.Tree) {
		for name, score := range map[string]float64{"a": 1.5, "b": -2, strings.Repeat("c", 200): 1e100} {
			t.Put(tree.ByName(name, score).Key, tree.ByName(name, score).Value)
			t.Put(tree.ByScore(name, score).Key, "")
		}
	})
	v, err := m.Store.Get(t.Context(), []byte("z"))
	require.NoError(t, err)
	require.Equal(t, "application/vnd.kring.zset", v.Attributes.ContentType)
	require.Equal(t, "*6\r\n$1\r\nb\r\n$2\r\n-2\r\n$1\r\na\r\n$3\r\n1.5\r\n$200\r\n"+strings.Repeat("c", 200)+"\r\n$6\r\n1e+100\r\n", string(v.Value))

	m.values["copy"] = m.values["z"]
	_, err = m.Store.Get(t.Context(), []byte("copy"))
	require.ErrorContains(t, err, "belong to another key")
	_, err = m.Store.Put(t.Context(), []byte("copy"), nil, client.WithAttributes(m.values["z"].Attributes))
	require.ErrorIs(t, err, errReservedContentType)

	m.advance(new(0), 200, 0)
	_, err = m.Store.Atomic(t.Context(), []client.Op{{Kind: client.OpGet, Key: []byte("queue")}})
	require.Equal(t, kverr.ValueTooLarge, kverr.CodeOf(err))
}

func TestExportOfAChangingTreeHasOneOfItsStates(t *testing.T) {
	from, to, pushed, reads := newMemory(t, 2000), newMemory(t, 1<<20), 0, 0
	from.advance(&pushed, 1000, 0)
	from.beforePages = func() {
		reads++
		if reads%7 == 0 && reads < 150 {
			from.advance(&pushed, 30, 30)
		}
	}
	var parts []client.Item
	for item, err := range from.Store.Export(t.Context(), client.Range{Values: true}) {
		require.NoError(t, err)
		parts = append(parts, item)
	}
	require.Greater(t, pushed, 1000)
	put := func(part client.Item) error {
		_, err := to.Store.Put(t.Context(), []byte("new"), part.Value, client.WithAttributes(part.Attributes))
		return err
	}
	require.ErrorIs(t, put(parts[1]), errPartOutOfOrder)
	require.NoError(t, put(parts[0]))
	require.ErrorIs(t, put(parts[2]), errPartOutOfOrder)
	for _, part := range parts[1:] {
		require.NotContains(t, to.values, "new")
		require.NoError(t, put(part))
		require.NoError(t, put(part), "a repeat")
	}
	v, err := to.Store.Get(t.Context(), []byte("new"))
	require.NoError(t, err)
	require.Equal(t, flatList(pushed-999, pushed), string(v.Value))
	pages := client.Range{Prefix: []byte(ownkeys.PagesPrefix)}
	require.Len(t, (*calls)(to).keys(pages), len((*calls)(from).keys(pages))+1, "the same pages, and the staging")
}

func TestPagesAreHiddenAndSpared(t *testing.T) {
	m := newMemory(t, 1<<20)
	m.advance(new(0), 100, 0)
	visible := []string{".", ".a", ".redis/1/k", ".redis/p", ".redis/scripts/s", ".z", "queue"}
	for _, key := range visible[:6] {
		m.values[key] = client.Value{}
	}
	list := func(r client.Range) (keys []string) {
		for item, err := range m.Store.Scan(t.Context(), r) {
			require.NoError(t, err)
			keys = append(keys, string(item.Key))
		}
		if r.Limit == 0 {
			n, err := m.Store.CountKeys(t.Context(), r)
			require.NoError(t, err)
			require.Len(t, keys, int(n))
		}
		return keys
	}
	require.Equal(t, visible, list(client.Range{}))
	require.Equal(t, visible, list(client.Range{Limit: 2}))
	require.Equal(t, []string{".redis/scripts/s", ".redis/p"}, list(client.Range{Start: []byte(".redis/2"), End: []byte(ownkeys.AnchorsPrefix + "~"), Reverse: true}))
	require.Empty(t, list(client.Range{Prefix: []byte(ownkeys.PagesPrefix)}))
	require.Empty(t, list(client.Range{Prefix: []byte(ownkeys.AnchorsPrefix + "{")}))

	deleted, err := m.Store.DeletePrefix(t.Context(), []byte("."), nil)
	require.NoError(t, err)
	require.EqualValues(t, 6, deleted)
	v, err := m.Store.Get(t.Context(), []byte("queue"))
	require.NoError(t, err)
	require.Equal(t, flatList(1, 100), string(v.Value))
}

func TestWatchReportsOnlyTrueStatesOfATree(t *testing.T) {
	m, pushed := newMemory(t, 1<<20), 0
	for range 3 {
		m.advance(&pushed, 50, 1)
	}
	for batch, err := range m.Store.WatchBatches(t.Context(), client.Range{Values: true}, client.WatchOptions{}) {
		require.NoError(t, err)
		require.Len(t, batch, 1)
		require.Equal(t, []any{m.values["queue"].Version, flatList(4, 150)}, []any{batch[0].Version, string(batch[0].Value)})
	}
}

// FuzzParts stores any part, and then reads the key.
func FuzzParts(f *testing.F) {
	seed := tree.New(memoryPages{}, 64)
	seed.Insert(0, slices.Repeat([]tree.Item{{Value: "element"}}, 8)...)
	head, writes := seed.Flush("k")
	part := tree.Part{Head: string(head), Type: "list"}
	for i, w := range writes[1:] {
		part.Entries = append(part.Entries, tree.Entry{Number: uint64(i + 1), Page: string(w.Value)})
	}
	f.Add(part.Encode())
	f.Fuzz(func(t *testing.T, part []byte) {
		m := newMemory(t, 1000)
		_, err := m.Store.Put(t.Context(), []byte("k"), part, client.WithAttributes(client.Attributes{ContentType: tree.LastPartType}))
		if err != nil {
			require.Empty(t, m.values)
		} else if _, err = m.Store.Get(t.Context(), []byte("k")); err != nil {
			require.True(t, lacksFlatForm(err), err)
		}
	})
}

func (m *calls) scanFrozen(keys [][]byte, yield func(client.Item, error) bool) {
	if len(keys) == 0 {
		m.frozen = maps.Clone(m.values)
		return
	}
	m.beforePages()
	for _, key := range keys {
		if v, ok := m.frozen[string(key)]; ok && !yield(itemOf(key, &v), nil) {
			return
		}
	}
}

// TestExportOfATreeThatNeverRests changes the tree before each read of pages.
func TestExportOfATreeThatNeverRests(t *testing.T) {
	from, to, pushed := newMemory(t, 2000), newMemory(t, 1<<20), 0
	from.advance(&pushed, 1000, 0)
	from.beforePages = func() { from.advance(&pushed, 3, 3) }
	for item, err := range from.Store.Export(t.Context(), client.Range{Values: true}) {
		require.NoError(t, err)
		_, err = to.Store.Put(t.Context(), item.Key, item.Value, client.WithAttributes(item.Attributes))
		require.NoError(t, err)
	}
	require.False(t, from.reserved)
	v, err := to.Store.Get(t.Context(), []byte("queue"))
	require.NoError(t, err)
	first, err := strconv.Atoi(strings.Split(string(v.Value), "\r\n")[2])
	require.NoError(t, err)
	require.Equal(t, flatList(first, first+999), string(v.Value))

	from.fence.Mode = ring.FenceStandby // it freezes no state
	for _, err = range from.Store.Export(t.Context(), client.Range{Values: true}) {
		if err != nil {
			break
		}
	}
	require.ErrorContains(t, err, `"queue" has changed during every try`)
	require.False(t, kverr.Retryable(kverr.CodeOf(err)))
}

func TestADeletedCollectionDoesNotEndAListing(t *testing.T) {
	type lister = func(Store, context.Context, client.Range) iter.Seq2[client.Item, error]
	for _, list := range []lister{Store.Scan, Store.Export} {
		for reverse, want := range map[bool]string{false: "az", true: "za"} {
			m, got := newMemory(t, 1<<20), ""
			m.advance(new(0), 200, 0)
			stable := map[string]client.Value{"a": {}, "z": {}}
			maps.Copy(m.values, stable)
			m.beforePages = func() { m.values = stable }
			r := client.Range{Start: []byte("a"), Values: true, Limit: 2, Reverse: reverse}
			for item, err := range list(m.Store, t.Context(), r) {
				require.NoError(t, err)
				got += string(item.Key)
			}
			require.Equal(t, want, got)
		}
	}
}
