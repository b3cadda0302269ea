package redis

import (
	"context"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/pubsub"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// This file has the commands for messages and notifications. They check arguments and rights, and package pubsub does the work.

// publish adds a message to the attempt.
func (at *attempt) publish(t *task, args []string) (resp.Value, error) {
	m := pubsub.Message{Channel: args[1], Text: args[2]}
	if len(m.Channel) > ring.MaxKeyBytes {
		return resp.Null, limitf("the channel has %d bytes: give at most %d", len(m.Channel), ring.MaxKeyBytes)
	}
	if m.Bytes()+pubsub.ParcelBytes > at.env.MaxValue {
		return resp.Null, limitf("the message has %d bytes with its channel, and this gateway allows %d (--max-value-bytes)",
			m.Bytes()+pubsub.ParcelBytes, at.env.MaxValue)
	}
	bytes := m.Bytes()
	if len(at.messages) == 0 {
		bytes += len(layout.MessagesKey) + opBytes + pubsub.ParcelBytes
	}
	switch {
	case len(at.messages) == 0 && at.operations() >= at.keyLimit:
		return resp.Null, at.tooManyKeys()
	case at.bytes+bytes > client.MaxAtomicBytes && at.bytes > 0:
		return resp.Null, errTooManyBytes
	}
	if err := at.take(2*m.Bytes() + resp.ItemBytes); err != nil { // with its copy in the parcel
		return resp.Null, err
	}
	t.published = len(at.messages) + 1
	at.messages, at.bytes = append(at.messages, m), at.bytes+bytes
	return resp.Int(at.broker.Receivers(m.Channel)), nil
}

// countReceivers waits until this gateway has delivered the messages of a committed attempt, and corrects the answers of
// PUBLISH. A subscriber may leave as soon as it has a message, and another may have left just before. Only the delivery knows.
func (t *task) countReceivers() {
	if receivers, counted := t.receipt.Await(); counted && !t.multi && t.steps[0].name == "publish" {
		t.answer = resp.Int(receivers)
	}
}

func topicsOf(call *call) []pubsub.Topic {
	topics := make([]pubsub.Topic, len(call.args)-1)
	for i, name := range call.args[1:] {
		topics[i] = pubsub.Topic{Name: name, Pattern: call.name[0] == 'p'}
	}
	return topics
}

// subscriptionMemory is a connection's memory as a pubsub.Memory.
type subscriptionMemory struct{ *core.Charge }

func (m subscriptionMemory) Take(bytes int) error {
	if !m.Try(bytes) { // a subscription lasts, so it must not get the overdraft
		return m.Memory.Full
	}
	return nil
}

func (m subscriptionMemory) Release(bytes int) { m.Add(-bytes) }

func (c *conn) subscribe(call *call) resp.Value {
	topics := topicsOf(call)
	for _, t := range topics {
		if err := t.Check(call.rights); err != nil {
			return answerOf(c.explain(err))
		}
	}
	c.flush() // the confirmations go to the output directly
	if c.subscriber == nil {
		c.subscriber = c.broker.Join(c.out, subscriptionMemory{&c.memory}, c.caller, c.protocol)
	}
	ctx, cancel := c.command()
	defer cancel()
	err := ofRead(c.subscriber.Subscribe(ctx, call.name, topics))
	if c.subscriber.Idle() {
		c.leaveBroker()
	}
	if err != nil {
		// Clients such as go-redis ignore the error, and would wait for messages forever. On a new connection, they subscribe again.
		c.closing = c.closing || passing(err)
		return answerOf(err)
	}
	c.Observe(core.NoLatency, false)
	return answered
}

func (c *conn) unsubscribe(call *call) resp.Value {
	c.flush()
	if s := c.subscriber; s == nil {
		c.broker.UnsubscribeNone(c.out, c.protocol, call.name, topicsOf(call))
	} else {
		// The client still gets the messages that were published before this command. If they cannot arrive, it loses them
		// as it would by disconnecting.
		ctx, cancel := c.command()
		defer cancel()
		if err := s.CatchUp(ctx); err != nil {
			c.Log.Debug("a Redis client unsubscribes without the last messages", "error", err)
		}
		s.Unsubscribe(call.name, topicsOf(call))
		if s.Idle() {
			c.leaveBroker()
		}
	}
	c.Observe(core.NoLatency, false)
	c.closing = c.closing || !c.out.AwaitRoom()
	return answered
}

func (c *conn) leaveBroker() {
	c.subscriber.Leave()
	c.subscriber = nil
}

// deliverEarlierMessages sends a subscriber the messages that were published before its commands arrived. So an answer, such
// as that of PING, never overtakes them. If the messages are late, the commands still run.
func (c *conn) deliverEarlierMessages() {
	const patience = time.Second
	if c.caughtUp {
		return
	}
	c.caughtUp = true
	ctx, cancel := context.WithTimeout(c.ctx, patience)
	defer cancel()
	if err := c.subscriber.CatchUp(ctx); err != nil {
		c.Log.Debug("a Redis subscriber gets an answer before earlier messages", "error", err)
	}
}

func (c *conn) pubsub(call *call) resp.Value {
	switch word, args := call.word(1), call.args[2:]; {
	case word == "numsub":
		return c.numSub(call, args)
	case word == "numpat" && len(args) == 0:
		return resp.Int(len(c.broker.Names(true, "*", call.rights)))
	case word == "channels" && len(args) == 0:
		return resp.Bulks(c.broker.Names(false, "*", call.rights))
	case word == "channels" && len(args) == 1:
		if refusal := command.CheckPattern(args[0]); refusal.Failed() {
			return refusal
		}
		return resp.Bulks(c.broker.Names(false, args[0], call.rights))
	}
	return unknownSubcommand(call.args)
}

func (c *conn) numSub(call *call, channels []string) resp.Value {
	for _, channel := range channels {
		if err := call.rights.Read(resp.Bytes(channel)); err != nil {
			return answerOf(c.explain(err))
		}
	}
	ctx, cancel := c.command()
	defer cancel()
	numbers, err := c.broker.CountSubscribers(ctx, channels)
	if err != nil {
		return answerOf(ofRead(err))
	}
	out := resp.Array()
	for i, channel := range channels {
		out.Items = append(out.Items, resp.Bulk(channel), resp.Int(numbers[i]))
	}
	return out
}

// selectEvents is CONFIG SET of notify-keyspace-events. Applications send it at each start, so any token may set the present value.
func (c *conn) selectEvents(call *call, text string) resp.Value {
	selected, ok := pubsub.ParseSelection(text)
	switch {
	case !ok:
		return resp.Errorf("ERR CONFIG SET failed (possibly related to argument '%s') - Invalid event class character. Use 'Ag$lshzxeKEtmdn'.", pubsub.SettingName)
	case !selected.Supported():
		return answerOf(limitf("Kring sends no events for misses and new keys: leave out the letters m and n"))
	}
	ctx, cancel := c.command()
	defer cancel()
	switch present, err := c.broker.ReadSetting(ctx); {
	case err != nil:
		return answerOf(ofRead(err))
	case present == selected:
		return resp.OK
	case call.rights.Admin() != nil:
		return answerOf(c.explain(call.rights.Admin()))
	case c.level() < ring.NotificationLevel:
		return answerOf(limitf("keyspace notifications need cluster level %d, and this cluster has level %d: once all members run this "+
			"release, run 'kring level raise'", ring.NotificationLevel, c.level()))
	}
	if _, err := c.Client.Put(ctx, []byte(layout.SettingKey), []byte(selected), client.NoDefaultTTL()); err != nil {
		return answerOf(err)
	}
	c.Log.Info("a Redis client has changed the setting "+pubsub.SettingName, "audit", true, "by", c.caller.Name(), "value", string(selected))
	if err := c.broker.AwaitSetting(ctx); err != nil { // a watch that cannot begin disconnects its subscribers
		c.Log.Debug("the setting of keyspace notifications is stored, and not in force yet", "error", err)
	}
	return resp.OK
}
