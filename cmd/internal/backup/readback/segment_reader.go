package readback

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/target"
)

// FetchAheadBytes bounds the stored bytes of the segments that wait for their turn.
const FetchAheadBytes = 32 << 20

// segmentReader reads segments in order, and proves that each continues the one before. Restores, checks and standbys use it.
// It fetches Parallel segments at a time, and decodes one.
type segmentReader struct {
	archive.RunOptions
	target         target.Target
	base           *archive.Manifest // has the partitions and the encryption
	skipDecryption bool              // check only what needs no secret key, and decode no pages
	// The sequence number at which the next page of a partition must begin, if that is known.
	expectedSeqs map[uint32]uint64
}

// decodedSegment is a segment that was read.
type decodedSegment struct {
	archive.SegmentHeader
	pages    []archive.LogPage
	settings *archive.SavedSettings // nil: unchanged
}

// read passes each segment to visit, with its place in names. If a segment cannot be read, it returns that one with the error.
func (r *segmentReader) read(ctx context.Context, names []archive.SegmentName, visit func(int, *decodedSegment) error) (failed archive.SegmentName, _ error) {
	share := int64(FetchAheadBytes / r.Parallel)
	for first := 0; first < len(names); first += r.Parallel {
		fetched := make([][]byte, min(r.Parallel, len(names)-first))
		problems := make([]error, len(fetched))
		err := archive.InParallel(ctx, len(fetched), len(fetched), func(ctx context.Context, i int) error {
			fetched[i], problems[i] = archive.GetSegment(ctx, r.target, names[first+i], 0, share) // the earlier segments still count
			return nil
		})
		if err != nil {
			return archive.SegmentName{}, err
		}
		for i := range fetched {
			n, b := names[first+i], fetched[i]
			fetched[i] = nil
			l, err := r.fetchRestAndDecode(ctx, n, b, share, problems[i])
			if err == nil {
				err = r.checkContinuity(n, l.pages)
			}
			if err != nil {
				return n, err
			}
			if err := visit(first+i, l); err != nil {
				return archive.SegmentName{}, err
			}
		}
	}
	return archive.SegmentName{}, nil
}

// fetchRestAndDecode decodes a segment of which at most share bytes were fetched. It counts as damaged only if a second read agrees.
func (r *segmentReader) fetchRestAndDecode(ctx context.Context, n archive.SegmentName, b []byte, share int64, err error) (*decodedSegment, error) {
	if err == nil && int64(len(b)) == share { // the two reads overlap, because S3 refuses a range that begins at the end
		var rest []byte
		rest, err = archive.GetSegment(ctx, r.target, n, share-1, archive.MaxFileBytes-share+1)
		b = slices.Concat(b[:share-1], rest)
	}
	var s *archive.Segment
	if err == nil {
		s, err = archive.DecodeSegment(n.String(), b, len(r.base.Partitions))
	}
	if errors.Is(err, archive.ErrDamaged) {
		s, err = archive.ReadSegment(ctx, r.target, n, len(r.base.Partitions))
	}
	if err != nil {
		return nil, err
	}
	l := &decodedSegment{SegmentHeader: s.SegmentHeader}
	if r.skipDecryption {
		return l, nil
	}
	unpack := r.base.Unpacker(r.SecretKeys)
	if l.pages, err = s.Pages(unpack, len(r.base.Partitions)); err == nil {
		l.settings, err = s.ReadSettings(unpack, archive.TimeFromMillis(n.Moment))
	}
	return l, err
}

// checkContinuity proves that the pages of a segment continue the earlier ones.
func (r *segmentReader) checkContinuity(n archive.SegmentName, pages []archive.LogPage) error {
	seqs := make(map[uint32]uint64, len(pages))
	for _, p := range pages {
		if seq := cmp.Or(seqs[p.Partition], r.expectedSeqs[p.Partition], p.Since); seq != p.Since {
			return archive.Damagef(n.String(), "it continues partition %d after entry %d instead of %d", p.Partition, p.Since, seq)
		}
		seqs[p.Partition] = p.Seq
	}
	maps.Copy(r.expectedSeqs, seqs)
	return nil
}
