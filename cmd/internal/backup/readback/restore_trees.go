package readback

import (
	"context"
	"fmt"
	"sync"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/internal/tree"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// A large collection of Redis is a head at the user's key, and pages under another prefix. A restore selects the heads. It then
// sends each tree as parts, for which the gateway chooses a new name. So a key has the backup's collection or its own, and never
// a mixture.

// forest has the trees of a restore that have pages.
type forest struct {
	mu    sync.Mutex
	heads map[tree.Name][]sapling // a tree has one head, but a client can store copies of it
}

// sapling is a tree whose pages are still to be sent.
type sapling struct {
	head  *record // with its new key
	from  string  // its key in the backup
	marks []uint64
}

// keep reports whether a record is the head of pages, and then keeps it. from is its key in the backup.
func (f *forest) keep(rec *record, from []byte) bool {
	if !tree.IsHead(rec.GetAttributes().GetContentType()) {
		return false
	}
	head, ok := tree.ParseHead(string(rec.Value))
	if !ok {
		return false
	}
	if !head.HasPages() {
		head.Name = ""
		rec.Value = head.Encode()
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.heads == nil {
		f.heads = map[tree.Name][]sapling{}
	}
	f.heads[head.Name] = append(f.heads[head.Name], sapling{head: rec, from: string(from)})
	return true
}

// plant restores the trees whose heads the loader has kept.
func (l *loader) plant(ctx context.Context) error {
	if len(l.forest.heads) == 0 {
		return nil
	}
	trees, err := l.readAnchors(ctx)
	if err != nil {
		return err
	}
	pages, err := l.newReader(ctx, []byte(ownkeys.Pages))
	if err != nil {
		return err
	}
	err = archive.InParallel(ctx, l.Parallel, len(pages.layers), func(ctx context.Context, id int) error {
		var current *planting
		err := pages.walk(ctx, id, func(rec *record) error {
			name, number, _ := tree.ParseKey(string(rec.Key))
			if current == nil || current.name != name {
				if err := current.finish(); err != nil {
					return err
				}
				current = l.begin(ctx, name, trees[name])
			}
			return current.add(tree.Entry{Number: number, Page: string(rec.Value)})
		})
		if err != nil {
			return err
		}
		return current.finish()
	})
	for _, heads := range l.forest.heads {
		for i := 0; err == nil && i < len(heads); i++ {
			if heads[i].head != nil {
				l.result.omit("the Redis collection %.100q: it was damaged when the backup was taken", heads[i].from)
			}
		}
	}
	return err
}

// readAnchors returns the trees that their anchors confirm, with their marks.
func (l *loader) readAnchors(ctx context.Context) (map[tree.Name]*sapling, error) {
	anchors, err := l.newReader(ctx, []byte(ownkeys.Anchors))
	if err != nil {
		return nil, err
	}
	trees := map[tree.Name]*sapling{}
	return trees, archive.InParallel(ctx, l.Parallel, len(anchors.layers), func(ctx context.Context, id int) error {
		return anchors.walk(ctx, id, func(rec *record) error {
			name, number, _ := tree.ParseKey(string(rec.Key))
			anchor, _ := tree.ParseAnchor(string(rec.Value))
			l.forest.mu.Lock()
			defer l.forest.mu.Unlock()
			if number != 0 && trees[name] != nil { // an anchor precedes its marks
				trees[name].marks = append(trees[name].marks, number)
			}
			for i := range l.forest.heads[name] {
				if s := &l.forest.heads[name][i]; number == 0 && s.from == anchor.Key {
					trees[name] = s
				}
			}
			return nil
		})
	})
}

// planting sends the parts of one tree.
type planting struct {
	*sapling // nil: the restore does not include the tree
	name     tree.Name
	loader   *loader
	packer   tree.Packer
	existed  bool
}

func (l *loader) begin(ctx context.Context, name tree.Name, s *sapling) *planting {
	const partBytes = 256 << 10
	p := &planting{sapling: s, name: name, loader: l}
	p.packer = tree.Packer{MaxBytes: partBytes, Send: func(contentType string, part []byte) error {
		attributes := new(kringv1.Attributes)
		if contentType == tree.LastPartType {
			attributes = s.head.Attributes
		}
		attributes.ContentType = contentType
		err := l.deliver(ctx, []*record{{Key: s.head.Key, Value: part, Attributes: attributes}}, false, func(_, existed int64) {
			p.existed = p.existed || existed > 0
		})
		if err != nil {
			return fmt.Errorf("the Redis collection %.100q: %w", s.head.Key, err)
		}
		return nil
	}}
	return p
}

func (p *planting) add(e tree.Entry) error {
	if p.sapling == nil || p.existed {
		return nil
	}
	return p.packer.Add(e)
}

// finish sends the head. p may be nil.
func (p *planting) finish() error {
	if p == nil || p.sapling == nil {
		return nil
	}
	for _, number := range p.marks {
		if err := p.add(tree.Entry{Kind: tree.MarkPage, Number: number}); err != nil {
			return err
		}
	}
	if !p.existed {
		if err := p.packer.Finish(p.head.Attributes.ContentType, string(p.head.Value)); err != nil {
			return err
		}
	}
	p.head = nil
	if p.existed {
		p.loader.count(Restored{Kept: 1})
	} else {
		p.loader.count(Restored{Written: 1})
	}
	return nil
}
