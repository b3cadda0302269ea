package redis

import (
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/gateway/internal/redis/script"
	"github.com/kringdb/kring/proto/kverr"
)

// This file has the commands that change the state of a connection.

func (c *conn) auth(call *call) resp.Value {
	if len(call.args) > 3 {
		return errSyntax
	}
	return c.logIn(call.args[len(call.args)-1]) // a user name has no meaning
}

// logIn makes a token the connection's caller. After a wrong token, the caller stays.
func (c *conn) logIn(secret string) resp.Value {
	caller := c.Caller(secret)
	switch err := caller.CheckToken(); {
	case kverr.CodeOf(err) == kverr.Unauthenticated:
		caller.LogRefusal(err, "protocol", "redis", "from", c.socket.RemoteAddr().String())
		if caller.Anonymous() {
			return resp.Error("WRONGPASS the password is empty: send a token as the password")
		}
		return resp.Error("WRONGPASS " + kverr.As(err).Message)
	case err != nil:
		return errorAnswer(err)
	}
	c.caller, c.authenticated = caller, true
	c.subscriber.Update(c.caller, c.protocol)
	return resp.OK
}

func (c *conn) hello(call *call) resp.Value {
	protocol, name := int64(c.protocol), c.name
	var secret *string
	if len(call.args) > 1 {
		var ok bool
		if protocol, ok = resp.ParseInt(call.args[1]); !ok {
			return resp.Error("ERR Protocol version is not an integer or out of range")
		}
		if protocol != 2 && protocol != 3 {
			return resp.Error("NOPROTO unsupported protocol version")
		}
	}
	for i := 2; i < len(call.args); i++ {
		switch word := call.lowerArg(i); {
		case word == "auth" && i+2 < len(call.args):
			i += 2
			secret = &call.args[i]
		case word == "setname" && i+1 < len(call.args):
			i++
			name = call.args[i]
		default:
			return resp.Errorf("ERR Syntax error in HELLO option '%.128s'", call.args[i])
		}
	}
	if secret != nil {
		if answer := c.logIn(*secret); answer.IsError() {
			return answer
		}
	}
	if err := c.caller.CheckToken(); err != nil {
		return errorAnswer(c.auditAuthError(err))
	}
	if answer := c.setName(name); answer.IsError() {
		return answer
	}
	c.protocol = int(protocol)
	c.subscriber.Update(c.caller, c.protocol)
	role := "replica"
	if c.acceptsWrites() {
		role = "master"
	}
	return resp.Map(
		resp.Bulk("server"), resp.Bulk("redis"), resp.Bulk("version"), resp.Bulk(script.RedisVersion),
		resp.Bulk("proto"), resp.Int(protocol), resp.Bulk("id"), resp.Int(c.id), resp.Bulk("mode"), resp.Bulk("standalone"),
		resp.Bulk("role"), resp.Bulk(role), resp.Bulk("modules"), resp.Array(),
	)
}

func (c *conn) setName(name string) resp.Value {
	const maxBytes = 1024
	if strings.ContainsFunc(name, func(r rune) bool { return r < '!' || r > '~' }) {
		return resp.Error("ERR Client names cannot contain spaces, newlines or special characters.")
	}
	if len(name) > maxBytes {
		return resp.Errorf("LIMIT the name has %d bytes: give at most %d", len(name), maxBytes)
	}
	c.name = name
	return resp.OK
}

func (c *conn) clientCommand(call *call) resp.Value {
	switch word, n := call.lowerArg(1), len(call.args); {
	case word == "setname" && n == 3:
		return c.setName(call.args[2])
	case word == "getname" && n == 2 && c.name == "":
		return resp.Null
	case word == "getname" && n == 2:
		return resp.Bulk(c.name)
	case word == "id" && n == 2:
		return resp.Int(c.id)
	case word == "setinfo" && n == 4:
		return c.setInfo(call)
	case word == "list":
		return c.listClients(call)
	case word == "info" && n == 2:
		c.publishInfo(false)
		return resp.Value{Kind: resp.KindVerbatim, Text: c.formatClientLine(new(c.loadInfo()))}
	case word == "tracking":
		return resp.Error("ERR unknown subcommand 'tracking': Kring sends no invalidations, so turn off the client's cache")
	}
	return unknownSubcommand(call.args)
}

func (c *conn) selectDatabase(call *call) resp.Value {
	db, answer := parseDatabase(call.args[1])
	if !answer.IsError() {
		c.db = db
	}
	return answer
}

func (c *conn) quit(*call) resp.Value {
	c.closing = true
	return resp.OK
}

func (c *conn) reset(*call) resp.Value {
	c.endMulti()
	c.leaveBroker()
	c.caller, c.protocol, c.db, c.name = c.Caller(""), 2, "", ""
	c.authenticated = c.caller.CheckToken() == nil
	return resp.Status("RESET")
}
