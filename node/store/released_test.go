package store_test

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/fixture"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
	"github.com/kringdb/kring/ring"
)

// testdata/released.tar.gz is a data directory of the first release, as it was when its process was killed.
// released.txt is what that release read from it. Every later build must read the same. Both were written at the commit
// of that release (firstRelease in cmd/e2e), with this file added, by
//
//	KRING_WRITE_RELEASED=1 go test ./node/store -run TestReleasedData
const (
	releasedArchive = "testdata/released.tar.gz"
	releasedText    = "testdata/released.txt"
	releasedParts   = 9
	releasedExpiry  = 1000 // Unix milliseconds of a key's expiry
)

func TestReleasedData(t *testing.T) {
	if os.Getenv("KRING_WRITE_RELEASED") != "" {
		writeReleased(t)
	}
	dir := t.TempDir()
	fixture.Unpack(t, releasedArchive, dir)
	want, err := os.ReadFile(releasedText)
	require.NoError(t, err)
	for i, opening := range []string{"after the kill", "after a clean stop"} {
		s, err := store.New(dir, storetest.Small())
		require.NoError(t, err, opening)
		require.Equal(t, string(want), tellAll(t, s), opening)
		h := storetest.NewHandle(t, s)
		h.Write(releasedParts, storetest.Put(uint64(i+1), 1, "new", opening)) // the archive lacks this partition
		require.NoError(t, h.Close())
	}
}

// writeReleased writes every kind of record and data. Some of it is flushed, some is only in the log, and some is not
// even committed.
func writeReleased(t *testing.T) {
	t.Helper()
	dir := t.TempDir()
	s, err := store.New(dir, storetest.Small())
	require.NoError(t, err)
	require.NoError(t, s.SetClusterID("cluster"))
	require.NoError(t, s.SetSettings(ring.Settings{ClusterID: "cluster", Partitions: 16, Replicas: 3, MinInSync: 2}))
	h := storetest.NewHandle(t, s)
	configuration := entry.EncodeConfiguration(ring.Partition{
		ID: 1, Epoch: 2, Primary: ring.Replica{Node: "n1", Store: 7}, InSync: []ring.Replica{{Node: "n1", Store: 7}},
	})
	h.Append([]entry.Record{{Kind: entry.RecordPromise, Partition: 1, Epoch: 2, Payload: configuration}})
	h.Write(1, everyEntry()...)
	h.Write(2, storetest.Puts(1, 40, 1)...)
	require.NoError(t, h.Flush())

	// Each of the partitions 3 to 5 installs a snapshot of partition 1. Partition 3 flips to it, partition 4 does not,
	// and partition 5 drops it.
	for p := range ring.PartitionID(3) {
		snap, err := h.Snapshot(1)
		require.NoError(t, err)
		install := storetest.Copy(t, h, 3+p, snap)
		switch p {
		case 0:
			h.Append([]entry.Record{storetest.Flip(3, install, snap)})
			h.Write(3, storetest.Puts(11, 14, 3)...)
		case 2:
			h.Append([]entry.Record{{Kind: entry.RecordDrop, Partition: 5, Generation: install.Generation()}})
		}
		require.NoError(t, snap.Close())
	}
	h.Write(6, storetest.Puts(1, 4, 1)...)
	h.Append([]entry.Record{storetest.Jump(6, 4, 1<<40, 2)})
	h.Write(6, storetest.Puts(1<<40+1, 1<<40+2, 2)...)
	h.Append([]entry.Record{{Kind: entry.RecordPromise, Partition: 7, Epoch: 3, Payload: configuration}})
	h.Write(2, storetest.Puts(41, 60, 2)...)
	h.Log(2, storetest.Puts(61, 70, 2)...)
	h.Append([]entry.Record{{Kind: entry.RecordTruncate, Partition: 2, Seq: 65, Epoch: 2}})
	require.NoError(t, h.Await(h.Log(8, storetest.Puts(1, 3, 1)...)))

	pack(t, dir, releasedArchive) // as a kill leaves it, because nothing is being written
	require.NoError(t, h.Close())
	unpacked := t.TempDir()
	fixture.Unpack(t, releasedArchive, unpacked)
	s, err = store.New(unpacked, storetest.Small())
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(releasedText, []byte(tellAll(t, s)), 0o600))
	storetest.NewHandle(t, s)
	require.NoError(t, s.Close())
}

// everyEntry returns entries with every operation and every field that an entry can have.
func everyEntry() []*entry.Entry {
	full := storetest.Put(3, 1, "full", "value")
	full.Attributes = entry.Attributes{
		ContentType: "text/plain", ContentEncoding: "gzip", ExpiresMillis: 1 << 41, Metadata: []entry.Pair{{Name: "a", Value: "1"}},
	}
	expires := storetest.Put(4, 1, "expires", "soon")
	expires.Attributes.ExpiresMillis = releasedExpiry
	counter := storetest.Put(5, 1, "counter", "-42")
	counter.IsNumber, counter.Idempotency = true, &entry.Idempotency{Key: []byte("once"), Hash: []byte("12345678")}
	gone := storetest.Put(6, 1, "gone", "1")
	gone.Attributes.ExpiresMillis = 6
	return []*entry.Entry{
		{Seq: 1, Epoch: 1, Op: entry.OpNoop}, storetest.Put(2, 1, "empty", ""), full, expires, counter, gone,
		{Seq: 7, Epoch: 1, HybridTime: 7 << 16, Op: entry.OpExpire, Key: []byte("gone"), Attributes: gone.Attributes},
		storetest.Put(8, 2, "deleted", "1"),
		{Seq: 9, Epoch: 2, HybridTime: 9 << 16, Op: entry.OpDelete, Key: []byte("deleted"), Existed: true, WantExisted: true},
		storetest.Put(10, 2, string([]byte{0, 0xFF, '/'}), strings.Repeat("large", 2000)),
	}
}

// tellAll returns everything that a store knows, as text. It names each field, because later builds may have more
// fields.
func tellAll(t *testing.T, s store.Store) string {
	t.Helper()
	var b strings.Builder
	identity, settings := s.Identity(), s.Settings()
	fmt.Fprintf(&b, "%q %q %d %d %d\n", identity.ClusterID, identity.Node, settings.Partitions, settings.Replicas, settings.MinInSync)
	for _, r := range s.Recovered() {
		if r.Partition < releasedParts {
			fmt.Fprintf(&b, "recovered %d: promised %d %x, applied %d, trimmed %d of epoch %d, last %d, epochs %v, time %d\n", r.Partition,
				r.Promised, r.Configuration, r.Applied, r.Trim, r.TrimEpoch, r.Last, r.Epochs, r.HybridTime)
		}
	}
	for p := range ring.PartitionID(releasedParts) {
		c, err := s.Count(p)
		require.NoError(t, err)
		fmt.Fprintf(&b, "partition %d: %d keys, digest %x, applied %d, last %d\n", p, c.Keys, c.Digest, c.Applied, c.Last)
		if c.Keys > 0 {
			tellKeys(t, &b, s, p)
		}
		entries, err := s.Entries(p, c.Applied+1, c.Last, 1<<20)
		if err != nil && !errors.Is(err, store.ErrTrimmed) {
			require.NoError(t, err)
		}
		if len(entries) > 0 {
			fmt.Fprintf(&b, "  %d entries not applied, such as %x\n", len(entries), entries[len(entries)-1])
		}
	}
	return b.String()
}

func tellKeys(t *testing.T, b *strings.Builder, s store.Store, p ring.PartitionID) {
	t.Helper()
	for _, e := range append(everyEntry(), storetest.Puts(40, 40, 1)...) {
		if e.Op == entry.OpNoop {
			continue
		}
		v, ok, err := s.Get(p, e.Key)
		require.NoError(t, err)
		a := v.Attributes
		fmt.Fprintf(b, "  %q %v: version %d of epoch %d, %.20q, %q %q %v expires %d\n", e.Key, ok, v.Version, v.Epoch, v.Value,
			a.ContentType, a.ContentEncoding, a.Metadata, a.ExpiresMillis)
	}
	due, next, err := s.Expired(p, releasedExpiry, 100)
	require.NoError(t, err)
	for _, d := range due {
		fmt.Fprintf(b, "  expired: %q at %d, the next at %d\n", d.Key, d.Millis, next)
	}
	a, ok, err := s.Answer(p, []byte("once"))
	require.NoError(t, err)
	fmt.Fprintf(b, "  answer %v: version %d at %d, existed %v, number %v %d, hash %q\n", ok, a.Version, a.Millis, a.Existed, a.IsNumber, a.Number,
		a.Hash)
}

func pack(t *testing.T, dir, path string) {
	t.Helper()
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o750))
	f, err := os.Create(path)
	require.NoError(t, err)
	z, err := gzip.NewWriterLevel(f, gzip.BestCompression)
	require.NoError(t, err)
	w := tar.NewWriter(z)
	require.NoError(t, w.AddFS(os.DirFS(dir)))
	require.NoError(t, errors.Join(w.Close(), z.Close(), f.Close()))
}
