package redis

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kringdb/kring/cmd/internal/records"
	"github.com/kringdb/kring/cmd/internal/records/collection"
	"github.com/kringdb/kring/internal/tree"
)

// readStream reads a stream, and returns the meta of its head. It reads the groups first, so a stream that grows meanwhile has all
// entries that its groups have got. w may be nil.
func (s *scan) readStream(ctx context.Context, w *collection.Writer, k key) (meta string, err error) {
	if err := s.readGroups(ctx, w, k); err != nil {
		return "", err
	}
	var p parser
	answer := s.do(ctx, "xinfo", "stream", k.name)
	info := fieldsOf(p.list(answer.Val(), 0))
	last, deleted, added := p.id(info["last-generated-id"]), tree.StreamID{}, int64(0)
	if info["entries-added"] != nil { // from Redis 7.0 on
		deleted, added = p.id(info["max-deleted-entry-id"]), p.number(info["entries-added"])
	}
	if err := p.err(answer); err != nil {
		return "", err
	}
	if producers, _ := info["pids-tracked"].(int64); producers > 0 {
		return "", unfit("the stream has idempotent producers, and Kring's XADD has no IDMP")
	}
	length := int64(0)
	err = s.eachID(ctx, func(from string, count int) []any { return []any{"xrange", k.name, from, idText(last), "count", count} },
		func(p *parser, id tree.StreamID, entry []any) error {
			fields := collection.Array(p.texts(p.list(entry, 2)[1]))
			length++
			switch {
			case len(fields) > s.MaxValue:
				return unfit(records.TooLarge("the entry "+idText(id), len(fields), s.MaxValue))
			case w == nil:
				return nil
			}
			return local(w.AddEntry(tree.StreamEntry(id, string(fields))))
		})
	return tree.StreamMeta(length, max(added, length), last, deleted), err
}

func idText(id tree.StreamID) string { return fmt.Sprintf("%d-%d", id.Millis, id.Seq) }

// eachID passes on the lists that begin with an ID, from all answers to a command with a range. Before Redis 6.2, a range
// includes its first ID.
func (s *scan) eachID(ctx context.Context, ask func(from string, count int) []any, take func(*parser, tree.StreamID, []any) error) error {
	var from tree.StreamID
	return s.inPieces(ctx, func(count int) []any { return ask(idText(from), count) }, func(answer *redis.Cmd, count int) (end bool, _ error) {
		var p parser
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
		return end, cmp.Or(p.err(answer), s.pace(ctx, len(all)))
	})
}

// group reads one consumer group.
type group struct {
	*scan
	w            *collection.Writer // may be nil
	stream, name string
	consumers    map[string]bool
}

func (s *scan) readGroups(ctx context.Context, w *collection.Writer, k key) error {
	var p parser
	answer := s.do(ctx, "xinfo", "groups", k.name)
	for _, one := range p.list(answer.Val(), 0) {
		info := fieldsOf(p.list(one, 0))
		g := group{scan: s, w: w, stream: k.name, name: p.text(info["name"]), consumers: map[string]bool{}}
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
			return err
		}
	}
	return p.err(answer)
}

// add adds items that have the name of a group or a consumer.
func (g *group) add(name string, items ...tree.Item) error {
	if len(name) > tree.MaxStreamName {
		return unfit(fmt.Sprintf("the name of a group or a consumer has %d bytes, and Kring allows %d", len(name), tree.MaxStreamName))
	}
	for i := 0; g.w != nil && i < len(items); i++ {
		if err := g.w.AddGroupItem(items[i]); err != nil {
			return local(err)
		}
	}
	return nil
}

// since returns the Unix time in milliseconds at which an idle time began. A negative one means that it has always lasted.
func since(idle int64) int64 {
	if idle < 0 {
		return 0
	}
	return max(time.Now().UnixMilli()-idle, 0)
}

func (g *group) readConsumers(ctx context.Context) error {
	var p parser
	answer := g.do(ctx, "xinfo", "consumers", g.stream, g.name)
	for _, one := range p.list(answer.Val(), 0) {
		info := fieldsOf(p.list(one, 0))
		name := p.text(info["name"])
		g.consumers[name] = true
		if err := g.add(name, tree.StreamConsumer(g.name, name, since(p.number(info["idle"])))); err != nil {
			return err
		}
	}
	return p.err(answer)
}

func (g *group) readPending(ctx context.Context, count int64) error {
	if count == 0 {
		return nil
	}
	return g.eachID(ctx, func(from string, count int) []any { return []any{"xpending", g.stream, g.name, from, "+", count} },
		func(p *parser, id tree.StreamID, entry []any) error {
			entry = p.list(entry, 4)
			consumer, delivered := p.text(entry[1]), since(p.number(entry[2]))
			items := []tree.Item{tree.StreamPending(g.name, consumer, id, delivered, p.number(entry[3])), tree.StreamOwner(g.name, consumer, id)}
			if !g.consumers[consumer] { // it is new, or it is the empty name of an entry that XNACK has released
				g.consumers[consumer] = true
				items = append(items, tree.StreamConsumer(g.name, consumer, delivered))
			}
			return g.add(consumer, items...)
		})
}
