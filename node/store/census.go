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
	// A census learns how well a file compresses from this many values, or from fewer if they have sampleBytes.
	sampleValues = 8
	sampleBytes  = 256 << 10
)

// fileUse is what a census finds out about a sealed file.
type fileUse struct {
	file         *valueFile
	live         int64 // bytes that pointers refer to
	uncompressed int64 // the part of live that is not compressed
	sample       []pointer
	candidates   int // for the sample
}

// needed estimates what a rewrite would leave of the file.
func (u *fileUse) needed() int64 {
	return u.live - u.uncompressed + int64(float64(u.uncompressed)*u.file.shrinksTo)
}

func (u *fileUse) share() float64 { return float64(u.needed()) / float64(u.file.size) }

func (u *fileUse) add(at pointer) {
	u.live += int64(at.stored)
	if at.compressed() {
		return
	}
	u.uncompressed += int64(at.stored)
	if u.file.shrinksTo != 0 {
		return
	}
	u.candidates++
	if len(u.sample) < sampleValues {
		u.sample = append(u.sample, at)
	} else if i := rand.IntN(u.candidates); i < sampleValues {
		u.sample[i] = at
	}
}

// census counts the live bytes of the files that are sealed when it begins, and corrects the partitions' sizes. It
// needs no snapshot: no pointer to a sealed file appears, so a count can only be too high.
func (c *collector) census(ctx context.Context) (_ []*fileUse, worked time.Duration, err error) {
	uses := make(map[uint64]*fileUse)
	for _, file := range c.files.inState(fileSealed) {
		if !c.damage.hasFile(file.number) { // no rewrite could copy all its values
			uses[file.number] = &fileUse{file: file}
		}
	}
	sizes := make(map[uint64]int64)
	c.sizes.beginCensus()
	pause, work := c.begin(ctx)
	for from := []byte{spaceData}; from != nil; {
		from, err = c.store.readPointers(from, func(dataKey, _ []byte, at pointer) {
			sizes[placeOf(dataKey)] += int64(at.stored)
			if u := uses[at.file]; u != nil {
				u.add(at)
			}
		})
		if err := firstError(err, pause()); err != nil {
			return nil, 0, err
		}
	}
	c.live = 0
	for _, bytes := range sizes {
		c.live += bytes
	}
	c.sizes.endCensus(sizes)
	worked = work.Worked
	for _, u := range uses {
		if err := firstError(c.tryCompression(u), pause()); err != nil {
			return nil, 0, err
		}
	}
	return slices.Collect(maps.Values(uses)), worked, nil
}

// tryCompression compresses the sample of a file. The log compresses nothing, so a rewrite can shrink a file that has
// no garbage.
func (c *collector) tryCompression(u *fileUse) error {
	var value, scratch []byte
	var before, after int
	for _, at := range u.sample {
		var err error
		if value, err = c.files.appendValue(value[:0], at); err != nil {
			return err
		}
		before, after = before+len(value), after+len(compress(value, &scratch))
		u.file.shrinksTo = float64(after) / float64(before)
		if before >= sampleBytes {
			break
		}
	}
	return nil
}

// begin starts work that pauses unless space is scarce or the collector is behind. pause returns an error if the work
// must end.
func (c *collector) begin(ctx context.Context) (pause func() error, _ *pacer.Work) {
	work := c.pacer.Begin(pacer.Collection, func() pacer.Urgency {
		return pacer.UrgentIf(c.space.scarce() || c.behind.Load())
	})
	return func() error {
		work.Pause(ctx)
		return firstError(ctx.Err(), c.log.Err())
	}, work
}
