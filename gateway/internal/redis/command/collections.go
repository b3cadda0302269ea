package command

import "github.com/kringdb/kring/gateway/internal/redis/resp"

// This file has the commands that are the same for several types of collections.

func lengthCommand(t Type) func(*call) resp.Value {
	return func(c *call) resp.Value { return resp.Int(c.collectionOrEmpty(1, t).count()) }
}

func containsCommand(t Type) func(*call) resp.Value {
	return func(c *call) resp.Value {
		return resp.BoolInt(c.collectionOrEmpty(1, t).members.find(c.args[2]) != nil)
	}
}

func listAllCommand(t Type, kind resp.Kind, columns ...func(*member) resp.Value) func(*call) resp.Value {
	return func(c *call) resp.Value {
		m := c.collectionOrEmpty(1, t).members
		return c.rangeAnswer(kind, m, 0, m.len(), false, columns...)
	}
}

func lookupMember(e *Entry, name string, column func(*member) resp.Value) resp.Value {
	if m := e.members.find(name); m != nil {
		return column(new(m.detachFromPage()))
	}
	return resp.Null
}

func multiLookupCommand(t Type, column func(*member) resp.Value) func(*call) resp.Value {
	return func(c *call) resp.Value {
		e, values := c.collectionOrEmpty(1, t), make([]resp.Value, len(c.args)-2)
		bytes := 0
		for i, name := range withPrefetch(e.members, c.args[2:], 1) {
			values[i] = lookupMember(e, name, column)
			bytes += len(values[i].Text)
			if bytes > c.MaxAnswerBytes {
				c.reserveAnswer(0, bytes)
			}
		}
		return resp.Array(values...)
	}
}

func removeCommand(t Type) func(*call) resp.Value {
	return func(c *call) resp.Value {
		e, removed := c.collectionOrEmpty(1, t), 0
		for _, name := range withPrefetch(e.members, c.args[2:], 1) {
			if e.members.remove(name) {
				removed++
			}
		}
		c.storeIf(removed > 0, 1, e)
		return resp.Int(removed)
	}
}
