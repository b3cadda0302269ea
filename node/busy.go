package node

import (
	"cmp"
	"context"
	"encoding/binary"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	busyEvery   = 64 // requests for each one in the sample, on average
	busyEntries = 128
	busyHalf    = 10 * time.Second // in which the weight of a sample halves
	busyLeast   = 3                // weight below which a partition or key may stand out by chance
	busyShare   = 0.01             // of all requests, below which a partition or key does not stand out
)

// busy estimates which partitions and keys get the most requests. It counts a sample of the requests. Requests never
// wait for it: a request that finds the lock held is not counted.
type busy struct {
	mu         sync.Mutex
	began      time.Time // zero: no samples yet
	decayed    time.Time
	all        float64 // weight of all samples
	partitions sketch
	keys       sketch
}

// sketch is a space-saving list: it keeps the entries with the highest weights. A new entry replaces the lightest one
// and takes over its weight, which is then the entry's error.
type sketch struct {
	index   map[string]int // of entries, by name
	entries []busyEntry
}

type busyEntry struct {
	name          string
	partition     uint32
	reads, writes float64 // without the error
	error         float64
}

func (e *busyEntry) weight() float64 { return e.reads + e.writes + e.error }

// nextSample returns after how many requests the next one is counted. The distance is random, because clients may
// repeat a fixed sequence.
func nextSample() int { return 1 + rand.IntN(2*busyEvery-1) }

// count adds a request to the sample. partitions is the number of partitions of the cluster; 0: not known.
func (b *busy) count(req *kringv1.Request, partitions uint32, now time.Time) {
	if !b.mu.TryLock() {
		return
	}
	defer b.mu.Unlock()
	b.decay(now)
	b.all++
	var id [4]byte
	binary.BigEndian.PutUint32(id[:], req.Partition)
	b.partitions.add(id[:], req.Partition, isMutation(req.Op))
	if req.Op != kringv1.Op_OP_TRANSACT {
		b.keys.add(req.Key, req.Partition, isMutation(req.Op))
		return
	}
	for _, part := range req.Parts {
		partition := req.Partition
		if partitions != 0 {
			partition = uint32(ring.PartitionOf(part.Key, partitions))
		}
		b.keys.add(part.Key, partition, isMutation(part.Op))
	}
}

// decay lowers all weights, at most once a second. The caller must hold mu.
func (b *busy) decay(now time.Time) {
	if b.began.IsZero() {
		b.began, b.decayed = now, now
		return
	}
	since := now.Sub(b.decayed)
	if since < time.Second {
		return
	}
	b.decayed = now
	factor := math.Exp2(-since.Seconds() / busyHalf.Seconds())
	b.all *= factor
	for _, s := range []*sketch{&b.partitions, &b.keys} {
		for i := range s.entries {
			e := &s.entries[i]
			e.reads, e.writes, e.error = e.reads*factor, e.writes*factor, e.error*factor
		}
	}
}

func (s *sketch) add(name []byte, partition uint32, write bool) {
	at, known := s.index[string(name)]
	if !known {
		at = s.place()
		s.entries[at].name, s.entries[at].partition = string(name), partition
		s.index[s.entries[at].name] = at
	}
	if write {
		s.entries[at].writes++
	} else {
		s.entries[at].reads++
	}
}

// place returns the index of an entry for a new name.
func (s *sketch) place() int {
	if s.index == nil {
		s.index = make(map[string]int, busyEntries)
	}
	if len(s.entries) < busyEntries {
		s.entries = append(s.entries, busyEntry{})
		return len(s.entries) - 1
	}
	lightest := 0
	for i := range s.entries {
		if s.entries[i].weight() < s.entries[lightest].weight() {
			lightest = i
		}
	}
	delete(s.index, s.entries[lightest].name)
	s.entries[lightest] = busyEntry{error: s.entries[lightest].weight()}
	return lightest
}

// report returns the busiest partitions and keys that stand out, at most limit of each.
func (b *busy) report(limit int, now time.Time) *kringv1.GetBusyResponse {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.decay(now)
	// A steady rate reaches its full weight only after some half-lives.
	decay := math.Ln2 / busyHalf.Seconds()
	perWeight := busyEvery * decay / (1 - math.Exp(-decay*max(now.Sub(b.began).Seconds(), 1)))
	least := max(busyLeast, busyShare*b.all)
	return &kringv1.GetBusyResponse{
		Partitions: b.partitions.busiest(limit, least, perWeight, false), Keys: b.keys.busiest(limit, least, perWeight, true),
	}
}

func (s *sketch) busiest(limit int, least, perWeight float64, keys bool) []*kringv1.GetBusyResponse_Busy {
	var out []*kringv1.GetBusyResponse_Busy
	for i := range s.entries {
		e := &s.entries[i]
		if e.reads+e.writes < least {
			continue
		}
		entry := &kringv1.GetBusyResponse_Busy{
			Partition: e.partition, ReadsPerSecond: e.reads * perWeight, WritesPerSecond: e.writes * perWeight,
		}
		if keys {
			entry.Key = []byte(e.name)
		}
		out = append(out, entry)
	}
	slices.SortFunc(out, func(a, b *kringv1.GetBusyResponse_Busy) int {
		return cmp.Compare(b.ReadsPerSecond+b.WritesPerSecond, a.ReadsPerSecond+a.WritesPerSecond)
	})
	return out[:min(len(out), limit)]
}

// GetBusy returns the busiest partitions and keys.
func (n *Node) GetBusy(_ context.Context, req *kringv1.GetBusyRequest) (*kringv1.GetBusyResponse, error) {
	limit := busyEntries
	if req.GetLimit() > 0 {
		limit = int(min(req.GetLimit(), busyEntries))
	}
	return n.busy.report(limit, time.Now()), nil
}
