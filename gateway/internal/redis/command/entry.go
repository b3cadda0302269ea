package command

import (
	"slices"
	"strconv"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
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
)

var typeNames = [...]string{"string", "hash", "set", "zset", "list"}

// contentTypes mark collections. They are a stored format.
var contentTypes = [...]string{
	"", "application/vnd.kring.hash", "application/vnd.kring.set", "application/vnd.kring.zset", "application/vnd.kring.list",
}

// String returns the name that TYPE answers.
func (t Type) String() string { return typeNames[t] }

// ContentType returns the content type of a collection, or "" for a string.
func (t Type) ContentType() string { return contentTypes[t] }

// TypeOf returns the type of a value with this content type.
func TypeOf(contentType string) Type { return Type(max(slices.Index(contentTypes[:], contentType), 0)) }

// Expiry says when a key ends, in milliseconds. The zero value means never.
type Expiry struct {
	At   int64 // Unix time
	Left int64 // until then
	// Relative says that a command gave Left, and that At is an estimate. The primary's clock then decides the time.
	Relative bool
}

// Entry is the state of a key that exists.
//
// A collection is stored as one value: a RESP array of bulk strings. A hash has fields and values in turns, in the order
// of insertion. A sorted set has members and scores in turns, in the order of scores.
type Entry struct {
	Type   Type
	Expiry Expiry
	// Origin belongs to the caller. A command that changes a key keeps it. An entry that a command creates has none.
	Origin any

	text    string // a string, or the stored form of a collection until a command opens it
	opened  bool
	members members  // of a hash, set or sorted set
	list    []string // of a list
	bytes   int      // of the stored form of list's elements
}

// Stored returns the entry of a stored value.
func Stored(contentType, value string, expiry Expiry, origin any) *Entry {
	return &Entry{Type: TypeOf(contentType), text: value, Expiry: expiry, Origin: origin}
}

func newCollection(t Type) *Entry { return &Entry{Type: t, opened: true, members: members{of: t}} }

// open decodes a collection. It reports whether the stored form is valid: a REST client can store anything.
func (e *Entry) open() bool {
	if e.opened || e.Type == String {
		return true
	}
	texts, ok := resp.ParseStrings(e.text)
	if !ok {
		return false
	}
	if e.Type == List {
		e.setList(texts)
	} else if e.members, ok = decodeMembers(e.Type, texts); !ok {
		return false
	}
	e.opened, e.text = true, ""
	return true
}

func (e *Entry) setList(list []string) { e.list, e.bytes = list, sizeOf(list) }

func sizeOf(texts []string) (bytes int) {
	for _, s := range texts {
		bytes += resp.BulkSize(len(s))
	}
	return bytes
}

// count returns the number of elements of an opened collection.
func (e *Entry) count() int { return len(e.list) + e.members.len() }

// texts returns the number of strings in the stored form of an opened collection.
func (e *Entry) texts() int {
	if e.Type == Hash || e.Type == SortedSet {
		return 2 * e.count()
	}
	return e.count()
}

// Size returns the length of Value.
func (e *Entry) Size() int {
	if !e.opened {
		return len(e.text)
	}
	return len("*\r\n") + len(strconv.Itoa(e.texts())) + e.bytes + e.members.bytes
}

// Value returns the stored form. The caller must not change it.
func (e *Entry) Value() []byte {
	if !e.opened {
		return resp.Bytes(e.text)
	}
	b := make([]byte, 0, e.Size())
	if e.Type == List {
		return resp.AppendStrings(b, e.list)
	}
	b = resp.AppendHeader(b, '*', int64(e.texts()))
	for _, m := range e.members.all() {
		b = resp.AppendBulk(b, m.name)
		if e.Type != Set {
			b = resp.AppendBulk(b, m.value)
		}
	}
	return b
}

// Clone returns a copy that later commands do not change. The copy of nil is nil.
func (e *Entry) Clone() *Entry {
	if e == nil {
		return nil
	}
	c := *e
	c.list, c.members.items, c.members.index = slices.Clone(e.list), slices.Clone(e.members.items), nil
	return &c
}

// MemoryOf estimates the memory of a stored value after a command has opened it.
func MemoryOf(contentType, value string) int {
	const perText = 64 // the string's header, and its share of a member and of the index
	if TypeOf(contentType) == String {
		return len(value)
	}
	digits := 1
	for digits < len(value) && value[digits] != '\r' {
		digits++
	}
	n, _ := resp.ParseInt(value[min(1, len(value)):min(digits, len(value))])
	return len(value) + perText*int(min(max(n, 0), int64(len(value)/resp.BulkSize(0))))
}
