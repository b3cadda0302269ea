package exporter

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/kringdb/kring/cmd/internal/records"
	"github.com/kringdb/kring/cmd/internal/records/spill"
	"github.com/kringdb/kring/internal/tree"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// partBytes is the size of the parts in which a listing sends a large collection.
const partBytes = 256 << 10

// treeCopies gets the large Redis collections that have changed, as they were at a cut.
//
// The log has such a collection's head, but only the pages that have changed. If the head needs others, the export
// reads them after the cut. Their stamps show whether they belong to the head. If one has changed since, the export
// takes another cut. The log then keeps all pages up to date, so a collection that always changes needs only two cuts.
//
// The memory grows by about 50 bytes for each page, which holds some KiB.
type treeCopies struct {
	data    spill.Buffer                  // heads and pages
	pending map[string]span               // by key, the encoded records of the heads whose lines are still missing
	pages   map[tree.Name]map[uint64]span // by number
	wasRead map[tree.Name]bool            // pages also has those that the log lacks
}

func newTreeCopies() *treeCopies {
	return &treeCopies{
		pending: map[string]span{}, pages: map[tree.Name]map[uint64]span{}, wasRead: map[tree.Name]bool{},
	}
}

// span is a place in treeCopies.data.
type span struct{ offset, length int64 }

func (t *treeCopies) store(data []byte) (span, error) {
	s := span{offset: t.data.Len(), length: int64(len(data))}
	_, err := t.data.Write(data)
	return s, err
}

func (t *treeCopies) load(s span) ([]byte, error) {
	data := make([]byte, s.length)
	_, err := t.data.ReadAt(data, s.offset)
	return data, err
}

func (t *treeCopies) close() error { return t.data.Close() }

// discard forgets the heads of a partition whose log was lost, and all pages, which may be of that partition.
func (t *treeCopies) discard(inPartition func(key []byte) bool) {
	maps.DeleteFunc(t.pending, func(key string, _ span) bool { return inPartition([]byte(key)) })
	clear(t.pages)
	clear(t.wasRead)
}

// applyHead takes the new head of a collection from a log.
func (t *treeCopies) applyHead(r *kringv1.BackupRecord, changes *changeSet) error {
	if head, ok := tree.ParseHead(string(r.GetValue())); ok && !head.HasPages() {
		return t.addLines(r, head, changes)
	}
	encoded, err := r.MarshalVT()
	if err != nil {
		return err
	}
	t.pending[string(r.GetKey())], err = t.store(encoded)
	return err
}

// applyPageChange takes the change of a hidden key, and ignores those that are no pages.
func (t *treeCopies) applyPageChange(r *kringv1.BackupRecord) (err error) {
	name, number, ok := tree.ParseKey(string(r.GetKey()))
	if !ok || !bytes.HasPrefix(r.GetKey(), []byte(name.PagePrefix())) {
		return nil
	}
	if r.GetKind() == kringv1.BackupRecord_KIND_DELETED {
		delete(t.pages[name], number)
		if len(t.pages[name]) == 0 {
			t.forget(name)
		}
		return nil
	}
	if t.pages[name] == nil {
		t.pages[name] = map[uint64]span{}
	}
	t.pages[name][number], err = t.store(r.GetValue())
	return err
}

func (t *treeCopies) forget(name tree.Name) {
	delete(t.pages, name)
	delete(t.wasRead, name)
}

// errPageChanged says that a copied page does not belong to the head.
var errPageChanged = errors.New("a page of the collection has changed")

// complete adds the lines of the pending collections to the changes. Those that need another cut stay pending.
func (t *treeCopies) complete(ctx context.Context, f *logFollower, cut *kringv1.BackupPositions) error {
	for key, at := range t.pending {
		encoded, err := t.load(at)
		if err != nil {
			return err
		}
		r := new(kringv1.BackupRecord)
		if err := r.UnmarshalVTUnsafe(encoded); err != nil {
			return err
		}
		head, ok := tree.ParseHead(string(r.GetValue()))
		if !ok {
			return damagedError(key, tree.ErrInvalid)
		}
		err = t.addLines(r, head, f.changes)
		if errors.Is(err, errPageChanged) {
			if t.wasRead[head.Name] { // A gateway omits the changes of a tree while it belongs to another prefix.
				t.forget(head.Name)
			}
			if err := t.readPages(ctx, f.cluster, head.Name, cut); err != nil {
				return err
			}
			err = t.addLines(r, head, f.changes)
		}
		if err == nil {
			delete(t.pending, key)
		} else if !errors.Is(err, errPageChanged) {
			return err
		}
	}
	return nil
}

// readPages copies the pages of a tree that the log has not supplied. They have at least the changes up to the cut.
func (t *treeCopies) readPages(ctx context.Context, c cluster, name tree.Name, cut *kringv1.BackupPositions) error {
	prefix := []byte(name.PagePrefix())
	at := cut.GetPartitions()[ring.PartitionOf(prefix, uint32(len(cut.GetPartitions())))]
	req := &kringv1.ReadPageRequest{
		ClusterId: cut.GetClusterId(), Partition: at.GetPartition(), Until: at.GetSeq(),
		From: []byte(name.PageKey(1)), // the lowest in byte order, too
	}
	t.wasRead[name] = true
	for {
		resp, err := c.ReadPage(ctx, req)
		if err != nil {
			return err
		}
		var page kringv1.BackupRecords
		if err := page.UnmarshalVTUnsafe(resp.GetRecords()); err != nil {
			return err
		}
		for _, r := range page.GetRecords() {
			if !bytes.HasPrefix(r.GetKey(), prefix) {
				return nil
			}
			req.From = slices.Concat(r.GetKey(), []byte{0})
			_, number, _ := tree.ParseKey(string(r.GetKey()))
			if _, known := t.pages[name][number]; known {
				continue
			}
			if err := t.applyPageChange(r); err != nil {
				return err
			}
		}
		if !resp.GetMore() && !resp.GetPostponed() {
			return nil
		}
	}
}

// addLines adds the parts of a collection to the changes, or returns errPageChanged.
func (t *treeCopies) addLines(r *kringv1.BackupRecord, head tree.Head, changes *changeSet) error {
	key, attributes := string(r.GetKey()), r.GetAttributes()
	return changes.addFromLog(r.GetKey(), int64(attributes.GetExpiresUnixMillis()), func(w io.Writer) error {
		packer := tree.Packer{MaxBytes: partBytes, Send: func(contentType string, part []byte) error {
			own := &kringv1.Attributes{ContentType: contentType}
			if contentType == tree.LastPartType {
				own.ContentEncoding, own.Metadata = attributes.GetContentEncoding(), attributes.GetMetadata()
				own.ExpiresUnixMillis = attributes.GetExpiresUnixMillis()
			}
			return writeLine(w, r.GetKey(), part, own)
		}}
		copier := tree.Copier{
			Read: func(pages []tree.Page) ([]string, error) { return t.loadPages(key, head, pages) },
			Emit: func(number uint64, page string) error { return packer.Add(tree.Entry{Number: number, Page: page}) },
		}
		switch complete, err := copier.CopyPass(key, head); {
		case tree.IsMismatch(err):
			return damagedError(key, err)
		case err != nil:
			return err
		case !complete:
			return errPageChanged
		}
		return packer.Finish(attributes.GetContentType(), string(r.GetValue()))
	})
}

// loadPages returns copied pages, with "" for a missing one. The anchor follows from the head.
func (t *treeCopies) loadPages(key string, head tree.Head, pages []tree.Page) ([]string, error) {
	values := make([]string, len(pages))
	for i, page := range pages {
		_, number, _ := tree.ParseKey(page.Key)
		if number == 0 {
			values[i] = string(tree.Anchor{Stamp: head.AnchorStamp, Key: key}.Encode())
			continue
		}
		data, err := t.load(t.pages[head.Name][number])
		if err != nil {
			return nil, err
		}
		values[i] = string(data)
	}
	return values, nil
}

func (t *treeCopies) incompleteError() error {
	keys := slices.Sorted(maps.Keys(t.pending))
	if len(keys) == 0 {
		return errors.New("the export has found no moment whose logs the nodes still have: see kring status")
	}
	return damagedError(keys[0], fmt.Errorf("its pages have not matched in %d attempts", maxCuts))
}

func damagedError(key string, cause error) error {
	return fmt.Errorf("the Redis collection at %s cannot be read (%w): restore it from a backup, or delete it",
		records.KeyName(key), cause)
}
