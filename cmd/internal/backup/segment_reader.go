package backup

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/kringdb/kring/cmd/internal/backup/target"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// fetchAheadBytes bounds the stored bytes of the segments that wait for their turn.
const fetchAheadBytes = 32 << 20

// segmentReader reads segments in order, and proves that each continues the one before. Restores, checks and standbys use it.
// It fetches Parallel segments at a time, and decodes one.
type segmentReader struct {
	Common
	target target.Target
	base   *manifest         // has the partitions and the encryption
	sealed bool              // check only what needs no secret key, and decode no pages
	seqs   map[uint32]uint64 // at which the next page of a partition must begin, if that is known
}

// loaded is a segment that was read.
type loaded struct {
	segmentHeader
	pages  []logPage
	tokens *kringv1.AccessList
}

// read passes each segment to visit, with its place in names. If a segment cannot be read, it returns that one with the error.
func (r *segmentReader) read(ctx context.Context, names []segmentName, visit func(int, *loaded) error) (failed segmentName, _ error) {
	share := int64(fetchAheadBytes / r.Parallel)
	for first := 0; first < len(names); first += r.Parallel {
		fetched := make([][]byte, min(r.Parallel, len(names)-first))
		problems := make([]error, len(fetched))
		err := each(ctx, len(fetched), len(fetched), func(ctx context.Context, i int) error {
			fetched[i], problems[i] = getSegment(ctx, r.target, names[first+i], 0, share) // the earlier segments still count
			return nil
		})
		if err != nil {
			return segmentName{}, err
		}
		for i := range fetched {
			n, b := names[first+i], fetched[i]
			fetched[i] = nil
			l, err := r.complete(ctx, n, b, share, problems[i])
			if err == nil {
				err = r.check(n, l.pages)
			}
			if err != nil {
				return n, err
			}
			if err := visit(first+i, l); err != nil {
				return segmentName{}, err
			}
		}
	}
	return segmentName{}, nil
}

// complete decodes a segment of which at most share bytes were fetched. It counts as damaged only if a second read agrees.
func (r *segmentReader) complete(ctx context.Context, n segmentName, b []byte, share int64, err error) (*loaded, error) {
	if err == nil && int64(len(b)) == share { // the two reads overlap, because S3 refuses a range that begins at the end
		var rest []byte
		rest, err = getSegment(ctx, r.target, n, share-1, maxFileBytes-share+1)
		b = slices.Concat(b[:share-1], rest)
	}
	var s *segment
	if err == nil {
		s, err = decodeSegment(n.String(), b, len(r.base.Partitions))
	}
	if errors.Is(err, ErrDamaged) {
		s, err = readSegment(ctx, r.target, n, len(r.base.Partitions))
	}
	if err != nil {
		return nil, err
	}
	l := &loaded{segmentHeader: s.segmentHeader}
	if r.sealed {
		return l, nil
	}
	unpack := r.base.unpacker(r.SecretKeys)
	if l.pages, err = s.pages(unpack, len(r.base.Partitions)); err == nil {
		l.tokens, err = s.tokens(unpack)
	}
	return l, err
}

// check proves that the pages of a segment continue the earlier ones.
func (r *segmentReader) check(n segmentName, pages []logPage) error {
	seqs := make(map[uint32]uint64, len(pages))
	for _, p := range pages {
		if seq := cmp.Or(seqs[p.partition], r.seqs[p.partition], p.since); seq != p.since {
			return damaged(n.String(), "it continues partition %d after entry %d instead of %d", p.partition, p.since, seq)
		}
		seqs[p.partition] = p.seq
	}
	maps.Copy(r.seqs, seqs)
	return nil
}
