// Package keyfilter finds the filters that select a key, among many. Nodes and clients use it for watches.
package keyfilter

import (
	"iter"
	"maps"
	"slices"
)

// Filter selects one key, or all keys with a prefix.
type Filter struct {
	Key    string
	Prefix bool
	Values bool // its reader wants the values, too
}

// Index maps filters to values. The zero value is empty.
type Index[T any] struct {
	byFilter map[Filter]T
	shapes   []shape
}

// shape counts the filters that one lookup finds: those that differ only in the bytes of their keys.
type shape struct {
	length  int // the length of the prefixes; -1: whole keys
	values  bool
	filters int
}

// adjustShapeCount adds n to the filters with the shape of f.
func (x *Index[T]) adjustShapeCount(f Filter, n int) {
	length := -1
	if f.Prefix {
		length = len(f.Key)
	}
	i := slices.IndexFunc(x.shapes, func(s shape) bool { return s.length == length && s.values == f.Values })
	if i < 0 {
		x.shapes = append(x.shapes, shape{length, f.Values, n})
	} else {
		x.shapes[i].filters += n
		if x.shapes[i].filters == 0 {
			x.shapes = slices.Delete(x.shapes, i, i+1)
		}
	}
}

// Get returns the value of f.
func (x *Index[T]) Get(f Filter) (value T, ok bool) {
	value, ok = x.byFilter[f]
	return value, ok
}

// Set adds f, or replaces its value.
func (x *Index[T]) Set(f Filter, value T) {
	if x.byFilter == nil {
		x.byFilter = make(map[Filter]T)
	}
	if _, ok := x.byFilter[f]; !ok {
		x.adjustShapeCount(f, 1)
	}
	x.byFilter[f] = value
}

// Delete removes f if it is there.
func (x *Index[T]) Delete(f Filter) {
	if _, ok := x.byFilter[f]; ok {
		delete(x.byFilter, f)
		x.adjustShapeCount(f, -1)
	}
}

// All returns all filters, in no order. The caller may delete filters meanwhile.
func (x *Index[T]) All() iter.Seq2[Filter, T] { return maps.All(x.byFilter) }

// Match calls each with the value of every filter that selects key. It takes one lookup for each length of prefixes.
func (x *Index[T]) Match(key []byte, each func(T)) {
	for _, s := range x.shapes {
		part := key
		if s.length > len(key) {
			continue
		} else if s.length >= 0 {
			part = key[:s.length]
		}
		if value, ok := x.byFilter[Filter{string(part), s.length >= 0, s.values}]; ok {
			each(value)
		}
	}
}
