package command

import (
	"iter"
	"slices"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

// flatMembers holds a flat hash, set or sorted set.
//
// Most requests decode a collection for one command, so flatMembers does the costly work only on demand. It builds its index
// after several lookups. It drops removed members and sorts when a command needs the order.
type flatMembers struct {
	kind         Type
	items        []member
	index        map[string]int // positions in items; nil: not built
	lookups      int
	removedCount int
	unsorted     bool
	bytes        int // size of the stored form
}

// lookupsWithoutIndex is how many linear searches cost about as much as building the index.
const lookupsWithoutIndex = 16

func decodeMembers(t Type, texts []string) (m *flatMembers, ok bool) {
	step := 2
	if t == Set {
		step = 1
	}
	if len(texts)%step != 0 {
		return nil, false
	}
	m = &flatMembers{kind: t, items: make([]member, len(texts)/step), bytes: encodedSize(texts), unsorted: t == SortedSet}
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
			return nil, false
		}
	}
	return m, true
}

func (m *flatMembers) len() int { return len(m.items) - m.removedCount }

// find returns the member with this name, or nil. The pointer is valid until the next change.
func (m *flatMembers) find(name string) *member {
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
func (m *flatMembers) put(item member) bool {
	m.bytes += m.sizeOf(&item)
	m.unsorted = m.kind == SortedSet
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
func (m *flatMembers) remove(name string) bool {
	item := m.find(name)
	if item != nil {
		m.drop(item)
	}
	return item != nil
}

// drop removes a member that find or all has returned.
func (m *flatMembers) drop(item *member) {
	item.removed = true
	m.removedCount++
	m.bytes -= m.sizeOf(item)
	delete(m.index, item.name)
}

func (m *flatMembers) sizeOf(item *member) int {
	if m.kind == Set {
		return resp.BulkSize(len(item.name))
	}
	return resp.BulkSize(len(item.name)) + resp.BulkSize(len(item.value))
}

// all returns the members in their order. The slice is valid until the next call of put or all.
func (m *flatMembers) all() []member {
	if m.removedCount > 0 {
		m.items = slices.DeleteFunc(m.items, func(item member) bool { return item.removed })
		m.removedCount, m.index, m.lookups = 0, nil, 0
	}
	if m.unsorted && !slices.IsSortedFunc(m.items, compareByScore) {
		slices.SortFunc(m.items, compareByScore)
		m.index, m.lookups = nil, 0
	}
	m.unsorted = false
	return m.items
}

func (m *flatMembers) between(from, to int, reverse bool) iter.Seq[member] {
	return inOrder(m.all()[from:to], reverse)
}

func (m *flatMembers) at(position int) member { return m.all()[position] }

func (m *flatMembers) rank(score float64, name string) int {
	i, _ := slices.BinarySearchFunc(m.all(), member{name: name, score: score}, compareByScore)
	return i
}

func (m *flatMembers) estimateBytes(from, to int) (bytes int) {
	for _, item := range m.all()[from:to] {
		bytes += len(item.name) + len(item.value)
	}
	return bytes
}

func (m *flatMembers) removeRange(from, to int) {
	items := m.all()
	for i := from; i < to; i++ {
		m.drop(&items[i])
	}
}

func (*flatMembers) prefetch([]string) {}
func (*flatMembers) prefetchAt([]int)  {}
