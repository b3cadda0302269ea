package store_test

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/seeded"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/ring"
)

var (
	crashFor = flag.Duration("crash.for", 8*time.Second, "how long TestCrash runs at most")
)

// TestCrash runs random workloads and simulates a power cut at every write, sync, rename and removal. Each cut keeps
// some of the unsynced blocks and loses the others. Then a store opens what is left. It must find a prefix of the
// appended records, which includes every record that was reported durable. Its promises, entries and data must match
// that prefix exactly.
//
// With an odd seed, most values are separated, and the collector runs between the other steps.
//
// A seed fixes the workloads and what each cut loses, but not how the store's goroutines are scheduled.
func TestCrash(t *testing.T) {
	slowtest.Mark(t)
	limit := *crashFor
	cuts, rounds, flipped := 0, 0, 0
	until := time.Now().Add(limit)
	for seed := range seeded.Each(t, 1, 1<<32) {
		if time.Now().After(until) {
			break
		}
		n, f := crashChain(t, seed, until)
		cuts, rounds, flipped = cuts+n, rounds+1, flipped+f
	}
	t.Logf("%d cuts in %d chains of crashes, %d of them after a snapshot was installed", cuts, rounds, flipped)
}

// crashChain runs up to four stores one after the other, and fewer when the time is up. The first begins with an empty
// disk. Each of the others begins with a disk that a power cut of the previous one left.
func crashChain(t *testing.T, seed uint64, until time.Time) (cuts, flipped int) {
	rng := rand.New(rand.NewPCG(seed, 1))
	on := &wreck{fs: vfs.NewCrashableMem(), before: model{}}
	for incarnation := 0; incarnation < 4 && !t.Failed() && (incarnation == 0 || time.Now().Before(until)); incarnation++ {
		w := newWorkload(rng, seed, on)
		wrecks := w.run(t)
		cuts += len(wrecks)
		if err := checkWrecks(wrecks); err != nil {
			t.Errorf("seed %d, incarnation %d: %v", seed, incarnation, err)
			return cuts, flipped
		}
		if len(wrecks) == 0 {
			return cuts, flipped
		}
		for _, w := range wrecks {
			for _, p := range w.found {
				if p.generation > 1 {
					flipped++
					break
				}
			}
		}
		// The next store begins with one of these disks, and with the state that the check found there. The check has
		// opened a store on the disk, so the disk has changed since the cut.
		on = wrecks[rng.IntN(len(wrecks))]
		on = &wreck{fs: on.fs, before: on.found, started: on.started}
	}
	return cuts, flipped
}

// wreck is a disk after a power cut, with the records that must be on it and those that may be.
type wreck struct {
	fs       *vfs.MemFS
	seed     uint64
	before   model         // the state with which the store began
	records  []modelRecord // all records that may have been appended
	durable  int           // how many of them were reported durable
	applied  map[ring.PartitionID]uint64
	index    int
	retained int
	started  bool // New had returned

	found model
}

func checkWrecks(wrecks []*wreck) error {
	var (
		wait sync.WaitGroup
		mu   sync.Mutex
		errs []error
		next = make(chan *wreck)
	)
	for range runtime.GOMAXPROCS(0) {
		wait.Go(func() {
			for w := range next {
				if err := w.check(); err != nil {
					mu.Lock()
					errs = append(errs, fmt.Errorf("cut %d, keeping %d%% of what was not synced: %w", w.index, w.retained, err))
					mu.Unlock()
				}
			}
		})
	}
	for _, w := range wrecks {
		next <- w
	}
	close(next)
	wait.Wait()
	return errors.Join(errs...)
}

func (w *wreck) check() (err error) {
	options := crashOptions(w.fs, w.seed)
	opened, err := store.New("node", options)
	if err != nil {
		return err
	}
	s := &recoveredStore{Store: opened}
	defer func() {
		err = errors.Join(err, s.Close())
		if err == nil && w.index%4 == 0 {
			err = checkGenerations(w.fs, w.found)
		}
	}()
	want := outline(s.Recovered())
	m := w.before.clone()
	for id, applied := range w.applied {
		m.partition(id).applied = applied
	}
	tried := ""
	var differs error
	for n := 0; ; n++ {
		if n >= w.durable {
			if tried = m.outline(); tried == want {
				// The outline can match too early, because an entry that was truncated and written again looks the same
				// in it. The first state that matches in every byte is the recovered one.
				err := m.check(s)
				differs = errors.Join(differs, err)
				if err == nil {
					for _, p := range m {
						p.applied = p.last() // check has applied all entries
					}
					w.found = m
					return nil
				}
			}
		}
		if n == len(w.records) {
			if differs != nil {
				return differs
			}
			return fmt.Errorf("%d of %d records were durable, found is\n%sbut the most would be\n%s", w.durable, n, want, tried)
		}
		m.record(w.records[n], n)
	}
}

func separates(seed uint64) bool { return seed%2 == 1 }

func crashOptions(fs vfs.FS, seed uint64) store.Options {
	options := store.Options{
		FS: fs, Node: "n1", SegmentBytes: 8 << 10, FlushBytes: 4 << 10, FlushEvery: time.Hour, RetainFor: 1,
		RetainBytes: 24 << 10, HistoryBytes: 96 << 10, CacheBytes: 64 << 10, MemTableBytes: 64 << 10,
	}
	if separates(seed) { // the log is short, so that its segments soon become value files
		options.SeparateBytes, options.RetainBytes, options.HistoryBytes = 100, 8<<10, 16<<10
	}
	return options
}

// workload drives one store from its start to its end.
type workload struct {
	rng  *rand.Rand
	seed uint64
	fs   *crashFS
	disk *vfs.MemFS
	base model

	mu      sync.Mutex
	model   model // base and all records
	records []modelRecord
	applied map[ring.PartitionID]uint64
	durable int
	cond    *sync.Cond
	wrecks  []*wreck
	cuts    int
	failure error

	installs map[ring.PartitionID]*installing
}

func newWorkload(rng *rand.Rand, seed uint64, on *wreck) *workload {
	w := &workload{
		rng: rng, seed: seed, disk: on.fs, base: on.before, model: on.before.clone(),
		applied: make(map[ring.PartitionID]uint64), installs: make(map[ring.PartitionID]*installing),
	}
	for id, p := range on.before {
		w.applied[id] = p.applied
	}
	w.cond = sync.NewCond(&w.mu)
	w.fs = &crashFS{FS: on.fs, cut: w.cut}
	if separates(seed) {
		w.fs.FS = roomyFS{on.fs}
	}
	return w
}

// cut saves a copy of the disk as a power cut at this moment would leave it.
func (w *workload) cut() {
	w.mu.Lock()
	durable := w.durable
	w.cuts++
	index := w.cuts
	w.mu.Unlock()
	rng := rand.New(rand.NewPCG(w.seed, uint64(index)))
	retained := []int{0, 10, 50, 90, 100}[rng.IntN(5)]
	clone := w.disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: retained, RNG: rng})
	w.mu.Lock()
	defer w.mu.Unlock()
	applied := make(map[ring.PartitionID]uint64, len(w.applied))
	maps.Copy(applied, w.applied)
	w.wrecks = append(w.wrecks, &wreck{
		fs: clone, seed: w.seed, before: w.base, records: w.records[:len(w.records):len(w.records)], durable: durable,
		applied: applied, index: index, retained: retained,
	})
}

func (w *workload) run(t *testing.T) []*wreck {
	s, err := store.New("node", crashOptions(w.fs, w.seed))
	require.NoError(t, err)
	if separates(w.seed) {
		require.NoError(t, s.SetSettings(withValueFiles))
	}
	s.Start(func(p store.Position, err error) {
		w.mu.Lock()
		defer w.mu.Unlock()
		if err != nil {
			w.failure = err
		}
		w.durable = max(w.durable, int(p))
		w.cond.Broadcast()
	})
	for range 50 {
		w.step(t, s)
		if separates(w.seed) && w.rng.IntN(8) == 0 {
			require.NoError(t, store.Collect(s))
		}
	}
	w.await(len(w.records))
	require.NoError(t, w.failure)
	require.NoError(t, s.Close())
	w.fs.mu.Lock()
	defer w.fs.mu.Unlock()
	w.fs.cut = nil
	return w.wrecks
}

func (w *workload) step(t *testing.T, s store.Store) {
	id := ring.PartitionID(w.rng.IntN(5))
	switch n := w.rng.IntN(28); {
	case n >= 26:
		w.jump(t, s, id)
	case n >= 20:
		w.install(t, s, 1+ring.PartitionID(w.rng.IntN(2)))
	case n < 10:
		w.append(s, w.entries(id, 1+w.rng.IntN(4))...)
	case n < 11:
		w.append(s, w.large(id))
	case n < 12:
		epoch := w.model.partition(id).promised + 1
		w.append(s, entry.Record{
			Kind: entry.RecordPromise, Partition: id, Epoch: epoch,
			Payload: entry.EncodeConfiguration(ring.Partition{ID: id, Epoch: epoch}),
		})
	case n < 13:
		p := w.model.partition(id)
		to := p.applied + uint64(w.rng.IntN(int(p.last()-p.applied)+1))
		w.append(s, entry.Record{Kind: entry.RecordTruncate, Partition: id, Seq: to, Epoch: p.promised})
	case n < 17:
		w.apply(t, s)
	case n < 18:
		w.flushSome(t, s, id)
	default:
		w.await(w.rng.IntN(len(w.records) + 1))
	}
}

func (w *workload) await(position int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.durable < position && w.failure == nil {
		w.cond.Wait()
	}
}

// append adds the records to the model before it appends them to the store. So no power cut leaves a record that the
// model lacks.
func (w *workload) append(s store.Store, records ...entry.Record) {
	w.mu.Lock()
	for _, r := range records {
		w.note(modelRecord{Record: r})
	}
	w.mu.Unlock()
	s.Append(records)
}

// note adds r to the model. The caller holds mu, and appends r to the store afterwards.
func (w *workload) note(r modelRecord) {
	w.records = append(w.records, r)
	w.model.record(r, len(w.records))
	if r.to != nil {
		w.applied[r.Partition] = max(w.applied[r.Partition], w.model.partition(r.Partition).applied)
	}
}

// jump applies all entries of a partition and then lets its log continue at a higher seq.
func (w *workload) jump(t *testing.T, s store.Store, id ring.PartitionID) {
	w.await(len(w.records))
	w.mu.Lock()
	p := w.model.partition(id)
	var batch []store.Applied
	for p.applied < p.last() {
		e := new(entry.Entry)
		require.NoError(t, entry.Decode(p.at(p.applied+1).payload, e))
		batch = append(batch, store.Applied{Partition: id, Entry: e})
		p.applied++
		w.applied[id] = p.applied
	}
	w.mu.Unlock()
	require.NoError(t, s.Apply(batch))
	w.mu.Lock()
	keys, err := p.keys()
	require.NoError(t, err)
	hybrid, higher := p.hybridAt(p.last())
	to := &modelSnapshot{seq: p.last() + 1 + uint64(w.rng.IntN(20)), epoch: p.promised, keys: keys, hybrid: hybrid, jumped: true, higher: higher}
	r := entry.Record{Kind: entry.RecordJump, Partition: id, Seq: to.seq, Epoch: to.epoch, Payload: entry.EncodeJump(p.last())}
	w.note(modelRecord{Record: r, to: to})
	w.mu.Unlock()
	s.Append([]entry.Record{r})
}

func (w *workload) entries(id ring.PartitionID, n int) []entry.Record {
	p := w.model.partition(id)
	var out []entry.Record
	for i := range n {
		out = append(out, w.entry(id, p.last()+1+uint64(i), w.rng.IntN(500)))
	}
	return out
}

func (w *workload) large(id ring.PartitionID) entry.Record {
	return w.entry(id, w.model.partition(id).last()+1, 4<<10+w.rng.IntN(12<<10))
}

// flushSome calls one of the methods that flush staged data to Pebble, or Expired, which reads the index of expiries.
func (w *workload) flushSome(t *testing.T, s store.Store, id ring.PartitionID) {
	var err error
	switch w.rng.IntN(4) {
	case 0:
		err = s.Flush()
	case 1:
		_, err = s.Count(id)
	case 2:
		var snapshot store.Snapshot
		if snapshot, err = s.Snapshot(id); err == nil {
			err = snapshot.Close()
		}
	case 3:
		_, _, err = s.Expired(id, 1<<62, 100)
	}
	require.NoError(t, err)
}

func (w *workload) entry(id ring.PartitionID, seq uint64, valueBytes int) entry.Record {
	e := w.change(valueBytes)
	if w.rng.IntN(6) == 0 {
		e = entry.Entry{Op: entry.OpTransaction}
		for range 1 + w.rng.IntN(4) {
			if part := w.change(valueBytes / 4); part.Op != entry.OpNoop {
				part.Idempotency = nil
				e.Parts = append(e.Parts, part)
			}
		}
		if len(e.Parts) == 0 {
			e.Op = entry.OpNoop
		} else if w.rng.IntN(3) > 0 {
			w.makeRun(&e)
		}
	}
	e.Place(seq, w.model.partition(id).promised, seq)
	return entry.Record{Kind: entry.RecordEntry, Partition: id, Seq: seq, Epoch: e.Epoch, Payload: entry.Encode(nil, &e)}
}

// makeRun turns a transaction into an entry of a transaction over several partitions.
func (w *workload) makeRun(e *entry.Entry) {
	slot := func() uint32 { return w.rng.Uint32N(modelSlots) }
	e.Op, e.Run = entry.OpPrepare+entry.Op(w.rng.IntN(4)), &entry.Run{Slot: slot()}
	switch e.Op {
	case entry.OpPrepare:
		e.Run.Held, e.Parts = e.Parts, nil
	case entry.OpDecide:
		e.Run.Votes, e.Run.Forgotten = make([]entry.Vote, 1), []uint32{slot()}
	case entry.OpForget:
		e.Run.Forgotten, e.Parts = []uint32{slot()}, nil
	default:
	}
}

// change returns an entry without a position.
func (w *workload) change(valueBytes int) entry.Entry {
	e := entry.Entry{Op: entry.OpPut, Key: fmt.Appendf(nil, "key-%d", w.rng.IntN(modelKeys))}
	switch w.rng.IntN(10) {
	case 0:
		e.Op = entry.OpDelete
	case 1:
		e.Op, e.Key = entry.OpNoop, nil
	default:
		e.Value = make([]byte, valueBytes)
		for i := range e.Value {
			e.Value[i] = byte(w.rng.Uint32())
		}
		if w.rng.IntN(4) == 0 {
			e.Attributes.ExpiresMillis = 1 + w.rng.Uint64N(6) // many expire together
		}
	}
	if e.Op != entry.OpNoop && w.rng.IntN(3) == 0 {
		e.Idempotency = &entry.Idempotency{Key: fmt.Appendf(nil, "repeat-%d", w.rng.IntN(15)), Hash: []byte("12345678")}
	}
	return e
}

// apply applies some of the durable entries, as a node does with committed ones.
func (w *workload) apply(t *testing.T, s store.Store) {
	var batch []store.Applied
	w.mu.Lock()
	for id, p := range w.model {
		if id == 0 && w.rng.IntN(20) > 0 {
			continue // partition 0 commits rarely, which must not make the log grow
		}
		for seq := p.applied + 1; seq <= p.last() && p.at(seq).position <= w.durable && w.rng.IntN(8) > 0; seq++ {
			e := new(entry.Entry)
			require.NoError(t, entry.Decode(p.at(seq).payload, e))
			batch = append(batch, store.Applied{Partition: id, Entry: e})
			p.applied = seq
			w.applied[id] = max(w.applied[id], seq)
		}
	}
	w.mu.Unlock()
	require.NoError(t, s.Apply(batch))
}
