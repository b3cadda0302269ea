package tree

import (
	"encoding/binary"
	"math/rand/v2"
)

// A tree travels between clusters as parts. Each is a value for the user's key, so it needs only the right to that key. The
// gateway stores the pages under a new name, and the key changes only with the last part. Exports hold parts, so this is a stored
// format. Its numbers and texts are those of page.go.
//
//	part   format (1), the transfer's ID, the part's index, head, type, entries
//	entry  kind, page number, page
//
// Only the last part has a head, and the name of Redis's type.

// The content types of the parts of a tree.
const (
	PartType     = "application/vnd.kring.part"
	LastPartType = "application/vnd.kring.last-part"
)

// IsPart reports whether a value with this content type is a part.
func IsPart(contentType string) bool { return contentType == PartType || contentType == LastPartType }

// PartFactor times the largest value is the size of the largest part. A page can have three of the longest members as keys.
const PartFactor = 4

// EntryKind says what an Entry does with its page.
type EntryKind uint8

// The kinds of an Entry.
const (
	StorePage  EntryKind = iota
	DeletePage           // deletes a page of an earlier part
	MarkPage             // marks a page as garbage, with the pages below it
)

// Entry concerns one page.
type Entry struct {
	Kind   EntryKind
	Number uint64
	Page   string
}

// Part is a piece of a tree.
type Part struct {
	TransferID, Index uint64
	Head, Type        string
	Entries           []Entry
}

// MaxPartEntries leaves room in a transaction for the head and the anchor.
const MaxPartEntries = 1000

// Encode returns the stored form.
func (p *Part) Encode() []byte {
	b := binary.AppendUvarint(binary.BigEndian.AppendUint64([]byte{headFormat}, p.TransferID), p.Index)
	b = appendText(appendText(b, p.Head), p.Type)
	for _, e := range p.Entries {
		b = appendText(binary.AppendUvarint(append(b, byte(e.Kind)), e.Number), e.Page)
	}
	return b
}

// ParsePart is the inverse of Encode.
func ParsePart(value string) (Part, bool) {
	d := decoder{rest: value}
	format := d.uvarint()
	p := Part{TransferID: d.stamp(), Index: d.uvarint(), Head: d.text(), Type: d.text()}
	for d.rest != "" && len(p.Entries) < MaxPartEntries {
		e := Entry{EntryKind(d.boundedInt(int(MarkPage))), d.uvarint(), d.text()}
		p.Entries, d.failed = append(p.Entries, e), d.failed || e.Number == 0
	}
	return p, format == headFormat && !d.failed && d.rest == ""
}

// Packer collects the entries of one tree into parts.
type Packer struct {
	MaxBytes int // limits a part with several entries
	Send     func(contentType string, part []byte) error

	part    Part
	bytes   int
	numbers map[uint64]bool // a part has each once, because it is one transaction
}

// Add appends an entry. If it does not fit the present part, Add sends that part first.
func (p *Packer) Add(e Entry) error {
	if len(p.part.Entries) == MaxPartEntries || p.numbers[e.Number] || len(p.part.Entries) > 0 && p.bytes+len(e.Page) > p.MaxBytes {
		if err := p.send(PartType); err != nil {
			return err
		}
	}
	if p.numbers == nil {
		p.numbers = map[uint64]bool{}
	}
	p.part.Entries, p.bytes, p.numbers[e.Number] = append(p.part.Entries, e), p.bytes+len(e.Page)+ItemBytes, true
	return nil
}

// Finish sends the last part. contentType is that of the head.
func (p *Packer) Finish(contentType, head string) error {
	if len(p.part.Entries) > 0 && p.bytes+len(head) > p.MaxBytes {
		if err := p.send(PartType); err != nil {
			return err
		}
	}
	p.part.Head, p.part.Type = head, contentType[len(ContentTypePrefix):]
	return p.send(LastPartType)
}

func (p *Packer) send(contentType string) error {
	if p.part.Index == 0 {
		p.part.TransferID = rand.Uint64()
	}
	encoded := p.part.Encode()
	p.part.Index, p.part.Entries, p.bytes, p.numbers = p.part.Index+1, nil, 0, nil
	return p.Send(contentType, encoded)
}
