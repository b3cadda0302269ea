package command

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

// member is a field of a hash, or a member of a set or sorted set.
type member struct {
	name    string
	value   string // of a hash; in a sorted set, the stored form of score
	score   float64
	removed bool
}

// members holds a hash, a set or a sorted set.
//
// Most requests decode a collection for one command, so members does the costly work only on demand. It builds its index
// after several lookups. It drops removed members and sorts when a command needs the order.
type members struct {
	of       Type
	items    []member
	index    map[string]int // positions in items; nil: not built
	lookups  int
	removed  int
	unsorted bool
	bytes    int // of the stored form
}

// lookupsWithoutIndex is how many linear searches cost about as much as building the index.
const lookupsWithoutIndex = 16

func decodeMembers(t Type, texts []string) (m members, ok bool) {
	step := 2
	if t == Set {
		step = 1
	}
	if len(texts)%step != 0 {
		return members{}, false
	}
	m = members{of: t, items: make([]member, len(texts)/step), bytes: sizeOf(texts), unsorted: t == SortedSet}
	for i := range m.items {
		item := &m.items[i]
		item.name = texts[i*step]
		if t != Set {
			item.value = texts[i*step+1]
		}
		if t != SortedSet {
			continue
		}
		if item.score, ok = parseFloat(item.value); !ok {
			return members{}, false
		}
	}
	return m, true
}

func scored(name string, score float64) member {
	return member{name: name, score: score, value: strconv.FormatFloat(score, 'g', -1, 64)}
}

func (m *members) len() int { return len(m.items) - m.removed }

// find returns the member with this name, or nil. The pointer is valid until the next change.
func (m *members) find(name string) *member {
	m.lookups++
	if m.index == nil && m.lookups > lookupsWithoutIndex {
		m.index = make(map[string]int, m.len())
		for i := range m.items {
			if !m.items[i].removed {
				m.index[m.items[i].name] = i
			}
		}
	}
	if m.index != nil {
		if i, ok := m.index[name]; ok {
			return &m.items[i]
		}
		return nil
	}
	for i := range m.items {
		if item := &m.items[i]; item.name == name && !item.removed {
			return item
		}
	}
	return nil
}

// put adds or replaces a member, and reports whether it is new.
func (m *members) put(item member) bool {
	m.bytes += m.sizeOf(&item)
	m.unsorted = m.of == SortedSet
	if old := m.find(item.name); old != nil {
		m.bytes -= m.sizeOf(old)
		*old = item
		return false
	}
	if m.index != nil {
		m.index[item.name] = len(m.items)
	}
	m.items = append(m.items, item)
	return true
}

// remove reports whether the member existed.
func (m *members) remove(name string) bool {
	item := m.find(name)
	if item != nil {
		m.drop(item)
	}
	return item != nil
}

// drop removes a member that find or all has returned.
func (m *members) drop(item *member) {
	item.removed = true
	m.removed++
	m.bytes -= m.sizeOf(item)
	delete(m.index, item.name)
}

func (m *members) sizeOf(item *member) int {
	if m.of == Set {
		return resp.BulkSize(len(item.name))
	}
	return resp.BulkSize(len(item.name)) + resp.BulkSize(len(item.value))
}

// all returns the members in their order. The slice is valid until the next call of put or all.
func (m *members) all() []member {
	if m.removed > 0 {
		m.items = slices.DeleteFunc(m.items, func(item member) bool { return item.removed })
		m.removed, m.index, m.lookups = 0, nil, 0
	}
	if m.unsorted && !slices.IsSortedFunc(m.items, byScore) {
		slices.SortFunc(m.items, byScore)
		m.index, m.lookups = nil, 0
	}
	m.unsorted = false
	return m.items
}

func byScore(a, b member) int {
	if c := cmp.Compare(a.score, b.score); c != 0 {
		return c
	}
	return strings.Compare(a.name, b.name)
}

// nameOf, valueOf and scoreOf are the columns of an answer that lists members.
func nameOf(m *member) resp.Value  { return resp.Bulk(m.name) }
func valueOf(m *member) resp.Value { return resp.Bulk(m.value) }
func scoreOf(m *member) resp.Value { return resp.Double(m.score) }

// listing returns an answer with the columns of each member.
func listing(kind resp.Kind, items []member, columns ...func(*member) resp.Value) resp.Value {
	out := make([]resp.Value, 0, len(items)*len(columns))
	for i := range items {
		for _, column := range columns {
			out = append(out, column(&items[i]))
		}
	}
	return resp.Value{Kind: kind, Items: out}
}
