// Package survey answers the coordinators' surveys: it reports the size and the load of a node's partitions.
//
// A size comes from reading the partition, because sizes on disk are compressed, include overwritten data, and lack recent data. The
// surveyor reads a partition again only when the writes since could have changed its size by an eighth. So the work is in proportion to the
// writes, and an idle node does none. Of partitions that are alike, it reads only a few (estimate.go).
package survey

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/node/internal/pacer"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	toleranceDivisor = 8 // a size may be wrong by one part in so many
	// If the last writes have not changed a size, a routine survey leaves less than smallDriftBytes alone for smallDriftGracePeriod. Otherwise a node
	// would read all its small partitions in each survey while clients overwrite them.
	smallDriftBytes, smallDriftGracePeriod = 1 << 20, time.Minute
	// The store reads exactReadFactor times the written bytes in order, and only samples the rest. Samples cannot see what is not flushed.
	exactReadFactor, maxExactReadBytes = 4, 256 << 20

	// answerTimeout is when the surveyor answers with the sizes that it has. The start of an operation waits a little longer.
	answerTimeout = 1500 * time.Millisecond

	// The node names the largest key of its largest partition from this size on, if that has twice the mean size.
	minLargePartitionBytes = 32 << 20
	maxBusiestKeys         = 4 // partitions for which it names the busiest key
	maxReportedKeyBytes    = 256
)

// Config is what a Surveyor needs of its node.
type Config struct {
	Store      store.Measurer
	Logs       LogReader
	Log        *slog.Logger
	Primaries  func() []ring.PartitionID // sorted
	Load       *Meter
	LargestKey func(context.Context, ring.PartitionID) ([]byte, error)
	Pacer      *pacer.Pacer
	OnAnswer   func() // called when Report has a new answer
}

// Surveyor measures the partitions of which its node is the primary.
type Surveyor struct {
	cfg            Config
	wakeup         chan struct{} // capacity 1
	diskSizes      diskSizes
	currentRequest atomic.Pointer[request]
	result         atomic.Pointer[kringv1.CopySizes]

	// Only Run uses these.
	sizes            map[ring.PartitionID]*measurement
	worker           *pacer.Worker
	lastReportedLoad Counts
}

type request struct {
	surveyID   uint64 // 0: none
	routine    bool
	receivedAt time.Time
}

// measurement is the last measurement of a partition.
type measurement struct {
	store.Measured
	churn      store.Churn // the store's churn before the measurement
	measuredAt time.Time
	stable     bool   // the one before had about the same result
	largestKey []byte // nil: not searched for yet
}

// New returns a Surveyor. It starts nothing.
func New(cfg Config) *Surveyor {
	s := &Surveyor{cfg: cfg, wakeup: make(chan struct{}, 1), sizes: map[ring.PartitionID]*measurement{}}
	s.diskSizes = diskSizes{store: cfg.Store, known: map[ring.PartitionID]diskSize{}}
	s.currentRequest.Store(&request{})
	return s
}

// Request takes the survey that an answer to a heartbeat names. Only one goroutine may call it.
func (s *Surveyor) Request(survey uint64, routine bool) {
	if s.currentRequest.Load().surveyID == survey {
		return
	}
	s.currentRequest.Store(&request{survey, routine, time.Now()})
	if survey != 0 {
		select {
		case s.wakeup <- struct{}{}:
		default:
		}
	}
}

// Report returns the answer for a heartbeat. It repeats the answer until the coordinators stop requesting it.
func (s *Surveyor) Report() *kringv1.CopySizes {
	if result := s.result.Load(); result != nil && result.GetSurvey() == s.currentRequest.Load().surveyID {
		return result
	}
	return &kringv1.CopySizes{}
}

// Size returns the size of a partition in the last answer, or else its space on disk.
func (s *Surveyor) Size(id ring.PartitionID) uint64 {
	result := s.result.Load()
	if at, found := slices.BinarySearch(result.GetPartitions(), uint32(id)); found {
		return result.GetBytes()[at]
	}
	return s.diskSizes.get(id)
}

// Run measures on request until ctx ends.
func (s *Surveyor) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.wakeup:
		}
		wanted := s.currentRequest.Load()
		if wanted.surveyID == 0 {
			continue
		}
		s.worker = s.cfg.Pacer.NewWorker(pacer.Survey, s.cfg.Pacer.DueIfIdle)
		if err := s.refreshSizes(ctx, wanted); err != nil && ctx.Err() == nil {
			s.cfg.Log.Warn("could not measure a copy, so the coordinators keep its earlier size", "error", err)
		}
		s.publishResult(wanted)
		if err := s.findLargestKey(ctx); err != nil && ctx.Err() == nil {
			s.cfg.Log.Warn("could not find the largest key of a large partition", "error", err)
		}
	}
}

// refreshSizes renews the sizes that may be wrong, the most doubtful first. It stops early for another survey, which may be more
// urgent. It returns the last error.
func (s *Surveyor) refreshSizes(ctx context.Context, wanted *request) (failure error) {
	ids, drifts := s.cfg.Primaries(), map[ring.PartitionID]uint64{}
	maps.DeleteFunc(s.sizes, func(id ring.PartitionID, _ *measurement) bool {
		_, found := slices.BinarySearch(ids, id)
		return !found
	})
	for _, id := range ids {
		old, churn := s.sizes[id], s.cfg.Store.Churn(id)
		if old == nil || old.churn.Generation != churn.Generation {
			delete(s.sizes, id)
			drifts[id] = s.diskSizes.get(id) + churn.Written
			s.pause(ctx)
		} else if drift := old.drift(churn); drift > old.Bytes/toleranceDivisor && (!wanted.routine || !old.canDeferRefresh(drift)) {
			drifts[id] = drift
		}
	}
	var read sizeSamples
	byDrift := func(a, b ring.PartitionID) int { return cmp.Or(cmp.Compare(drifts[b], drifts[a]), cmp.Compare(a, b)) }
	for _, id := range slices.SortedFunc(maps.Keys(drifts), byDrift) {
		if !s.pause(ctx) || len(s.wakeup) > 0 {
			break
		}
		if err := s.refreshSize(ctx, id, &read); err != nil {
			failure = err
		}
	}
	return failure
}

// refreshSize derives the size of a partition from the samples of this survey, or else reads the partition.
func (s *Surveyor) refreshSize(ctx context.Context, id ring.PartitionID, read *sizeSamples) (err error) {
	old, now, disk := s.sizes[id], s.cfg.Store.Churn(id), s.cfg.Store.Size(id)
	t := traits{driftBytes: disk + now.Written, writtenBytes: now.Written, changes: now.Changes, diskBytes: disk, valueFileBytes: now.Separated}
	if old != nil {
		t.previousBytes, t.driftBytes = old.Bytes, old.drift(now)
		t.writtenBytes, t.changes = now.Written-old.churn.Written, now.Changes-old.churn.Changes
	}
	m, derived := read.estimateSize(t)
	if !derived {
		if m, err = s.cfg.Store.MeasureCopy(id, min(exactReadFactor*t.writtenBytes, maxExactReadBytes), func() bool { return s.pause(ctx) }); err != nil {
			return err
		}
		read.add(t, m)
	}
	s.sizes[id] = &measurement{Measured: m, churn: now, measuredAt: time.Now(), stable: old != nil && absDiff(m.Bytes, old.Bytes) <= old.Bytes/toleranceDivisor}
	return nil
}

// drift returns by how many bytes a size may be wrong now. Each change may have replaced or deleted an average record.
func (m *measurement) drift(now store.Churn) uint64 {
	return max(now.Written-m.churn.Written, (now.Changes-m.churn.Changes)*(m.Bytes/max(m.Records, 1)), absDiff(now.Separated, m.churn.Separated))
}

func (m *measurement) canDeferRefresh(drift uint64) bool {
	return m.stable && drift < smallDriftBytes && time.Since(m.measuredAt) < smallDriftGracePeriod
}

func absDiff(a, b uint64) uint64 { return max(a, b) - min(a, b) }

// pause lets requests pass, and answers a survey that has waited for long. It returns false if ctx has ended.
func (s *Surveyor) pause(ctx context.Context) bool {
	if wanted := s.currentRequest.Load(); time.Since(wanted.receivedAt) >= answerTimeout {
		s.publishResult(wanted)
	}
	s.worker.Pause(ctx)
	return ctx.Err() == nil
}

// findLargestKey looks for the largest key of a partition that stands out, once for each measurement.
func (s *Surveyor) findLargestKey(ctx context.Context) (err error) {
	var largest ring.PartitionID
	var most, sum uint64
	for id, size := range s.sizes {
		sum += size.Bytes
		if size.Bytes > most {
			largest, most = id, size.Bytes
		}
	}
	others := uint64(max(len(s.sizes)-1, 1))
	if size := s.sizes[largest]; most >= minLargePartitionBytes && most > 2*(sum-most)/others && size.largestKey == nil {
		size.largestKey, err = s.cfg.LargestKey(ctx, largest)
		size.largestKey = append([]byte{}, size.largestKey...)
	}
	return err
}

// publishResult answers a survey, unless it has an answer or is no longer wanted.
func (s *Surveyor) publishResult(wanted *request) {
	if wanted.surveyID == 0 || wanted != s.currentRequest.Load() || s.result.Load().GetSurvey() == wanted.surveyID {
		return
	}
	out := s.addCompleteLogs(&kringv1.CopySizes{Survey: wanted.surveyID})
	for _, id := range s.cfg.Primaries() {
		size := s.sizes[id]
		if size == nil {
			out.UnreadPartitions = append(out.UnreadPartitions, uint32(id))
			out.UnreadBytes = append(out.UnreadBytes, s.diskSizes.get(id))
			continue
		}
		out.Partitions, out.Bytes = append(out.Partitions, uint32(id)), append(out.Bytes, size.Bytes)
		if len(size.largestKey) > 0 {
			out.LargestKeys = append(out.LargestKeys, heavyKey(uint32(id), size.largestKey))
		}
	}
	s.addLoads(out)
	s.result.Store(out)
	s.cfg.OnAnswer()
}

// addLoads adds the load since the last answer, and the busiest keys of the busiest partitions.
func (s *Surveyor) addLoads(out *kringv1.CopySizes) {
	counts, loads := s.cfg.Load.Read(), map[uint32]uint64{}
	for i, c := range counts.Since(s.lastReportedLoad) {
		id := uint32(i)
		if c.PrimaryLoad > 0 {
			out.LoadedPartitions, out.Loads, loads[id] = append(out.LoadedPartitions, id), append(out.Loads, c.PrimaryLoad), c.PrimaryLoad
		}
		if c.NearLoad > 0 {
			out.NearPartitions, out.NearLoads, loads[id] = append(out.NearPartitions, id), append(out.NearLoads, c.NearLoad), c.PrimaryLoad+c.NearLoad
		}
	}
	s.lastReportedLoad = counts
	busiest := slices.SortedFunc(maps.Keys(loads), func(a, b uint32) int { return cmp.Compare(loads[b], loads[a]) })
	keys := s.cfg.Load.BusiestKeys()
	for _, id := range busiest[:min(len(busiest), maxBusiestKeys)] {
		if at := slices.IndexFunc(keys, func(k *kringv1.HeavyKey) bool { return k.GetPartition() == id }); at >= 0 {
			out.BusiestKeys = append(out.BusiestKeys, heavyKey(id, keys[at].GetKey()))
		}
	}
}

func heavyKey(partition uint32, key []byte) *kringv1.HeavyKey {
	return &kringv1.HeavyKey{Partition: partition, Key: key[:min(len(key), maxReportedKeyBytes)]}
}
