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

// pendingTreeSet has the trees of a restore that have pages.
type pendingTreeSet struct {
	mu    sync.Mutex
	heads map[tree.Name][]pendingTree // a tree has one head, but a client can store copies of it
}

// pendingTree is a tree whose pages are still to be sent.
type pendingTree struct {
	head      *record // has its new key
	sourceKey string  // its key in the backup
	marks     []uint64
}

// addIfHead reports whether a record is the head of pages, and then keeps it. from is its key in the backup.
func (s *pendingTreeSet) addIfHead(rec *record, from []byte) bool {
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
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.heads == nil {
		s.heads = map[tree.Name][]pendingTree{}
	}
	s.heads[head.Name] = append(s.heads[head.Name], pendingTree{head: rec, sourceKey: string(from)})
	return true
}

// restoreTrees restores the trees whose heads the loader has kept.
func (l *loader) restoreTrees(ctx context.Context) error {
	if len(l.pendingTrees.heads) == 0 {
		return nil
	}
	trees, err := l.readAnchors(ctx)
	if err != nil {
		return err
	}
	pages, err := l.newReader(ctx, []byte(ownkeys.PagesPrefix))
	if err != nil {
		return err
	}
	err = archive.InParallel(ctx, l.Parallel, len(pages.layers), func(ctx context.Context, id int) error {
		var current *treeUpload
		err := pages.walk(ctx, id, func(rec *record) error {
			name, number, _ := tree.ParseKey(string(rec.Key))
			if current == nil || current.name != name {
				if err := current.finish(); err != nil {
					return err
				}
				current = l.newTreeUpload(ctx, name, trees[name])
			}
			return current.add(tree.Entry{Number: number, Page: string(rec.Value)})
		})
		if err != nil {
			return err
		}
		return current.finish()
	})
	for _, heads := range l.pendingTrees.heads {
		for i := 0; err == nil && i < len(heads); i++ {
			if heads[i].head != nil {
				l.result.addNotRestored("the Redis collection %.100q: it was damaged when the backup was taken", heads[i].sourceKey)
			}
		}
	}
	return err
}

// readAnchors returns the trees that their anchors confirm, with their marks.
func (l *loader) readAnchors(ctx context.Context) (map[tree.Name]*pendingTree, error) {
	anchors, err := l.newReader(ctx, []byte(ownkeys.AnchorsPrefix))
	if err != nil {
		return nil, err
	}
	trees := map[tree.Name]*pendingTree{}
	return trees, archive.InParallel(ctx, l.Parallel, len(anchors.layers), func(ctx context.Context, id int) error {
		return anchors.walk(ctx, id, func(rec *record) error {
			name, number, _ := tree.ParseKey(string(rec.Key))
			anchor, _ := tree.ParseAnchor(string(rec.Value))
			l.pendingTrees.mu.Lock()
			defer l.pendingTrees.mu.Unlock()
			if number != 0 && trees[name] != nil { // an anchor precedes its marks
				trees[name].marks = append(trees[name].marks, number)
			}
			for i := range l.pendingTrees.heads[name] {
				if s := &l.pendingTrees.heads[name][i]; number == 0 && s.sourceKey == anchor.Key {
					trees[name] = s
				}
			}
			return nil
		})
	})
}

// treeUpload sends the parts of one tree.
type treeUpload struct {
	*pendingTree // nil: the restore does not include the tree
	name         tree.Name
	loader       *loader
	packer       tree.Packer
	existed      bool
}

func (l *loader) newTreeUpload(ctx context.Context, name tree.Name, s *pendingTree) *treeUpload {
	const partBytes = 256 << 10
	p := &treeUpload{pendingTree: s, name: name, loader: l}
	p.packer = tree.Packer{MaxBytes: partBytes, Send: func(contentType string, part []byte) error {
		attributes := new(kringv1.Attributes)
		if contentType == tree.LastPartType {
			attributes = s.head.Attributes
		}
		attributes.ContentType = contentType
		err := l.sendUntilAccepted(ctx, []*record{{Key: s.head.Key, Value: part, Attributes: attributes}}, false, func(_, existed int64) {
			p.existed = p.existed || existed > 0
		})
		if err != nil {
			return fmt.Errorf("the Redis collection %.100q: %w", s.head.Key, err)
		}
		return nil
	}}
	return p
}

func (u *treeUpload) add(e tree.Entry) error {
	if u.pendingTree == nil || u.existed {
		return nil
	}
	return u.packer.Add(e)
}

// finish sends the head. u may be nil.
func (u *treeUpload) finish() error {
	if u == nil || u.pendingTree == nil {
		return nil
	}
	for _, number := range u.marks {
		if err := u.add(tree.Entry{Kind: tree.MarkPage, Number: number}); err != nil {
			return err
		}
	}
	if !u.existed {
		if err := u.packer.Finish(u.head.Attributes.ContentType, string(u.head.Value)); err != nil {
			return err
		}
	}
	u.head = nil
	if u.existed {
		u.loader.addToResult(RestoreResult{Kept: 1})
	} else {
		u.loader.addToResult(RestoreResult{Written: 1})
	}
	return nil
}
