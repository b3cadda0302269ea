package command

import (
	"slices"
	"strconv"
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/internal/tree"
)

// Type is the type of a key.
type Type uint8

// The types.
const (
	String Type = iota
	Hash
	Set
	SortedSet
	List
	Stream
)

var typeNames = [...]string{"string", "hash", "set", "zset", "list", "stream"}

// contentTypes mark flat collections. They are a stored format.
var contentTypes = [...]string{
	"", "application/vnd.kring.hash", "application/vnd.kring.set", "application/vnd.kring.zset", "application/vnd.kring.list",
}

// String returns the name that TYPE answers.
func (t Type) String() string { return typeNames[t] }

// TypeOf returns the type of a value with this content type.
func TypeOf(contentType string) Type {
	if name, ok := strings.CutPrefix(contentType, tree.ContentTypePrefix); ok {
		return Type(max(slices.Index(typeNames[:], name), 0))
	}
	return Type(max(slices.Index(contentTypes[:], contentType), 0))
}

// Expiry says when a key ends, in milliseconds. The zero value means never.
type Expiry struct {
	AtMillis        int64 // Unix time
	RemainingMillis int64 // the time until AtMillis
	// Relative says that a command gave RemainingMillis, and that AtMillis is an estimate. The primary's clock then
	// decides the time.
	Relative bool
}

// Entry is the state of a key that exists.
//
// A small collection is flat: one value that is a RESP array of bulk strings. A hash has fields and values in turns, in the order
// of insertion. A sorted set has members and scores in turns, in the order of scores. A large collection and a stream are a tree.
type Entry struct {
	Type   Type
	Expiry Expiry
	// StoredAttributes belongs to the caller. A command that changes a key keeps it. An entry that a command creates has none.
	StoredAttributes any

	text         string // a string, or the stored form of a collection until a command opens it
	storedKey    string // the key from which a tree's head was read
	storedSize   int
	paged        bool // it is a tree
	decoded      bool
	valueChanged bool // a command has created or moved it, or has changed more than its expiry

	// These fields are set once a collection is opened.
	members members // set for a hash, set or sorted set
	list    sequence
	tree    *tree.Tree
}

// NewStoredEntry returns the entry of the value that is stored at a key.
func NewStoredEntry(key, contentType, value string, expiry Expiry, origin any) *Entry {
	t := TypeOf(contentType)
	return &Entry{
		Type: t, text: value, Expiry: expiry, StoredAttributes: origin, storedKey: key, storedSize: len(value), paged: t != String && tree.IsHead(contentType),
	}
}

func newCollection(t Type) *Entry {
	if t == List {
		return &Entry{Type: t, decoded: true, list: &flatList{}}
	}
	return &Entry{Type: t, decoded: true, members: &flatMembers{kind: t}}
}

// ContentType returns the content type of a collection, or "" for a string.
func (e *Entry) ContentType() string {
	if e.paged {
		return tree.ContentTypePrefix + e.Type.String()
	}
	return contentTypes[e.Type]
}

// Paged reports whether the entry is a tree. No command on it can be undone. It is false for nil.
func (e *Entry) Paged() bool { return e != nil && e.paged }

// ValueUnchanged reports whether commands have changed at most the expiry of a stored entry. It is false for nil.
func (e *Entry) ValueUnchanged() bool { return e != nil && !e.valueChanged }

// Tree returns the tree of an entry that a command has opened, or nil.
func (e *Entry) Tree() *tree.Tree {
	if e == nil {
		return nil
	}
	return e.tree
}

// open decodes a collection. It reports whether the stored form is valid: a REST client can store anything.
func (e *Entry) open(env *Env) bool {
	switch {
	case e.decoded || e.Type == String:
		return true
	case e.paged:
		e.setTree(tree.Open(e.storedKey, e.text, env.Host, env.PageBytes))
	default:
		texts, ok := resp.ParseStrings(e.text)
		if ok && e.Type == List {
			e.list = &flatList{elements: texts, bytes: encodedSize(texts)}
		} else if ok {
			e.members, ok = decodeMembers(e.Type, texts)
		}
		if !ok {
			return false
		}
	}
	e.decoded, e.text = true, ""
	return true
}

func (e *Entry) setTree(t *tree.Tree) {
	e.tree, e.paged = t, true
	switch e.Type {
	case List:
		e.list = treeList{t}
	case Hash, Set:
		e.members = treeMembers{t}
	case SortedSet:
		e.members = treeSortedSet{t}
	}
}

// shouldBecomeTree reports whether a flat collection should become a tree. A change that makes it smaller never converts it, because
// that change must work on a full disk. A hash with few fields is a record, whose commands mostly need all of it.
func (e *Entry) shouldBecomeTree(env *Env) bool {
	const recordFields = 32
	if e.paged || !e.decoded {
		return false
	}
	most := min(env.MaxValueBytes, maxFlatPages*env.PageBytes)
	if e.Type == Hash && e.count() <= recordFields*env.PageBytes/tree.PageBytes {
		most = env.MaxValueBytes
	}
	size := e.Size()
	tooLarge := size > most && size >= e.storedSize
	knob.MarkIf("redis.page-bytes", tooLarge)
	return tooLarge
}

// maxFlatPages is the size of the largest flat collection, in pages.
const maxFlatPages = 8

// convertToTree makes a flat collection a tree.
func (e *Entry) convertToTree(env *Env) {
	list, members, n := e.list, e.members, e.count()
	e.setTree(tree.New(env.Host, env.PageBytes))
	if e.Type == List {
		e.list.splice(0, 0, slices.Collect(list.between(0, n, false))...)
		return
	}
	for m := range members.between(0, n, false) {
		e.members.put(m)
	}
}

func encodedSize(texts []string) (bytes int) {
	for _, s := range texts {
		bytes += resp.BulkSize(len(s))
	}
	return bytes
}

// count returns the number of elements of an opened collection that is no stream.
func (e *Entry) count() int {
	if e.Type == List {
		return e.list.len()
	}
	return e.members.len()
}

// stringCount returns the number of strings in the stored form of an opened flat collection.
func (e *Entry) stringCount() int {
	if e.Type == Hash || e.Type == SortedSet {
		return 2 * e.count()
	}
	return e.count()
}

// Size returns the length of the stored value. For the head of a tree, it is an upper bound.
func (e *Entry) Size() int {
	switch {
	case !e.decoded:
		return len(e.text)
	case e.paged:
		return e.tree.HeadBytes()
	}
	header := len("*\r\n") + len(strconv.Itoa(e.stringCount()))
	if e.Type == List {
		return header + e.list.(*flatList).bytes
	}
	return header + e.members.(*flatMembers).bytes
}

// Flush returns the value to store at a key, and the other writes of a tree. The caller must not change them.
func (e *Entry) Flush(key string) ([]byte, []tree.Write) {
	switch {
	case !e.decoded:
		return resp.Bytes(e.text), nil
	case e.paged:
		return e.tree.Flush(key)
	}
	b := make([]byte, 0, e.Size())
	if e.Type == List {
		return resp.AppendStrings(b, e.list.(*flatList).elements), nil
	}
	b = resp.AppendHeader(b, '*', int64(e.stringCount()))
	for _, m := range e.members.(*flatMembers).all() {
		b = resp.AppendBulk(b, m.name)
		if e.Type != Set {
			b = resp.AppendBulk(b, m.value)
		}
	}
	return b, nil
}

// Clone returns a copy that later commands do not change. The entry must be no tree. The copy of nil is nil.
func (e *Entry) Clone() *Entry {
	if e == nil {
		return nil
	}
	c := *e
	if l, ok := e.list.(*flatList); ok {
		c.list = &flatList{elements: slices.Clone(l.elements), bytes: l.bytes}
	}
	if m, ok := e.members.(*flatMembers); ok {
		own := *m
		own.items, own.index = slices.Clone(m.items), nil
		c.members = &own
	}
	return &c
}

// EstimateMemory estimates the memory of a stored value after a command has opened it.
func EstimateMemory(contentType, value string) int {
	const perText = 64 // the string's header, and its share of a member and of the index
	switch {
	case TypeOf(contentType) == String:
		return len(value)
	case tree.IsHead(contentType):
		return 3 * len(value)
	}
	digits := 1
	for digits < len(value) && value[digits] != '\r' {
		digits++
	}
	n, _ := resp.ParseInt(value[min(1, len(value)):min(digits, len(value))])
	return len(value) + perText*int(min(max(n, 0), int64(len(value)/resp.BulkSize(0))))
}
