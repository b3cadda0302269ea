package redis

import (
	"bytes"
	"context"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/internal/ownkeys"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// memory is a cluster in a map. Like a real one, it has versions, conditions, expiry, limits and watches.
type memory struct {
	core.Backend

	mu           sync.Mutex
	defaults     ring.DefaultTTLs
	version      uint64
	values       map[string]client.Value
	failedOver   uint64 // the version up to which deletes are forgotten
	deleted      map[string]uint64
	changes      []*client.Change
	reservations atomic.Int64 // reads with one
	guards       [][]string   // the absent keys of each guarded read; nil: one of them was written
	guardOf      map[string][]int
	maxWriteOps  int // operations of a write
	reads        int
	changed      chan struct{}
	watches      atomic.Int64 // running watches
	writes       int
	nodes        []*kringv1.NodeInfo
	// before runs before each call, without the lock. Its error fails the call.
	before func(ctx context.Context, ops []client.Op) error
}

func (*memory) Detours() []client.Detour { return nil }

func newMemory() *memory {
	return &memory{values: map[string]client.Value{}, deleted: map[string]uint64{},
		guardOf: map[string][]int{}, changed: make(chan struct{})}
}

func (m *memory) Table() *ring.Table {
	m.mu.Lock()
	defer m.mu.Unlock()
	return &ring.Table{
		Settings:   ring.Settings{ClusterID: "k-test", DefaultTTLs: m.defaults},
		Partitions: []ring.Partition{{InSync: make([]ring.Replica, 3)}},
	}
}

func (m *memory) Stats() client.Stats           { return client.Stats{} }
func (m *memory) WatchStats() client.WatchStats { return client.WatchStats{} }

func (m *memory) Cluster(context.Context) (*kringv1.GetClusterResponse, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return &kringv1.GetClusterResponse{Nodes: m.nodes}, nil
}

func (m *memory) intercept(before func(ctx context.Context, ops []client.Op) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.before = before
}

func (m *memory) writeCount() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.writes
}

// begin takes the lock unless it returns an error.
func (m *memory) begin(ctx context.Context, ops ...client.Op) error {
	m.mu.Lock()
	before := m.before
	m.mu.Unlock()
	if before != nil {
		if err := before(ctx, ops); err != nil {
			return err
		}
	}
	m.mu.Lock()
	return nil
}

func (m *memory) get(key []byte) (client.Value, error) {
	v, ok := m.values[string(key)]
	if ok && !v.Attributes.Expires.IsZero() {
		v.TTL = time.Until(v.Attributes.Expires).Round(time.Millisecond)
		if v.TTL <= 0 {
			m.version++
			m.remove(key)
			m.changes[len(m.changes)-1].Expired = true
			ok = false
		}
	}
	if !ok {
		return client.Value{}, client.ErrNotFound
	}
	return v, nil
}

func (m *memory) remove(key []byte) {
	if _, ok := m.values[string(key)]; ok {
		m.deleted[string(key)] = m.version
		delete(m.values, string(key))
		m.announce(&client.Change{Kind: client.ChangeDelete, Item: client.Item{Key: bytes.Clone(key), Version: m.version}})
	}
}

func (m *memory) put(key, value []byte, asked *client.Asked) {
	v := client.Value{Result: client.Result{Version: m.version}, Value: bytes.Clone(value), Attributes: asked.Attributes}
	if !asked.NoDefaultTTL && asked.TTL == 0 && v.Attributes.Expires.IsZero() {
		asked.TTL = time.Duration(m.defaults.MillisOf(key)) * time.Millisecond
	}
	if asked.TTL > 0 {
		v.Attributes.Expires = time.Now().Add(asked.TTL)
	}
	m.values[string(key)] = v
	for _, i := range m.guardOf[string(key)] {
		m.guards[i] = nil
	}
	change := &client.Change{Kind: client.ChangePut, Item: client.Item{Key: bytes.Clone(key), Version: m.version}}
	if string(key) == layout.MessagesKey || string(key) == layout.NotifySettingKey {
		change.Value = v.Value
	}
	if !strings.HasPrefix(string(key), ownkeys.PagesPrefix) {
		m.announce(change)
	}
}

func (m *memory) announce(change *client.Change) {
	m.changes = append(m.changes, change)
	close(m.changed)
	m.changed = make(chan struct{})
}

func (m *memory) Atomic(ctx context.Context, ops []client.Op, options ...client.Option) ([]client.OpResult, error) {
	guarded, most := client.AskedBy(options...).Guarded, client.MaxAtomicOps
	guards := guarded && len(options) == 1
	if ops[0].Kind == client.OpGet && len(options) > 0 && !guards {
		m.reservations.Add(1)
	}
	if guarded && ops[0].Kind != client.OpGet {
		most = client.MaxGuardedOps
	}
	if len(ops) == 0 || len(ops) > most {
		return nil, kverr.Newf(kverr.BadRequest, "%d operations", len(ops))
	}
	if err := m.begin(ctx, ops...); err != nil {
		return nil, err
	}
	defer m.mu.Unlock()
	results, size := make([]client.OpResult, len(ops)), 0
	for i, op := range ops {
		r, c := &results[i], client.AskedBy(op.Options...).Condition
		old, absent := m.get(op.Key)
		r.Existed, size = absent == nil, size+len(op.Value)
		switch {
		case op.Kind == client.OpGet:
			r.Value, r.Err, r.Absence, size = old, absent, client.Absence(m.version+1), size+len(old.Value)
		case slices.ContainsFunc(c.Guards, func(g client.Guard) bool { return m.guards[g-1] == nil }),
			c.IfAbsent && absent == nil, c.IfExists && absent != nil,
			len(c.IfVersions) > 0 && c.IfVersions[0] != old.Version,
			c.AbsentSince != 0 && max(m.deleted[string(op.Key)], m.failedOver) >= uint64(c.AbsentSince):
			r.Err = &kverr.Error{Code: kverr.PreconditionFailed, Version: old.Version}
			return results, r.Err
		}
	}
	if size > client.MaxAtomicBytes {
		return nil, kverr.New(kverr.ValueTooLarge, "the transaction is too large")
	}
	if !slices.ContainsFunc(ops, writes) {
		m.reads++
		if guards {
			m.guard(ops, results)
		}
		return results, nil
	}
	m.maxWriteOps = max(m.maxWriteOps, len(ops))
	m.version++
	m.writes++
	for i, op := range ops {
		results[i].Version = m.version
		switch asked := client.AskedBy(op.Options...); op.Kind {
		case client.OpPut:
			m.put(op.Key, op.Value, &asked)
		case client.OpDelete:
			if _, exists := m.values[string(op.Key)]; !exists && len(options) > 0 { // unlike Delete, a commit logs an absent key
				m.values[string(op.Key)] = client.Value{}
			}
			m.remove(op.Key)
		}
	}
	return results, nil
}

func (m *memory) guard(ops []client.Op, results []client.OpResult) {
	keys := []string{}
	for i := range results {
		if key := string(ops[i].Key); results[i].Err != nil {
			keys, m.guardOf[key], results[i].Guard = append(keys, key), append(m.guardOf[key], len(m.guards)), client.Guard(len(m.guards)+1)
		}
	}
	m.guards = append(m.guards, keys)
}

func writes(op client.Op) bool { return op.Kind != client.OpGet && op.Kind != client.OpCheck }

func (m *memory) one(ctx context.Context, op client.Op) (client.Value, error) {
	results, err := m.Atomic(ctx, []client.Op{op})
	if err != nil {
		return client.Value{}, err
	}
	return results[0].Value, results[0].Err
}

func (m *memory) Get(ctx context.Context, key []byte, _ ...client.Option) (client.Value, error) {
	return m.one(ctx, client.Op{Kind: client.OpGet, Key: key})
}

func (m *memory) Head(ctx context.Context, key []byte, _ ...client.Option) (client.Value, error) {
	v, err := m.Get(ctx, key)
	v.Value = nil
	return v, err
}

func (m *memory) Put(ctx context.Context, key, value []byte, options ...client.Option) (client.Result, error) {
	v, err := m.one(ctx, client.Op{Kind: client.OpPut, Key: key, Value: value, Options: options})
	return v.Result, err
}

func (m *memory) Delete(ctx context.Context, key []byte, options ...client.Option) (client.Result, error) {
	v, err := m.one(ctx, client.Op{Kind: client.OpDelete, Key: key, Options: options})
	return v.Result, err
}

func (m *memory) Incr(ctx context.Context, key []byte, delta int64, _ ...client.Option) (int64, client.Result, error) {
	if err := m.begin(ctx, client.Op{Kind: client.OpIncr, Key: key}); err != nil {
		return 0, client.Result{}, err
	}
	defer m.mu.Unlock()
	old, err := m.get(key)
	if err != nil {
		old.Value = []byte("0")
	}
	n, err := strconv.ParseInt(string(old.Value), 10, 64)
	if err != nil || (n+delta > n) != (delta > 0) || strconv.FormatInt(n, 10) != string(old.Value) {
		return 0, client.Result{}, kverr.New(kverr.NotANumber, "no number")
	}
	m.version++
	m.writes++
	m.put(key, strconv.AppendInt(nil, n+delta, 10), &client.Asked{Attributes: old.Attributes})
	return n + delta, client.Result{}, nil
}

func (m *memory) Touch(ctx context.Context, key []byte, ttl time.Duration, _ ...client.Option) (client.Result, error) {
	if err := m.begin(ctx, client.Op{Kind: client.OpTouch, Key: key}); err != nil {
		return client.Result{}, err
	}
	defer m.mu.Unlock()
	old, err := m.get(key)
	if err == nil {
		m.version++
		m.put(key, old.Value, &client.Asked{Attributes: old.Attributes, TTL: ttl})
	}
	return client.Result{}, err
}

func (m *memory) items(r client.Range) (items []client.Item) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(m.values)) {
		if !strings.HasPrefix(key, string(r.Prefix)) || key < string(r.Start) || len(r.End) > 0 && key >= string(r.End) {
			continue
		}
		if v, err := m.get([]byte(key)); err == nil && (r.Limit == 0 || len(items) < r.Limit) {
			items = append(items, client.Item{Key: []byte(key), Version: v.Version, Value: v.Value, Attributes: v.Attributes})
		}
	}
	return items
}

func (m *memory) Scan(_ context.Context, r client.Range) iter.Seq2[client.Item, error] {
	return func(yield func(client.Item, error) bool) {
		for _, item := range m.items(r) {
			if !yield(item, nil) {
				return
			}
		}
	}
}

func (m *memory) CountKeys(_ context.Context, r client.Range) (uint64, error) {
	return uint64(len(m.items(r))), nil
}

func (m *memory) DeletePrefix(ctx context.Context, prefix []byte, _ func(uint64) error) (deleted uint64, err error) {
	for _, item := range m.items(client.Range{Prefix: prefix}) {
		switch _, err := m.Delete(ctx, item.Key, client.IfVersion(item.Version)); {
		case err == nil:
			deleted++
		case kverr.CodeOf(err) != kverr.PreconditionFailed:
			return deleted, err
		}
	}
	return deleted, nil
}

// WatchBatches watches one key, or a prefix without an end. Only messages and their setting have values. A change without a key reaches all watches.
func (m *memory) WatchBatches(ctx context.Context, r client.Range, o client.WatchOptions) iter.Seq2[[]*client.Change, error] {
	since := func(i int) []*client.Change {
		return slices.DeleteFunc(slices.Clone(m.changes[i:]), func(c *client.Change) bool {
			return c.Key != nil && !bytes.Equal(c.Key, r.Prefix) && (r.End != nil || !bytes.HasPrefix(c.Key, r.Prefix))
		})
	}
	return func(yield func([]*client.Change, error) bool) {
		m.watches.Add(1)
		defer m.watches.Add(-1)
		m.mu.Lock()
		sent, changed, batch := len(m.changes), m.changed, []*client.Change{{Kind: client.ChangeSynced}}
		batch[0].Position = client.Position(strconv.Itoa(sent))
		if from, err := strconv.Atoi(string(o.Since)); err == nil {
			batch = append(since(from), batch...)
		}
		if o.Absent != 0 {
			batch[0].Absence = client.Absence(m.version + 1)
			batch = append(slices.DeleteFunc(since(0), func(c *client.Change) bool { return c.Version < uint64(o.Absent) }), batch...)
		}
		if o.Initial {
			earlier := since(0)
			batch = append(earlier[max(len(earlier)-1, 0):], batch...)
		}
		m.mu.Unlock()
		for yield(batch, nil) {
			select {
			case <-changed:
			case <-ctx.Done():
				yield(nil, ctx.Err())
				return
			}
			m.mu.Lock()
			batch, sent, changed = since(sent), len(m.changes), m.changed
			m.mu.Unlock()
		}
	}
}

// counts returns the number of reads and of writes.
func (m *memory) counts() [2]int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return [2]int{m.reads, m.writes}
}

// largestWrite returns the highest number of operations in one write.
func (m *memory) largestWrite() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.maxWriteOps
}

// ofTrees returns the number of pages, anchors and marks.
func (m *memory) ofTrees() int {
	return len(m.items(client.Range{Prefix: []byte(ownkeys.PagesPrefix)})) + len(m.items(client.Range{Prefix: []byte(ownkeys.AnchorsPrefix)}))
}
