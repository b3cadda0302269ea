package collection

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strings"

	"github.com/kringdb/kring/cmd/internal/records/spill"
	"github.com/kringdb/kring/internal/tree"
)

// FlatType returns the type of a flat collection with this content type, or "".
func FlatType(contentType string) string {
	if kind, ours := strings.CutPrefix(contentType, flatPrefix); ours && TextsPerElement(kind) > 0 {
		return kind
	}
	return ""
}

// ErrInvalid says that values do not form a collection.
var ErrInvalid = errors.New("the value is no valid Redis collection")

// ReadFlat passes on the items that a flat collection would have as a tree.
func ReadFlat(kind, value string, take func(tree.Item)) (err error) {
	texts, ok := parseArray(value)
	if !ok || len(texts)%TextsPerElement(kind) != 0 {
		return ErrInvalid
	}
	o := itemSorter{kind: kind, emit: func(item tree.Item) error {
		take(item)
		return nil
	}}
	defer func() { err = errors.Join(err, o.sorter.Close()) }()
	for element := range slices.Chunk(texts, TextsPerElement(kind)) {
		if err := o.add(element); err != nil {
			return err
		}
	}
	return o.drain()
}

// PartReader puts trees together from their parts, one tree at a time. An export of a tree that changes has its pages in any
// order, so they wait in a temporary file. The zero value is ready, and the caller must close it.
type PartReader struct {
	pages, index         *spill.File // index has the place of each page, by its number
	pagesEnd             int64
	transferID, nextPart uint64
	anchor               string
}

const (
	indexEntryBytes = 16      // offset, length and checksum
	maxPages        = 1 << 36 // keeps the sparse index within the size that file systems allow
)

// Add takes the next part. A part with the index 0 begins another tree.
func (r *PartReader) Add(part *tree.Part) error {
	switch {
	case part.Index == 0 && r.pagesEnd > 0:
		if err := errors.Join(r.pages.Truncate(0), r.index.Truncate(0)); err != nil {
			return err
		}
		r.pagesEnd = 0
	case part.Index > 0 && (part.TransferID != r.transferID || part.Index != r.nextPart):
		return fmt.Errorf("%w: a part lacks the parts before it", ErrInvalid)
	}
	r.transferID, r.nextPart = part.TransferID, part.Index+1
	for _, e := range part.Entries {
		if e.Kind == tree.StorePage { // the head does not reach the other pages
			if err := r.storePage(e); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *PartReader) storePage(e tree.Entry) (err error) {
	if e.Number >= maxPages {
		return ErrInvalid
	}
	for _, file := range []**spill.File{&r.pages, &r.index} {
		if *file == nil {
			if *file, err = spill.Create(); err != nil {
				return err
			}
		}
	}
	page := []byte(e.Page)
	place := binary.BigEndian.AppendUint64(nil, uint64(r.pagesEnd))
	place = binary.BigEndian.AppendUint32(place, uint32(len(page)))
	place = binary.BigEndian.AppendUint32(place, crc32.ChecksumIEEE(page))
	if _, err = r.pages.WriteAt(page, r.pagesEnd); err == nil {
		_, err = r.index.WriteAt(place, int64(e.Number)*indexEntryBytes)
	}
	r.pagesEnd += int64(len(e.Page)) + 1 // so that an empty page counts, too
	return spill.ExplainError(err)
}

// Items passes on the items of the tree whose last part was added, and returns the meta of its head.
func (r *PartReader) Items(last *tree.Part, take func(tree.Item)) (meta string, err error) {
	const key = "key" // the parts name none
	head, ok := tree.ParseHead(last.Head)
	if !ok {
		return "", ErrInvalid
	}
	r.anchor = string(tree.Anchor{Stamp: head.AnchorStamp, Key: key}.Encode())
	err = tree.Try(func() {
		t := tree.Open(key, last.Head, partHost{r}, tree.PageBytes)
		for item := range t.Between(0, t.Len(), false) {
			take(item)
		}
	})
	return head.Meta, err
}

// Close removes the temporary files.
func (r *PartReader) Close() error { return errors.Join(r.pages.Close(), r.index.Close()) }

// partHost is the tree.Host of a PartReader.
type partHost struct{ *PartReader }

func (partHost) Charge(int, int) error   { return nil }
func (partHost) ReserveMemory(int) error { return nil }

func (h partHost) Read(pages []tree.Page) ([]string, error) {
	values := make([]string, len(pages))
	for i, page := range pages {
		var err error
		switch _, number, _ := tree.ParseKey(page.Key); {
		case number == 0:
			values[i] = h.anchor
		case h.pagesEnd > 0 && number < maxPages:
			values[i], err = h.page(number)
		}
		if err != nil {
			return nil, err
		}
	}
	return values, nil
}

// page returns a page, or "" if no part had it.
func (h partHost) page(number uint64) (string, error) {
	var place [indexEntryBytes]byte
	if _, err := h.index.ReadAt(place[:], int64(number)*indexEntryBytes); err != nil && !errors.Is(err, io.EOF) {
		return "", err
	}
	page := make([]byte, binary.BigEndian.Uint32(place[8:]))
	if _, err := h.pages.ReadAt(page, int64(binary.BigEndian.Uint64(place[:8]))); err != nil {
		return "", err
	}
	// The files are never synced, so nothing else reveals a failed write-back.
	if crc32.ChecksumIEEE(page) != binary.BigEndian.Uint32(place[12:]) {
		return "", errors.New("a temporary file has lost data: check the disk of TMPDIR")
	}
	return string(page), nil
}
