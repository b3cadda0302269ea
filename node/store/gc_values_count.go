package store

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/kringdb/kring/node/internal/pacer"
)

const (
	// A recount learns how well a file compresses from this many values, or from fewer if they have
	// compressionSampleBytes.
	compressionSampleValues = 8
	compressionSampleBytes  = 256 << 10
)

// fileUsage is what a recount finds out about a sealed file.
type fileUsage struct {
	file              *valueFile
	liveBytes         int64 // bytes that pointers refer to
	uncompressedBytes int64 // the part of liveBytes that is not compressed
	sample            []valuePointer
	sampleCandidates  int
}

// bytesAfterRewrite estimates what a rewrite would leave of the file.
func (u *fileUsage) bytesAfterRewrite() int64 {
	return u.liveBytes - u.uncompressedBytes + int64(float64(u.uncompressedBytes)*u.file.compressionRatio)
}

func (u *fileUsage) liveRatio() float64 { return float64(u.bytesAfterRewrite()) / float64(u.file.size) }

func (u *fileUsage) add(at valuePointer) {
	u.liveBytes += int64(at.storedLength)
	if at.compressed() {
		return
	}
	u.uncompressedBytes += int64(at.storedLength)
	if u.file.compressionRatio != 0 {
		return
	}
	u.sampleCandidates++
	if len(u.sample) < compressionSampleValues {
		u.sample = append(u.sample, at)
	} else if i := rand.IntN(u.sampleCandidates); i < compressionSampleValues {
		u.sample[i] = at
	}
}

// countLiveBytes counts the live bytes of the files that are sealed when it begins, and corrects the partitions' sizes. It
// needs no snapshot: no pointer to a sealed file appears, so a count can only be too high.
func (c *valueCollector) countLiveBytes(ctx context.Context) (_ []*fileUsage, worked time.Duration, err error) {
	uses := make(map[uint64]*fileUsage)
	for _, file := range c.files.inState(fileSealed) {
		if !c.damage.hasFile(file.number) { // no rewrite could copy all its values
			uses[file.number] = &fileUsage{file: file}
		}
	}
	sizes := make(map[uint64]int64)
	c.sizes.beginRecount()
	pause, work := c.beginPacedWork(ctx)
	for from := []byte{keySpaceData}; from != nil; {
		from, err = c.store.readPointers(from, func(dataKey, _ []byte, at valuePointer) {
			sizes[generationIDOf(dataKey)] += int64(at.storedLength)
			if u := uses[at.file]; u != nil {
				u.add(at)
			}
		})
		if err := firstError(err, pause()); err != nil {
			return nil, 0, err
		}
	}
	c.liveBytes = 0
	for _, bytes := range sizes {
		c.liveBytes += bytes
	}
	c.sizes.endRecount(sizes)
	worked = work.WorkTime
	for _, u := range uses {
		if err := firstError(c.sampleCompression(u), pause()); err != nil {
			return nil, 0, err
		}
	}
	return slices.Collect(maps.Values(uses)), worked, nil
}

// sampleCompression compresses the sample of a file. The log compresses nothing, so a rewrite can shrink a file that has
// no garbage.
func (c *valueCollector) sampleCompression(u *fileUsage) error {
	var value, scratch []byte
	var before, after int
	for _, at := range u.sample {
		var err error
		if value, err = c.files.appendValue(value[:0], at); err != nil {
			return err
		}
		before, after = before+len(value), after+len(compress(value, &scratch))
		u.file.compressionRatio = float64(after) / float64(before)
		if before >= compressionSampleBytes {
			break
		}
	}
	return nil
}

// beginPacedWork starts work that pauses unless space is scarce or the collector is backlogged. pause returns an error
// if the work must end.
func (c *valueCollector) beginPacedWork(ctx context.Context) (pause func() error, _ *pacer.Worker) {
	work := c.pacer.NewWorker(pacer.ValueGC, func() pacer.Urgency {
		return pacer.UrgentIf(c.space.isLowOrUnknown() || c.backlogged.Load())
	})
	return func() error {
		work.Pause(ctx)
		return firstError(ctx.Err(), c.log.Err())
	}, work
}
