package tree

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"strconv"
	"strings"

	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/ring"
)

// This file has the names of the stored keys, and the anchor. All are a stored format.

// CollectionTypePrefix begins the content type of every collection. In a flat one, the name of Redis's type follows.
const CollectionTypePrefix = "application/vnd.kring."

// ContentTypePrefix begins the content type of a head. The name of Redis's type follows: hash, set, zset, list or stream.
const ContentTypePrefix = CollectionTypePrefix + "tree."

// IsHead reports whether a value with this content type is the head of a tree.
func IsHead(contentType string) bool { return strings.HasPrefix(contentType, ContentTypePrefix) }

// Name identifies the pages of one tree. It has the form {TAG}ID, and is never used again.
type Name string

// NewName returns a name whose keys are in the partition of key, unless the hash tag of key cannot be repeated.
func NewName(key string) Name {
	const idBytes = 20
	return Name(tagOf(key) + rand.Text()[:idBytes])
}

func tagOf(key string) string {
	const maxTagBytes = 256
	tag := string(ring.HashedPart([]byte(key)))
	if tag == "" || len(tag) > maxTagBytes || strings.Contains(tag, "}") {
		tag = digest(tag)
	}
	return "{" + tag + "}"
}

func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:16])
}

// StagingKey returns the key that has the progress of the parts that arrive for key.
func StagingKey(key string) string {
	return ownkeys.PagesPrefix + tagOf(key) + "staging-" + digest(key)
}

// HiddenPrefixes has the prefixes of all keys that belong to trees, besides the heads, in order.
var HiddenPrefixes = [...]string{ownkeys.PagesPrefix, ownkeys.AnchorsPrefix}

// HiddenPrefixOf returns the member of HiddenPrefixes with which key begins, or "".
func HiddenPrefixOf(key []byte) string {
	for _, prefix := range HiddenPrefixes {
		if len(key) >= len(prefix) && string(key[:len(prefix)]) == prefix {
			return prefix
		}
	}
	return ""
}

// PagePrefix begins the keys of all pages.
func (n Name) PagePrefix() string { return ownkeys.PagesPrefix + string(n) + "/" }

// PageKey returns the key of a page.
func (n Name) PageKey(number uint64) string { return n.PagePrefix() + strconv.FormatUint(number, 10) }

// AnchorKey returns the key of the anchor.
func (n Name) AnchorKey() string { return ownkeys.AnchorsPrefix + string(n) }

// GarbageMarkKey returns the key whose existence says that a page and all pages below it are garbage.
func (n Name) GarbageMarkKey(number uint64) string {
	return n.AnchorKey() + "/" + strconv.FormatUint(number, 10)
}

// ParseKey splits the key of a page, an anchor or a mark. The number of an anchor is 0.
func ParseKey(key string) (name Name, number uint64, ok bool) {
	rest, isPage := strings.CutPrefix(key, ownkeys.PagesPrefix)
	if !isPage {
		if rest, ok = strings.CutPrefix(key, ownkeys.AnchorsPrefix); !ok {
			return "", 0, false
		}
	}
	tag, rest, closed := strings.Cut(rest, "}")
	id, digits, numbered := strings.Cut(rest, "/")
	if !closed || !strings.HasPrefix(tag, "{") || id == "" {
		return "", 0, false
	}
	name = Name(tag + "}" + id)
	if !numbered {
		return name, 0, !isPage
	}
	number, err := strconv.ParseUint(digits, 10, 64)
	return name, number, err == nil && number > 0 && digits[0] != '0'
}

// Anchor says which key owns a tree. A gateway refuses a head at any other key, so a copy of a head reaches no pages. A sweeper
// lists the anchors to find the trees whose head is gone. An empty value in place of an anchor says that a sweeper has begun.
type Anchor struct {
	Stamp uint64
	// ProtectedUntil is a Unix time in milliseconds. Before it, sweepers spare the tree, because its head is still to be written.
	ProtectedUntil int64
	Key            string
}

// Encode returns the stored form.
func (a Anchor) Encode() []byte {
	return append(binary.AppendUvarint(binary.BigEndian.AppendUint64(nil, a.Stamp), uint64(a.ProtectedUntil)), a.Key...)
}

// ParseAnchor is the inverse of Encode.
func ParseAnchor(value string) (Anchor, bool) {
	d := decoder{rest: value}
	a := Anchor{Stamp: d.stamp(), ProtectedUntil: int64(d.uvarint())}
	a.Key = d.rest
	return a, !d.failed && a.Key != ""
}

// StampOf returns the stamp of a stored page or anchor, or 0 if it has none.
func StampOf(value string) uint64 { return (&decoder{rest: value}).stamp() }
