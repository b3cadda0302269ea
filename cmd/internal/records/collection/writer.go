// Package collection converts between Redis's collections and the values that Kring stores for them: one flat value, or the
// parts of a tree. docs/internals/redis.md describes both. Its memory does not grow with the size of a collection.
package collection

import (
	"slices"
	"time"

	"github.com/kringdb/kring/cmd/internal/records"
	"github.com/kringdb/kring/internal/tree"
)

// A collection is flat within the same bounds as at Redis's port, so that its first change does not convert it.
const (
	maxFlatBytes      = 32 << 10
	maxFlatHashFields = 32 // a hash with up to so many fields is flat while it fits one value
)

// partBytes is the size of the parts of an export, too.
const partBytes = 256 << 10

// Writer makes the records of one collection. The key changes only with the last of them. The caller must close it.
type Writer struct {
	key           string
	maxValueBytes int
	emit          func(records.Record) error

	flatTexts []string // the texts, until the collection becomes a tree
	bytes     int      // the size of their stored form

	items   itemSorter
	builder *tree.Builder // nil: the collection is flat
	packer  tree.Packer
	drained bool
	expires time.Time
}

// NewWriter returns the Writer for a stored key. No value that it makes exceeds what a gateway with maxValue accepts.
func NewWriter(key, kind string, maxValue int, emit func(records.Record) error) *Writer {
	w := &Writer{key: key, maxValueBytes: maxValue, emit: emit, items: itemSorter{kind: kind}, bytes: len("*99999\r\n")}
	if kind == Stream {
		w.beginTree()
	}
	return w
}

func (w *Writer) beginTree() {
	w.packer = tree.Packer{MaxBytes: min(partBytes, w.maxValueBytes), Send: w.send}
	w.builder = tree.NewBuilder(min(tree.PageBytes, w.maxValueBytes), w.packer.Add)
	w.items.emit = w.builder.Add
}

func (w *Writer) send(contentType string, value []byte) error {
	p := records.Put{Key: []byte(w.key), Value: value, ContentType: contentType}
	if contentType != tree.PartType {
		p.Expires = w.expires
	}
	return w.emit(p.Record())
}

// Add adds elements, as Redis lists them: the fields and values of a hash, the members and scores of a sorted set, or the
// elements of a set or list. The number of texts must be a multiple of TextsPerElement.
func (w *Writer) Add(texts []string) error {
	if w.builder == nil {
		for _, text := range texts {
			w.bytes += bulkBytes(text)
		}
		w.flatTexts = append(w.flatTexts, texts...)
		isRecord := w.items.kind == Hash && len(w.flatTexts) <= 2*maxFlatHashFields
		if w.bytes <= w.maxValueBytes && (w.bytes <= maxFlatBytes || isRecord) {
			return nil
		}
		return w.convertToTree()
	}
	for element := range slices.Chunk(texts, TextsPerElement(w.items.kind)) {
		if err := w.items.add(element); err != nil {
			return err
		}
	}
	return nil
}

func (w *Writer) convertToTree() error {
	texts := w.flatTexts
	w.flatTexts = nil
	w.beginTree()
	return w.Add(texts)
}

// AddGroupItem adds an item of a stream's consumer groups, in any order. If a key comes twice, its first item counts.
func (w *Writer) AddGroupItem(item tree.Item) error { return w.items.sorter.Add(item) }

// AddEntry adds an entry of a stream. Entries must come in their order, after all items of groups.
func (w *Writer) AddEntry(item tree.Item) error {
	if err := w.drain(); err != nil {
		return err
	}
	return w.builder.Add(item)
}

func (w *Writer) drain() error {
	if w.drained {
		return nil
	}
	w.drained = true
	return w.items.drain()
}

// Finish emits the remaining records. meta is that of a stream. Any other collection without elements has no records, because
// Redis has no such key.
func (w *Writer) Finish(meta string, expires time.Time) error {
	w.expires = expires
	if w.builder == nil {
		return w.finishFlat()
	}
	if err := w.drain(); err != nil {
		return err
	}
	head, err := w.builder.Finish(w.key, meta)
	if err != nil {
		return err
	}
	return w.packer.Finish(tree.ContentTypePrefix+w.items.kind, string(head))
}

func (w *Writer) finishFlat() error {
	kind := w.items.kind
	if len(w.flatTexts) == 0 {
		return nil
	}
	texts, seen := w.flatTexts[:0], map[string]bool{}
	for element := range slices.Chunk(w.flatTexts, TextsPerElement(kind)) {
		if kind == SortedSet {
			if _, err := parseScore(element[1]); err != nil {
				return err
			}
		}
		if kind == List || !seen[element[0]] { // a scan can return a name twice
			seen[element[0]] = true
			texts = append(texts, element...)
		}
	}
	return w.send(flatPrefix+kind, EncodeArray(texts))
}

// Close removes the temporary files.
func (w *Writer) Close() error { return w.items.sorter.Close() }
