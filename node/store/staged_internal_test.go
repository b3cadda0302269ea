package store

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/node/internal/entry"
)

// TestStagedDataIsBounded applies entries while flushes are blocked. Apply must then flush the staged data to Pebble
// itself. Pebble makes Apply wait once the write buffers are full.
func TestStagedDataIsBounded(t *testing.T) {
	const valueBytes, flushBytes = 8 << 10, 64 << 10
	s, err := New("store", Options{FS: vfs.NewMem(), Node: "n1", FlushBytes: flushBytes, ReserveBytes: 1})
	require.NoError(t, err)
	d := s.(*diskStore)
	defer func() { require.NoError(t, d.Close()) }()
	d.flusher.flushMu.Lock()
	for seq := uint64(1); seq <= 100; seq++ {
		e := &entry.Entry{Op: entry.OpPut, Seq: seq, Epoch: 1, Key: fmt.Append(nil, seq), Value: make([]byte, valueBytes)}
		d.Append([]entry.Record{{Kind: entry.RecordEntry, Partition: 3, Seq: seq, Epoch: 1, Payload: entry.Encode(nil, e)}})
		require.NoError(t, d.Apply([]Applied{{Partition: 3, Entry: e}}))
		require.Less(t, d.staged.bytes, int64(2*flushBytes+2*valueBytes))
	}
	d.flusher.flushMu.Unlock()
	c, err := d.Count(3)
	require.NoError(t, err)
	require.Equal(t, uint64(100), c.Keys)
}

// TestEarlierGenerationsStayStaged checks that staged data of earlier generations stays readable. A flip makes the next
// generation current before its record is durable. If a crash loses the record, the earlier generation is still the
// current one.
func TestEarlierGenerationsStayStaged(t *testing.T) {
	s, err := New("store", Options{FS: vfs.NewMem(), Node: "n1", ReserveBytes: 1})
	require.NoError(t, err)
	d := s.(*diskStore)
	defer func() { require.NoError(t, d.Close()) }()
	for generation := uint32(1); generation <= 3; generation++ {
		e := &entry.Entry{Op: entry.OpPut, Seq: 1, Epoch: 1, Key: []byte("key"), Value: fmt.Append(nil, generation)}
		d.staged.put(3, generation, e, entryOrigin{})
	}
	visible := func() (values []string) {
		for generation := uint32(1); generation <= 4; generation++ {
			var f decodedRecord
			known, err := d.lookupInMemory(3, generation, []byte("key"), appendDataKey(nil, 3, generation, []byte("key")), &f)
			require.NoError(t, err)
			if !known {
				require.NoError(t, d.readFromPebble(appendDataKey(nil, 3, generation, []byte("key")), maxCachedValueBytes, &f))
			}
			values = append(values, string(f.Value.Value))
		}
		return values
	}
	require.Equal(t, []string{"1", "2", "3", ""}, visible())
	d.staged.flushMu.Lock()
	require.NoError(t, d.flushPartition(3))
	d.staged.flushMu.Unlock()
	_, ok := d.staged.get(3, 3, []byte("key"))
	require.False(t, ok)
	require.Equal(t, []string{"1", "2", "3", ""}, visible())
}

// TestAppliesContinueWhileAPartitionIsFlushed applies entries while earlier ones of the partition are being flushed to
// Pebble. The applies must not wait, and reads must find both. In the end, Pebble must have the newest value of each
// key.
func TestAppliesContinueWhileAPartitionIsFlushed(t *testing.T) {
	s, err := New("store", Options{FS: vfs.NewMem(), Node: "n1", ReserveBytes: 1})
	require.NoError(t, err)
	d := s.(*diskStore)
	defer func() { require.NoError(t, d.Close()) }()
	seq := uint64(0)
	put := func(key, value string) {
		seq++
		e := &entry.Entry{Op: entry.OpPut, Seq: seq, Epoch: 1, Key: []byte(key), Value: []byte(value)}
		d.Append([]entry.Record{{Kind: entry.RecordEntry, Partition: 3, Seq: seq, Epoch: 1, Payload: entry.Encode(nil, e)}})
		require.NoError(t, d.Apply([]Applied{{Partition: 3, Entry: e}}))
	}
	shows := func(want map[string]string) {
		t.Helper()
		for key, value := range want {
			v, ok, err := d.Get(3, []byte(key))
			require.NoError(t, err)
			require.True(t, ok, key)
			require.Equal(t, value, string(v.Value), key)
		}
	}
	put("written again", "1")
	put("once", "2")
	d.staged.flushMu.Lock()
	aside := d.staged.makeImmutable(3)
	put("written again", "3")
	put("new", "4")
	want := map[string]string{"written again": "3", "once": "2", "new": "4"}
	shows(want)
	require.NoError(t, d.flushImmutable(3, aside))
	d.staged.flushMu.Unlock()
	shows(want)
	c, err := d.Count(3)
	require.NoError(t, err)
	require.Equal(t, uint64(3), c.Keys)
	require.Empty(t, d.staged.partitions[3].values)
	require.Nil(t, d.staged.partitions[3].older)
	shows(want)
}

// TestCountIsOfOneGeneration flips a partition to another generation while Count waits for an apply. The result must
// describe a single generation.
func TestCountIsOfOneGeneration(t *testing.T) {
	s, err := New("store", Options{FS: vfs.NewMem(), Node: "n1", ReserveBytes: 1})
	require.NoError(t, err)
	d := s.(*diskStore)
	defer func() { require.NoError(t, d.Close()) }()
	e := &entry.Entry{Op: entry.OpPut, Seq: 1, Epoch: 1, Key: []byte("key"), Value: []byte("value")}
	d.Append([]entry.Record{{Kind: entry.RecordEntry, Partition: 3, Seq: 1, Epoch: 1, Payload: entry.Encode(nil, e)}})
	require.NoError(t, d.Apply([]Applied{{Partition: 3, Entry: e}}))
	install, err := d.Install(3)
	require.NoError(t, err)
	require.NoError(t, install.Finish()) // an empty generation

	d.applyMu.RLock()
	counted := make(chan Copy, 1)
	go func() {
		c, err := d.Count(3)
		assert.NoError(t, err)
		counted <- c
	}()
	await.Until(t, "the count waits", func() bool {
		if d.applyMu.TryRLock() {
			d.applyMu.RUnlock()
			return false
		}
		return true
	})
	d.Append([]entry.Record{
		{Kind: entry.RecordOpen, Partition: 3, Generation: install.Generation()},
		{Kind: entry.RecordFlip, Partition: 3, Generation: install.Generation(), Seq: 7, Epoch: 1, Payload: entry.EncodeFlip(7)},
	})
	d.applyMu.RUnlock()
	c := <-counted
	require.Equal(t, uint64(7), c.Applied)
	require.Zero(t, c.Keys)
}
