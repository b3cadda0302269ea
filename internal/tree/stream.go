package tree

import (
	"encoding/binary"
	"strings"
)

// This file makes the items of a stream for an import. They are a stored format, which package command of Redis's port describes.

// StreamID is the ID of an entry.
type StreamID struct{ Millis, Seq uint64 }

func packUint64s(numbers ...uint64) string {
	b := make([]byte, 0, 8*len(numbers))
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return string(b)
}

func withLength(name string) string { return packUint64s(uint64(len(name))) + name }

// MaxStreamName bounds the name of a consumer group or a consumer.
const MaxStreamName = 1024

// StreamMeta returns Head.Meta. deleted is the highest ID that XDEL has removed.
func StreamMeta(length, added int64, last, deleted StreamID) string {
	return packUint64s(uint64(length), uint64(added), last.Millis, last.Seq, deleted.Millis, deleted.Seq)
}

// StreamEntry returns the item of an entry. fields is a RESP array. Entries follow all other items.
func StreamEntry(id StreamID, fields string) Item {
	return Item{"x" + packUint64s(id.Millis, id.Seq), fields}
}

// IsStreamEntry reports whether an item of a stream is an entry. All others belong to consumer groups.
func IsStreamEntry(item Item) bool { return strings.HasPrefix(item.Key, "x") }

// StreamGroup returns the item of a consumer group. If the number of entries that it has read is unknown, read is -1.
func StreamGroup(group string, delivered StreamID, read int64) Item {
	return Item{"g" + group, packUint64s(delivered.Millis, delivered.Seq, uint64(read))}
}

// StreamConsumer returns the item of a consumer. seen is a Unix time in milliseconds.
func StreamConsumer(group, consumer string, seen int64) Item {
	return Item{"c" + withLength(group) + consumer, packUint64s(uint64(seen))}
}

// StreamPending returns the item of a pending entry. delivered is a Unix time in milliseconds.
func StreamPending(group, consumer string, id StreamID, delivered, deliveries int64) Item {
	return Item{"p" + withLength(group) + packUint64s(id.Millis, id.Seq), packUint64s(uint64(delivered), uint64(deliveries)) + consumer}
}

// StreamOwner returns the item that finds a pending entry by its consumer.
func StreamOwner(group, consumer string, id StreamID) Item {
	return Item{Key: "o" + withLength(group) + withLength(consumer) + packUint64s(id.Millis, id.Seq)}
}

// WithoutStreamTime returns an item of a stream without the time of a consumer or of a pending entry.
func WithoutStreamTime(item Item) Item {
	if strings.HasPrefix(item.Key, "c") || strings.HasPrefix(item.Key, "p") {
		item.Value = item.Value[min(len(item.Value), 8):]
	}
	return item
}
