package readback

import (
	"context"
	"sync/atomic"

	"github.com/maypok86/otter/v2"
	"golang.org/x/sync/semaphore"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/internal/tree"
)

// Small pages of neighbouring partitions lie side by side. They are read in blocks, which saves most requests to S3.
const (
	smallPageBytes  = 16 << 10
	blockBytes      = 128 << 10
	maxCachedBlocks = 256
)

// largePageBytes is the size from which a page must have a large value. Its decoding takes several times its size.
const largePageBytes = 4 << 20

// reader reads the keys with one prefix from one backup. It is safe for concurrent use.
type reader struct {
	target         target.Target
	manifest       *archive.Manifest
	prefix         []byte
	unpack         archive.Unpacker
	layers         [][]layer // the layers of each partition, oldest first
	spool          *spool    // the changes after the backup; nil: none
	blockCache     *otter.Cache[block, []byte]
	largePageSlots *semaphore.Weighted // limits the pages above largePageBytes that are being decoded; nil: any number
}

// layer is one scan, and the log from its beginning up to the next scan.
type layer struct{ scan, log []*archive.Page }

type block struct {
	file   string
	offset int64
}

// newReader reads the indexes of a backup.
func newReader(ctx context.Context, t target.Target, m *archive.Manifest, prefix []byte, o archive.RunOptions) (*reader, error) {
	unpack := m.Unpacker(o.SecretKeys)
	indexes := make([][]archive.Page, len(m.Files))
	err := archive.InParallel(ctx, o.Parallel, len(m.Files), func(ctx context.Context, i int) error {
		f := m.Files[i]
		b, err := t.Get(ctx, f.Name, f.Bytes-f.IndexBytes, f.IndexBytes)
		if err == nil {
			indexes[i], err = archive.DecodeIndex(f, b, len(m.Partitions), unpack)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	r := &reader{target: t, manifest: m, prefix: prefix, unpack: unpack, layers: make([][]layer, len(m.Partitions))}
	for _, index := range indexes {
		for i := range index {
			if err := r.addPage(&index[i]); err != nil {
				return nil, err
			}
		}
	}
	for id, layers := range r.layers {
		if len(layers) == 0 || m.Partitions[id].ScanFrom != nil {
			return nil, archive.Damagef(archive.ManifestName(m.Moment), "it lacks partition %d", id)
		}
	}
	r.blockCache, err = otter.New(&otter.Options[block, []byte]{MaximumSize: maxCachedBlocks})
	return r, err
}

func (r *reader) addPage(p *archive.Page) error {
	layers := r.layers[p.Partition]
	switch {
	case p.Kind == archive.KindFull:
		layers = []layer{{}}
	case len(layers) == 0, p.Kind != archive.KindDelta && p.Kind != archive.KindNext && p.Kind != archive.KindLog:
		return archive.Damagef(p.File, "a page of kind %.20q is not expected at byte %d", p.Kind, p.Offset)
	case p.Kind == archive.KindDelta:
		layers = append(layers, layer{})
	}
	switch last := &layers[len(layers)-1]; {
	case !p.MayHavePrefix(r.prefix):
	case p.Kind == archive.KindLog:
		last.log = append(last.log, p)
	default:
		last.scan = append(last.scan, p)
	}
	r.layers[p.Partition] = layers
	return nil
}

func (r *reader) readPage(ctx context.Context, p *archive.Page) ([]record, error) {
	if r.largePageSlots != nil && p.Bytes > largePageBytes {
		if err := r.largePageSlots.Acquire(ctx, 1); err != nil {
			return nil, err
		}
		defer r.largePageSlots.Release(1)
	}
	if p.Bytes > smallPageBytes {
		b, err := r.target.Get(ctx, p.File, p.Offset, p.Bytes)
		if err != nil {
			return nil, err
		}
		return p.Decode(b, r.unpack)
	}
	within := p.Offset % blockBytes
	b, err := r.blockCache.Get(ctx, block{p.File, p.Offset - within}, otter.LoaderFunc[block, []byte](
		func(ctx context.Context, b block) ([]byte, error) {
			return r.target.Get(ctx, b.file, b.offset, blockBytes+smallPageBytes)
		}))
	if err != nil {
		return nil, err
	}
	if int64(len(b)) < within+p.Bytes {
		return nil, archive.Damagef(p.File, "it is too short")
	}
	return p.Decode(b[within:within+p.Bytes], r.unpack)
}

// countKeys reads and checks all keys. It returns their number in each partition. A large collection is one key: its pages and
// its anchor do not count.
func (r *reader) countKeys(ctx context.Context, o archive.RunOptions, check func(*record) error) ([]int64, error) {
	counts := make([]int64, len(r.layers))
	var done atomic.Int64
	return counts, archive.InParallel(ctx, o.Parallel, len(counts), func(ctx context.Context, i int) error {
		n := int64(0)
		err := r.walk(ctx, i, func(rec *record) error {
			if tree.HiddenPrefixOf(rec.Key) != "" {
				return nil
			}
			n++
			return check(rec)
		})
		counts[i] = n
		o.Progress("checking the backup", done.Add(1), int64(len(counts)))
		return err
	})
}

func sum(counts []int64) (n int64) {
	for _, c := range counts {
		n += c
	}
	return n
}
