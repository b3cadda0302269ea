package command

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/tree"
)

// This file has consumer groups, and XGROUP.

func init() {
	define("xgroup", -2, updateAccess, xgroup).withSubcommands(map[string]int{"create": -5, "setid": -5, "destroy": 4, "createconsumer": 5, "delconsumer": 5})
}

// unknownCount stands for a number of entries that deletions have made unknown.
const unknownCount = -1

// consumerGroup is an opened consumer group. save stores its changes.
type consumerGroup struct {
	*stream
	name            string
	lastDeliveredID streamID
	entriesRead     int64
	answerBytes     int
}

// group returns a consumer group, or nil. s may be nil.
func (s *stream) group(name string) *consumerGroup {
	if s == nil {
		return nil
	}
	value, found := s.Get("g" + name)
	if !found {
		return nil
	}
	return s.groupOf(tree.Item{Key: "g" + name, Value: value})
}

func (s *stream) groupOf(item tree.Item) *consumerGroup {
	return &consumerGroup{
		stream: s, name: strings.TrimPrefix(item.Key, "g"),
		lastDeliveredID: streamID{unpackUint64(item.Value, 0), unpackUint64(item.Value, 1)}, entriesRead: int64(unpackUint64(item.Value, 2)),
	}
}

func (g *consumerGroup) save() {
	g.Put("g"+g.name, g.lastDeliveredID.key()+packUint64s(uint64(g.entriesRead)))
	g.stream.save()
}

func lengthPrefixed(name string) string { return packUint64s(uint64(len(name))) + name }

// prefix begins the keys of the group's items of one kind.
func (g *consumerGroup) prefix(kind string) string { return kind + lengthPrefixed(g.name) }

func (g *consumerGroup) consumerPrefix(consumer string) string {
	return g.prefix("o") + lengthPrefixed(consumer)
}

// touchConsumer creates a consumer, or renews the time when it was seen. It reports whether the consumer is new.
func (g *consumerGroup) touchConsumer(consumer string) bool {
	return g.Put(g.prefix("c")+consumer, packUint64s(uint64(g.c.NowMillis)))
}

// requireNameLength bounds the name of a group or consumer, which is a part of the key of each pending entry.
func (c *call) requireNameLength(name string) {
	const most = 1024
	if len(name) > most {
		panic(errorReply(fmt.Sprintf("LIMIT the name has %d bytes: give at most %d", len(name), most)))
	}
}

// boundedEntryAnswer is entryAnswer for a command that finds entries one by one, after its first change.
func (g *consumerGroup) boundedEntryAnswer(item tree.Item) resp.Value {
	answer := entryAnswer(item)
	g.answerBytes += answer.Size()
	if g.answerBytes > g.c.MaxAnswerBytes {
		tree.Fail(TooLargeError(fmt.Sprintf("the answer would have more than %d MiB: give a lower COUNT", g.c.MaxAnswerBytes>>20)))
	}
	return answer
}

// hasGapFrom reports whether XDEL may have removed an entry with this ID or a later one.
func (s *stream) hasGapFrom(id streamID) bool {
	return s.length > 0 && s.maxDeletedID != streamID{} && id.compare(s.maxDeletedID) <= 0 && s.firstID().compare(s.maxDeletedID) <= 0
}

// addedUpTo returns how many entries were ever added up to an ID, or unknownCount.
func (s *stream) addedUpTo(id streamID) int64 {
	switch order := id.compare(s.lastID); {
	case s.entriesAdded == 0, order == 0, order < 0 && s.length == 0:
		return s.entriesAdded
	case order > 0 || s.maxDeletedID != streamID{} && s.maxDeletedID.compare(s.firstID()) >= 0:
		return unknownCount
	}
	if order := id.compare(s.firstID()); order <= 0 {
		return s.entriesAdded - int64(s.length) + int64(order) + 1
	}
	return unknownCount
}

// subcommandError is the answer to a subcommand that is unknown, or has wrong options.
func (c *call) subcommandError() errorReply {
	return errorReply(fmt.Sprintf("ERR unknown subcommand or wrong number of arguments for '%.128s'. Try %s HELP.", c.args[1], strings.ToUpper(c.name)))
}

func (c *call) noSuchGroup() errorReply {
	return errorReply("NOGROUP No such consumer group '" + c.args[3] + "' for key name '" + c.args[2] + "'")
}

func xgroup(c *call) resp.Value {
	verb := c.lowerArg(1)
	makes, read := false, int64(unknownCount)
	for i := 5; i < len(c.args); i++ {
		if verb == "create" && c.lowerArg(i) == "mkstream" {
			makes = true
			continue
		}
		require(c.lowerArg(i) == "entriesread" && i+1 < len(c.args), c.subcommandError())
		i++
		read = c.intArg(i)
		require(read >= unknownCount, "ERR value for ENTRIESREAD must be positive or -1")
	}
	s := c.openStream(2)
	require(s != nil || makes, "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM "+
		"option to create an empty stream automatically.")
	g := s.group(c.args[3])
	require(g != nil || verb == "create" || verb == "destroy", c.noSuchGroup())
	switch verb {
	case "create":
		c.createGroup(s, read)
	case "setid":
		g.lastDeliveredID, g.entriesRead = g.lastID, read
		if c.args[4] != "$" {
			require(!strings.HasPrefix(c.args[4], "("), errStreamID)
			g.lastDeliveredID = c.streamBoundArg(4, false)
		}
		g.save()
	case "destroy":
		return resp.BoolInt(g.destroy())
	case "createconsumer":
		return resp.BoolInt(g.createConsumer(c.args[4]))
	case "delconsumer":
		return resp.Int(g.deleteConsumer(c.args[4]))
	}
	return resp.OK
}

func (c *call) createGroup(s *stream, read int64) {
	c.requireNameLength(c.args[3])
	if s == nil {
		s = c.newStream(2)
	}
	g := &consumerGroup{stream: s, name: c.args[3], lastDeliveredID: s.lastID, entriesRead: read}
	if c.args[4] != "$" {
		g.lastDeliveredID = c.streamIDArg(4)
	}
	require(s.group(g.name) == nil, "BUSYGROUP Consumer Group name already exists")
	g.save()
}

// destroy reports whether there was a group. g may be nil.
func (g *consumerGroup) destroy() bool {
	if g == nil {
		return false
	}
	for _, kind := range []string{"c", "o", "p"} {
		g.Remove(g.prefixRange(g.prefix(kind)))
	}
	g.Delete("g" + g.name)
	g.stream.save()
	return true
}

func (g *consumerGroup) createConsumer(name string) bool {
	g.c.requireNameLength(name)
	if _, exists := g.Get(g.prefix("c") + name); exists {
		return false
	}
	g.touchConsumer(name)
	g.save()
	return true
}

// deleteConsumer returns the number of pending entries that the consumer had.
func (g *consumerGroup) deleteConsumer(name string) int {
	from, to := g.prefixRange(g.consumerPrefix(name))
	g.Reserve(g.Weight(from, to))
	owned := slices.Collect(mapSeq(g.Between(from, to, false), func(item tree.Item) string { return g.prefix("p") + idOf(item).key() }))
	g.Remove(from, to)
	g.DeleteAll(owned)
	if g.Delete(g.prefix("c") + name) {
		g.save()
	}
	return len(owned)
}
