package redis

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/access"
)

// bytes returns the memory of one subscription.
func (t topic) bytes() int { return len(t.name) + 384 }

// check returns an error unless the caller may subscribe to the topic. A channel needs the right to the key of that name. For
// notifications, the right to one of their keys is enough.
func (t topic) check(rights *access.Holder) error {
	if len(t.name) > ring.MaxKeyBytes {
		return limitf("the channel or pattern has %d bytes: give at most %d", len(t.name), ring.MaxKeyBytes)
	}
	err := rights.Read(resp.Bytes(t.name))
	if t.pattern {
		err = rights.List([]byte(t.literal()), nil, nil)
	}
	if err != nil && t.forEvents() {
		keys, _ := t.scope()
		return keys.check(rights)
	}
	return err
}

func topicsOf(call *call) []topic {
	topics := make([]topic, len(call.args)-1)
	for i, name := range call.args[1:] {
		topics[i] = topic{name, call.name[0] == 'p'}
	}
	return topics
}

func (c *conn) subscribe(call *call) resp.Value {
	topics := topicsOf(call)
	for _, t := range topics {
		if err := t.check(call.rights); err != nil {
			return answerOf(c.explain(err))
		}
	}
	c.flush() // the confirmations go to the output directly
	if c.subscriber == nil {
		c.subscriber = c.broker.join(c)
	}
	ctx, cancel := c.command()
	defer cancel()
	held, err := c.broker.holdWatches(ctx, c.subscriber, topics)
	if err == nil {
		err = c.broker.catchUp(ctx, c.subscriber.messages)
	}
	if err == nil {
		err = c.addTopics(call.name, topics, held)
	}
	c.broker.release(held)
	c.leaveBrokerIfIdle()
	if err != nil {
		// Clients such as go-redis ignore the error, and would wait for messages forever. On a new connection, they subscribe again.
		c.closing = c.closing || passing(err)
		return answerOf(err)
	}
	c.Observe(core.NoLatency, false)
	return answered
}

// addTopics subscribes and confirms under the broker's mutex. So no message precedes its confirmation, and none is missed after it.
func (c *conn) addTopics(name string, topics []topic, held []*keyWatch) error {
	h, s := c.broker, c.subscriber
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, joined := h.subscribers[s]; !joined || slices.ContainsFunc(held, func(w *keyWatch) bool { return h.watches[w.scope] != w }) {
		return kverr.New(kverr.Unavailable, "the gateway has stopped receiving messages: subscribe again")
	}
	bytes, added := 0, 0
	for _, t := range topics {
		bytes += t.bytes()
		if h.topicsOf(t.pattern)[t.name] == nil {
			added++
		}
	}
	if len(h.channels)+len(h.patterns)+added > maxTopics {
		return limitf("this gateway has reached its limit of %d subscribed channels and patterns: use fewer, or another gateway", maxTopics)
	}
	if err := c.memory.take(bytes); err != nil {
		return err
	}
	var confirmations []byte
	for _, t := range topics {
		if _, known := s.topics[t]; known {
			c.memory.release(t.bytes())
		} else {
			c.subscribed += t.bytes()
		}
		h.add(s, t)
		confirmations = resp.Push(resp.Bulk(name), resp.Bulk(t.name), resp.Int(len(s.topics))).Append(confirmations, c.protocol)
	}
	c.out.send(confirmations)
	h.counts.notify()
	return nil
}

func (c *conn) unsubscribe(call *call) resp.Value {
	c.flush()
	s := c.subscriber
	if s == nil {
		s = &subscriber{}
	} else {
		// The client still gets the messages that were published before this command. If they cannot arrive, it loses them
		// as it would by disconnecting.
		ctx, cancel := c.command()
		defer cancel()
		if err := c.broker.catchUp(ctx, s.messages); err != nil {
			c.Log.Debug("a Redis client unsubscribes without the last messages", "error", err)
		}
	}
	c.dropTopics(s, call.name, topicsOf(call))
	c.leaveBrokerIfIdle()
	c.Observe(core.NoLatency, false)
	c.closing = c.closing || !c.out.awaitRoom()
	return answered
}

// dropTopics unsubscribes and confirms. Without topics, it drops all channels or all patterns.
func (c *conn) dropTopics(s *subscriber, name string, topics []topic) {
	c.broker.mu.Lock()
	defer c.broker.mu.Unlock()
	if len(topics) == 0 {
		for t := range s.topics {
			if t.pattern == (name[0] == 'p') {
				topics = append(topics, t)
			}
		}
		slices.SortFunc(topics, func(a, b topic) int { return strings.Compare(a.name, b.name) })
	}
	var confirmations []byte
	for _, t := range topics {
		if _, known := s.topics[t]; known {
			c.broker.drop(s, t)
			c.memory.release(t.bytes())
			c.subscribed -= t.bytes()
		}
		confirmations = resp.Push(resp.Bulk(name), resp.Bulk(t.name), resp.Int(len(s.topics))).Append(confirmations, c.protocol)
	}
	if len(topics) == 0 {
		confirmations = resp.Push(resp.Bulk(name), resp.Null, resp.Int(len(s.topics))).Append(nil, c.protocol)
	}
	c.out.send(confirmations)
}

func (c *conn) leaveBrokerIfIdle() {
	if c.subscribed == 0 {
		c.leaveBroker()
	}
}

func (c *conn) leaveBroker() {
	c.broker.leave(c.subscriber)
	c.memory.release(c.subscribed)
	c.subscriber, c.subscribed = nil, 0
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
	if err := c.broker.catchUp(ctx, c.subscriber.messages); err != nil {
		c.Log.Debug("a Redis subscriber gets an answer before earlier messages", "error", err)
	}
}
