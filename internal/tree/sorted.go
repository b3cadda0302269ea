package tree

import (
	"encoding/binary"
	"math"
)

// This file has the items of Redis's types. They are a stored format.
//
//	list        no key; the value is the element
//	hash        the field, and its value
//	set         the member, and no value
//	sorted set  two items for each member: ByName and ByScore. All of the first kind precede all of the second.
//
// Package command of Redis's port has the items of a stream.

// ByName returns the item that finds the score of a member.
func ByName(name string, score float64) Item {
	return Item{NameKey(name), string(binary.BigEndian.AppendUint64(nil, math.Float64bits(score)))}
}

// NameKey returns the key of ByName.
func NameKey(name string) string { return "n" + name }

// ParseByName is the inverse of ByName.
func ParseByName(item Item) (name string, score float64, ok bool) {
	if len(item.Value) != 8 || item.Key == "" {
		return "", 0, false
	}
	score = math.Float64frombits(binary.BigEndian.Uint64([]byte(item.Value)))
	return item.Key[1:], score, !math.IsNaN(score)
}

// ByScore returns the item that gives a member its rank. -0 has the rank of 0, so the value keeps its sign.
func ByScore(name string, score float64) (item Item) {
	const sign = 1 << 63
	bits := math.Float64bits(score)
	if bits == sign {
		bits, item.Value = 0, "-"
	}
	if bits&sign != 0 {
		bits = ^bits
	} else {
		bits |= sign
	}
	item.Key = string(binary.BigEndian.AppendUint64([]byte{'s'}, bits)) + name
	return item
}

// ParseByScore is the inverse of ByScore.
func ParseByScore(item Item) (name string, score float64, ok bool) {
	const sign = 1 << 63
	if len(item.Key) < 9 || item.Key[0] != 's' {
		return "", 0, false
	}
	bits := binary.BigEndian.Uint64([]byte(item.Key[1:9]))
	switch {
	case item.Value != "":
		bits = sign
	case bits&sign != 0:
		bits &^= sign
	default:
		bits = ^bits
	}
	score = math.Float64frombits(bits)
	return item.Key[9:], score, !math.IsNaN(score)
}
