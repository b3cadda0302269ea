package command

import "github.com/kringdb/kring/gateway/internal/redis/resp"

// This file has the commands that are the same for several types of collections.

func countOf(t Type) func(*call) resp.Value {
	return func(c *call) resp.Value { return resp.Int(c.collection(1, t).count()) }
}

func contains(t Type) func(*call) resp.Value {
	return func(c *call) resp.Value { return resp.Flag(c.collection(1, t).members.find(c.args[2]) != nil) }
}

func listAll(t Type, kind resp.Kind, columns ...func(*member) resp.Value) func(*call) resp.Value {
	return func(c *call) resp.Value {
		m := c.collection(1, t).members
		return c.list(kind, m, 0, m.len(), false, columns...)
	}
}

func lookUp(e *Entry, name string, column func(*member) resp.Value) resp.Value {
	if m := e.members.find(name); m != nil {
		return column(new(m.detached()))
	}
	return resp.Null
}

func lookUpAll(t Type, column func(*member) resp.Value) func(*call) resp.Value {
	return func(c *call) resp.Value {
		e, values := c.collection(1, t), make([]resp.Value, len(c.args)-2)
		bytes := 0
		for i, name := range expected(e.members, c.args[2:], 1) {
			values[i] = lookUp(e, name, column)
			bytes += len(values[i].Text)
			if bytes > c.MaxAnswer {
				c.reserve(0, bytes)
			}
		}
		return resp.Array(values...)
	}
}

func removeFrom(t Type) func(*call) resp.Value {
	return func(c *call) resp.Value {
		e, removed := c.collection(1, t), 0
		for _, name := range expected(e.members, c.args[2:], 1) {
			if e.members.remove(name) {
				removed++
			}
		}
		c.storeIf(removed > 0, 1, e)
		return resp.Int(removed)
	}
}
