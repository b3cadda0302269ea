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
		return resp.Null, limitErrorf("the channel has %d bytes: give at most %d", len(m.Channel), ring.MaxKeyBytes)
	}
	if m.Bytes()+pubsub.BatchOverheadBytes > at.env.MaxValueBytes {
		return resp.Null, limitErrorf("the message has %d bytes with its channel, and this gateway allows %d (--max-value-bytes)",
			m.Bytes()+pubsub.BatchOverheadBytes, at.env.MaxValueBytes)
	}
	bytes := m.Bytes()
	if len(at.messages) == 0 {
		bytes += len(layout.MessagesKey) + opOverheadBytes + pubsub.BatchOverheadBytes
	}
	switch {
	case len(at.messages) == 0 && at.opCount() >= at.keyLimit:
		return resp.Null, at.tooManyKeys()
	case at.txnBytes+bytes > client.MaxAtomicBytes && at.txnBytes > 0:
		return resp.Null, errTooManyBytes
	}
	if err := at.chargeMemory(2*m.Bytes() + resp.ItemOverheadBytes); err != nil { // includes its copy in the batch
		return resp.Null, err
	}
	t.lastMessageNumber = len(at.messages) + 1
	at.messages, at.txnBytes = append(at.messages, m), at.txnBytes+bytes
	return resp.Int(at.broker.ReceiverCount(m.Channel)), nil
}

// countReceivers waits until this gateway has delivered the messages of a committed attempt, and corrects the answers of
// PUBLISH. A subscriber may leave as soon as it has a message, and another may have left just before. Only the delivery knows.
func (t *task) countReceivers() {
	if receivers, counted := t.receipt.Await(); counted && !t.isMulti && t.steps[0].name == "publish" {
		t.answer = resp.Int(receivers)
	}
}

func topicsOf(call *call) []pubsub.Topic {
	topics := make([]pubsub.Topic, len(call.args)-1)
	for i, name := range call.args[1:] {
		topics[i] = pubsub.Topic{Name: name, IsPattern: call.name[0] == 'p'}
	}
	return topics
}

// subscriptionMemory is a connection's memory as a pubsub.Memory.
type subscriptionMemory struct{ *core.MemoryCharge }

func (m subscriptionMemory) Reserve(bytes int) error {
	if !m.TryAdd(bytes) { // a subscription lasts, so it must not get the overdraft
		return m.Memory.ErrFull
	}
	return nil
}

func (m subscriptionMemory) Release(bytes int) { m.Add(-bytes) }

func (c *conn) subscribe(call *call) resp.Value {
	topics := topicsOf(call)
	for _, t := range topics {
		if err := t.Check(call.rights); err != nil {
			return errorAnswer(c.auditAuthError(err))
		}
	}
	c.flush() // the confirmations go to the output directly
	if c.subscriber == nil {
		c.subscriber = c.broker.NewSubscriber(c.out, subscriptionMemory{&c.commandMemory}, c.caller, c.protocol)
	}
	ctx, cancel := c.commandContext()
	defer cancel()
	err := asReadError(c.subscriber.Subscribe(ctx, call.name, topics))
	if c.subscriber.Idle() {
		c.leaveBroker()
	}
	if err != nil {
		// Clients such as go-redis ignore the error, and would wait for messages forever. On a new connection, they subscribe again.
		c.closing = c.closing || isTransient(err)
		return errorAnswer(err)
	}
	c.ObserveLatency(core.NoLatency, false)
	return alreadyAnswered
}

func (c *conn) unsubscribe(call *call) resp.Value {
	c.flush()
	if s := c.subscriber; s == nil {
		c.broker.UnsubscribeNone(c.out, c.protocol, call.name, topicsOf(call))
	} else {
		// The client still gets the messages that were published before this command. If they cannot arrive, it loses them
		// as it would by disconnecting.
		ctx, cancel := c.commandContext()
		defer cancel()
		if err := s.CatchUp(ctx); err != nil {
			c.Log.Debug("a Redis client unsubscribes without the last messages", "error", err)
		}
		s.Unsubscribe(call.name, topicsOf(call))
		if s.Idle() {
			c.leaveBroker()
		}
	}
	c.closing = c.closing || !c.out.AwaitRoom()
	return alreadyAnswered
}

func (c *conn) leaveBroker() {
	c.subscriber.Close()
	c.subscriber = nil
}

// deliverEarlierMessages sends a subscriber the messages that were published before its commands arrived. So an answer, such
// as that of PING, never overtakes them. If the messages are late, the commands still run.
func (c *conn) deliverEarlierMessages() {
	const catchUpTimeout = time.Second
	if c.messagesCaughtUp {
		return
	}
	c.messagesCaughtUp = true
	ctx, cancel := context.WithTimeout(c.ctx, catchUpTimeout)
	defer cancel()
	if err := c.subscriber.CatchUp(ctx); err != nil {
		c.Log.Debug("a Redis subscriber gets an answer before earlier messages", "error", err)
	}
}

func (c *conn) pubsubCommand(call *call) resp.Value {
	switch word, args := call.lowerArg(1), call.args[2:]; {
	case word == "numsub":
		return c.numSub(call, args)
	case word == "numpat" && len(args) == 0:
		return resp.Int(len(c.broker.TopicNames(true, "*", call.rights)))
	case word == "channels" && len(args) == 0:
		return resp.Bulks(c.broker.TopicNames(false, "*", call.rights))
	case word == "channels" && len(args) == 1:
		if refusal := command.CheckPattern(args[0]); refusal.IsError() {
			return refusal
		}
		return resp.Bulks(c.broker.TopicNames(false, args[0], call.rights))
	}
	return unknownSubcommand(call.args)
}

func (c *conn) numSub(call *call, channels []string) resp.Value {
	for _, channel := range channels {
		if err := call.rights.Read(resp.Bytes(channel)); err != nil {
			return errorAnswer(c.auditAuthError(err))
		}
	}
	ctx, cancel := c.commandContext()
	defer cancel()
	numbers, err := c.broker.CountSubscribers(ctx, channels)
	if err != nil {
		return errorAnswer(asReadError(err))
	}
	out := resp.Array()
	for i, channel := range channels {
		out.Items = append(out.Items, resp.Bulk(channel), resp.Int(numbers[i]))
	}
	return out
}

// setKeyspaceEvents is CONFIG SET of notify-keyspace-events. Applications send it at each start, so any token may set the present value.
func (c *conn) setKeyspaceEvents(call *call, text string) resp.Value {
	selected, ok := pubsub.ParseNotifyFlags(text)
	switch {
	case !ok:
		return resp.Errorf("ERR CONFIG SET failed (possibly related to argument '%s') - Invalid event class character. Use 'Ag$lshzxeKEtmdn'.", pubsub.NotifySettingName)
	case !selected.Supported():
		return errorAnswer(limitErrorf("Kring sends no events for misses and new keys: leave out the letters m and n"))
	}
	ctx, cancel := c.commandContext()
	defer cancel()
	switch present, err := c.broker.ReadSetting(ctx); {
	case err != nil:
		return errorAnswer(asReadError(err))
	case present == selected:
		return resp.OK
	case call.rights.Admin() != nil:
		return errorAnswer(c.auditAuthError(call.rights.Admin()))
	}
	if _, err := c.Client.Put(ctx, []byte(layout.NotifySettingKey), []byte(selected), client.NoDefaultTTL()); err != nil {
		return errorAnswer(err)
	}
	c.Log.Info("a Redis client has changed the setting "+pubsub.NotifySettingName, "audit", true, "by", c.caller.TokenName(), "value", string(selected))
	if err := c.broker.AwaitSetting(ctx); err != nil { // a watch that cannot begin disconnects its subscribers
		c.Log.Debug("the setting of keyspace notifications is stored, and not in force yet", "error", err)
	}
	return resp.OK
}
