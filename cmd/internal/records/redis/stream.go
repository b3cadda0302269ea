package redis

import (
	"cmp"
	"context"
	"fmt"
	"math"

	"github.com/cespare/xxhash/v2"
	"github.com/redis/go-redis/v9"

	"github.com/kringdb/kring/cmd/internal/records"
	"github.com/kringdb/kring/cmd/internal/records/collection"
	"github.com/kringdb/kring/internal/tree"
)

// readStream reads a stream, and returns the meta of its head. w may be nil.
//
// WATCH misses the changes of a stream's groups and counters. So these are read before and after the entries, and must be the same.
func (s *scan) readStream(ctx context.Context, w *collection.Writer, k key) (meta string, err error) {
	before, err := s.readHead(ctx, w, k)
	if err != nil {
		return "", err
	}
	length, err := s.readEntries(ctx, w, k, before.lastID)
	if err != nil || w == nil {
		return "", err
	}
	after, err := s.readHead(ctx, nil, k)
	if err == nil && after != before {
		err = errKeyChanged
	}
	return tree.StreamMeta(length, max(before.entriesAdded, length), before.lastID, before.maxDeletedID), err
}

// streamHead is the state of a stream without its entries.
type streamHead struct {
	lastID, maxDeletedID tree.StreamID
	entriesAdded         int64
	groupsHash           uint64 // excludes the idle times
}

func (s *scan) readHead(ctx context.Context, w *collection.Writer, k key) (h streamHead, err error) {
	if h.groupsHash, err = s.readGroups(ctx, w, k); err != nil {
		return h, err
	}
	var p replyParser
	answer := s.do(ctx, "xinfo", "stream", k.name)
	info := fieldsOf(p.list(answer.Val(), 0))
	h.lastID = p.id(info["last-generated-id"])
	if info["entries-added"] != nil { // the field exists from Redis 7.0 on
		h.maxDeletedID, h.entriesAdded = p.id(info["max-deleted-entry-id"]), p.number(info["entries-added"])
	}
	if producers, _ := info["pids-tracked"].(int64); producers > 0 {
		return h, unfitError("the stream has idempotent producers, and Kring's XADD has no IDMP")
	}
	return h, p.err(answer)
}

func (s *scan) readEntries(ctx context.Context, w *collection.Writer, k key, last tree.StreamID) (length int64, err error) {
	err = s.eachID(ctx, func(from string, count int) []any { return []any{"xrange", k.name, from, idText(last), "count", count} },
		func(p *replyParser, id tree.StreamID, entry []any) error {
			fields := collection.EncodeArray(p.texts(p.list(entry, 2)[1]))
			length++
			switch {
			case len(fields) > s.MaxValue:
				return unfitError(records.TooLargeReason("the entry "+idText(id), len(fields), s.MaxValue))
			case w == nil:
				return nil
			}
			return wrapLocalError(w.AddEntry(tree.StreamEntry(id, string(fields))))
		})
	return length, err
}

func idText(id tree.StreamID) string { return fmt.Sprintf("%d-%d", id.Millis, id.Seq) }

// eachID passes on the lists that begin with an ID, from all answers to a command with a range. Before Redis 6.2, a range
// includes its first ID.
func (s *scan) eachID(ctx context.Context, ask func(from string, count int) []any, take func(*replyParser, tree.StreamID, []any) error) error {
	var from tree.StreamID
	return s.readInBatches(ctx, func(count int) []any { return ask(idText(from), count) }, func(answer *redis.Cmd, count int) (end bool, _ error) {
		var p replyParser
		all := p.list(answer.Val(), 0)
		for _, one := range all {
			list := p.list(one, 1)
			from = p.id(list[0])
			if err := take(&p, from, list); err != nil {
				return false, err
			}
		}
		end = len(all) < count || from == tree.StreamID{Millis: math.MaxUint64, Seq: math.MaxUint64}
		from.Seq++
		if from.Seq == 0 {
			from.Millis++
		}
		return end, cmp.Or(p.err(answer), s.awaitRateLimit(ctx, len(all)))
	})
}

// groupReader reads one consumer group.
type groupReader struct {
	*scan
	w            *collection.Writer // may be nil
	stream, name string
	consumers    map[string]bool
	hashSum      *uint64 // the sum of the hashes of all items
}

// readGroups returns a hash of all groups.
func (s *scan) readGroups(ctx context.Context, w *collection.Writer, k key) (sum uint64, _ error) {
	var p replyParser
	answer := s.do(ctx, "xinfo", "groups", k.name)
	for _, one := range p.list(answer.Val(), 0) {
		info := fieldsOf(p.list(one, 0))
		g := groupReader{scan: s, w: w, stream: k.name, name: p.text(info["name"]), consumers: map[string]bool{}, hashSum: &sum}
		delivered := p.id(info["last-delivered-id"])
		read, known := info["entries-read"].(int64)
		if !known {
			read = -1
		}
		if p.failed {
			break
		}
		err := g.add(g.name, tree.StreamGroup(g.name, delivered, read))
		if err == nil {
			err = g.readConsumers(ctx)
		}
		if err == nil {
			err = g.readPending(ctx, p.number(info["pending"]))
		}
		if err != nil {
			return 0, err
		}
	}
	return sum, p.err(answer)
}

// add adds items that have the name of a group or a consumer.
func (g *groupReader) add(name string, items ...tree.Item) error {
	if len(name) > tree.MaxStreamName {
		return unfitError(fmt.Sprintf("the name of a group or a consumer has %d bytes, and Kring allows %d", len(name), tree.MaxStreamName))
	}
	for _, item := range items {
		timeless := tree.WithoutStreamTime(item)
		*g.hashSum += xxhash.Sum64String(timeless.Key + "\x00" + timeless.Value)
		if g.w == nil {
			continue
		}
		if err := g.w.AddGroupItem(item); err != nil {
			return wrapLocalError(err)
		}
	}
	return nil
}

// idleStartMillis returns the Unix time in milliseconds at which an idle time began. A negative one means that it has always lasted.
func (s *Source) idleStartMillis(idle int64) int64 {
	if idle < 0 {
		return 0
	}
	return max(s.clusterNow().UnixMilli()-idle, 0)
}

func (g *groupReader) readConsumers(ctx context.Context) error {
	var p replyParser
	answer := g.do(ctx, "xinfo", "consumers", g.stream, g.name)
	for _, one := range p.list(answer.Val(), 0) {
		info := fieldsOf(p.list(one, 0))
		name := p.text(info["name"])
		g.consumers[name] = true
		if err := g.add(name, tree.StreamConsumer(g.name, name, g.idleStartMillis(p.number(info["idle"])))); err != nil {
			return err
		}
	}
	return p.err(answer)
}

func (g *groupReader) readPending(ctx context.Context, count int64) error {
	if count == 0 {
		return nil
	}
	return g.eachID(ctx, func(from string, count int) []any { return []any{"xpending", g.stream, g.name, from, "+", count} },
		func(p *replyParser, id tree.StreamID, entry []any) error {
			entry = p.list(entry, 4)
			consumer, delivered := p.text(entry[1]), g.idleStartMillis(p.number(entry[2]))
			items := []tree.Item{tree.StreamPending(g.name, consumer, id, delivered, p.number(entry[3])), tree.StreamOwner(g.name, consumer, id)}
			if !g.consumers[consumer] { // it is new, or it is the empty name of an entry that XNACK has released
				g.consumers[consumer] = true
				items = append(items, tree.StreamConsumer(g.name, consumer, delivered))
			}
			return g.add(consumer, items...)
		})
}
