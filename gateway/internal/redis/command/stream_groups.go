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
	define("xgroup", -2, update, xgroup).withSubcommands(map[string]int{"create": -5, "setid": -5, "destroy": 4, "createconsumer": 5, "delconsumer": 5})
}

// unknownCount stands for a number of entries that deletions have made unknown.
const unknownCount = -1

// group is an opened consumer group. save stores its changes.
type group struct {
	*stream
	name      string
	delivered streamID
	read      int64
	answered  int // bytes
}

// group returns a consumer group, or nil. s may be nil.
func (s *stream) group(name string) *group {
	if s == nil {
		return nil
	}
	value, found := s.Get("g" + name)
	if !found {
		return nil
	}
	return s.groupOf(tree.Item{Key: "g" + name, Value: value})
}

func (s *stream) groupOf(item tree.Item) *group {
	return &group{
		stream: s, name: strings.TrimPrefix(item.Key, "g"),
		delivered: streamID{unpacked(item.Value, 0), unpacked(item.Value, 1)}, read: int64(unpacked(item.Value, 2)),
	}
}

func (g *group) save() {
	g.Put("g"+g.name, g.delivered.key()+packed(uint64(g.read)))
	g.stream.save()
}

func withLength(name string) string { return packed(uint64(len(name))) + name }

// prefix begins the keys of the group's items of one kind.
func (g *group) prefix(kind string) string { return kind + withLength(g.name) }

func (g *group) ownedBy(consumer string) string { return g.prefix("o") + withLength(consumer) }

// see creates a consumer, or renews the time when it was seen. It reports whether the consumer is new.
func (g *group) see(consumer string) bool {
	return g.Put(g.prefix("c")+consumer, packed(uint64(g.c.Now)))
}

// requireName bounds the name of a group or consumer, which is a part of the key of each pending entry.
func (c *call) requireName(name string) {
	const most = 1024
	if len(name) > most {
		panic(refusal(fmt.Sprintf("LIMIT the name has %d bytes: give at most %d", len(name), most)))
	}
}

// counted is entryOf for a command that finds entries one by one, after its first change.
func (g *group) counted(item tree.Item) resp.Value {
	answer := entryOf(item)
	g.answered += answer.Size()
	if g.answered > g.c.MaxAnswer {
		tree.Fail(TooLargeError(fmt.Sprintf("the answer would have more than %d MiB: give a lower COUNT", g.c.MaxAnswer>>20)))
	}
	return answer
}

// hasGapFrom reports whether XDEL may have removed an entry with this ID or a later one.
func (s *stream) hasGapFrom(id streamID) bool {
	return s.length > 0 && s.deleted != streamID{} && id.compare(s.deleted) <= 0 && s.first().compare(s.deleted) <= 0
}

// addedUpTo returns how many entries were ever added up to an ID, or unknownCount.
func (s *stream) addedUpTo(id streamID) int64 {
	switch order := id.compare(s.last); {
	case s.added == 0, order == 0, order < 0 && s.length == 0:
		return s.added
	case order > 0 || s.deleted != streamID{} && s.deleted.compare(s.first()) >= 0:
		return unknownCount
	}
	if order := id.compare(s.first()); order <= 0 {
		return s.added - int64(s.length) + int64(order) + 1
	}
	return unknownCount
}

// subcommandError is the answer to a subcommand that is unknown, or has wrong options.
func (c *call) subcommandError() refusal {
	return refusal(fmt.Sprintf("ERR unknown subcommand or wrong number of arguments for '%.128s'. Try %s HELP.", c.args[1], strings.ToUpper(c.name)))
}

func (c *call) noSuchGroup() refusal {
	return refusal("NOGROUP No such consumer group '" + c.args[3] + "' for key name '" + c.args[2] + "'")
}

func xgroup(c *call) resp.Value {
	verb := c.word(1)
	makes, read := false, int64(unknownCount)
	for i := 5; i < len(c.args); i++ {
		if verb == "create" && c.word(i) == "mkstream" {
			makes = true
			continue
		}
		require(c.word(i) == "entriesread" && i+1 < len(c.args), c.subcommandError())
		i++
		read = c.integer(i)
		require(read >= unknownCount, "ERR value for ENTRIESREAD must be positive or -1")
	}
	s := c.stream(2)
	require(s != nil || makes, "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM "+
		"option to create an empty stream automatically.")
	g := s.group(c.args[3])
	require(g != nil || verb == "create" || verb == "destroy", c.noSuchGroup())
	switch verb {
	case "create":
		c.createGroup(s, read)
	case "setid":
		g.delivered, g.read = g.last, read
		if c.args[4] != "$" {
			require(!strings.HasPrefix(c.args[4], "("), errStreamID)
			g.delivered = c.bound(4, false)
		}
		g.save()
	case "destroy":
		return resp.Flag(g.destroy())
	case "createconsumer":
		return resp.Flag(g.createConsumer(c.args[4]))
	case "delconsumer":
		return resp.Int(g.deleteConsumer(c.args[4]))
	}
	return resp.OK
}

func (c *call) createGroup(s *stream, read int64) {
	c.requireName(c.args[3])
	if s == nil {
		s = c.newStream(2)
	}
	g := &group{stream: s, name: c.args[3], delivered: s.last, read: read}
	if c.args[4] != "$" {
		g.delivered = c.id(4)
	}
	require(s.group(g.name) == nil, "BUSYGROUP Consumer Group name already exists")
	g.save()
}

// destroy reports whether there was a group. g may be nil.
func (g *group) destroy() bool {
	if g == nil {
		return false
	}
	for _, kind := range []string{"c", "o", "p"} {
		g.Remove(g.withPrefix(g.prefix(kind)))
	}
	g.Delete("g" + g.name)
	g.stream.save()
	return true
}

func (g *group) createConsumer(name string) bool {
	g.c.requireName(name)
	if _, exists := g.Get(g.prefix("c") + name); exists {
		return false
	}
	g.see(name)
	g.save()
	return true
}

// deleteConsumer returns the number of pending entries that the consumer had.
func (g *group) deleteConsumer(name string) int {
	from, to := g.withPrefix(g.ownedBy(name))
	g.Reserve(g.Weight(from, to))
	owned := slices.Collect(mapped(g.Between(from, to, false), func(item tree.Item) string { return g.prefix("p") + idOf(item).key() }))
	g.Remove(from, to)
	g.DeleteAll(owned)
	if g.Delete(g.prefix("c") + name) {
		g.save()
	}
	return len(owned)
}
