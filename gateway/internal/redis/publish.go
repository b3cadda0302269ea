package redis

import (
	"context"
	"crypto/rand"
	"sync"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// Messages travel as versions of messagesKey. Each version is a RESP array: an ID, then channels and messages in turns.
// Every gateway with subscribers watches that key. So all subscribers see one order, also through failovers.
//
// An attempt that uses keys writes its messages in its own transaction. So they have the order of the writes, and exist only
// if the writes do. All other attempts give their messages to the publisher, which joins them.
const (
	messagesTTL         = 10 * time.Second
	maxUnpublishedBytes = 16 << 20
	parcelBytes         = 64 // of the array's header and the ID
)

type message struct{ channel, text string }

func (m message) bytes() int { return resp.BulkSize(len(m.channel)) + resp.BulkSize(len(m.text)) }

// parcel is one version of messagesKey.
type parcel struct {
	texts []string // as stored
	bytes int

	// counted is closed when counts has the number of this gateway's receivers for each message. It is nil if none had any.
	counted chan struct{}
	counts  []int
}

func newParcel() *parcel { return &parcel{texts: []string{rand.Text()}, bytes: parcelBytes} }

// add appends messages, and returns the receipt of the first.
func (p *parcel) add(messages []message) receipt {
	first := receipt{p, len(p.texts) / 2}
	for _, m := range messages {
		p.texts, p.bytes = append(p.texts, m.channel, m.text), p.bytes+m.bytes()
	}
	return first
}

// receipt names a message in its parcel.
type receipt struct {
	*parcel
	index int
}

// send passes the operation that stores a parcel to write. Meanwhile, the broker waits for the parcel to count its receivers.
func (b *broker) send(p *parcel, write func(client.Op) error) error {
	b.expect(p)
	err := write(client.Op{
		Kind: client.OpPut, Key: []byte(messagesKey), Value: resp.AppendStrings(make([]byte, 0, p.bytes), p.texts),
		Options: []client.Option{client.TTL(messagesTTL)},
	})
	switch {
	case p.counted == nil:
	case err != nil:
		b.stopExpecting(p)
	default:
		const lateDelivery = time.Second
		time.AfterFunc(lateDelivery, func() { b.stopExpecting(p) })
	}
	return err
}

// publish adds a message to the attempt.
func (at *attempt) publish(t *task, args []string) (resp.Value, error) {
	m := message{args[1], args[2]}
	if len(m.channel) > ring.MaxKeyBytes {
		return resp.Null, limitf("the channel has %d bytes: give at most %d", len(m.channel), ring.MaxKeyBytes)
	}
	if m.bytes()+parcelBytes > at.env.MaxValue {
		return resp.Null, limitf("the message has %d bytes with its channel, and this gateway allows %d (--max-value-bytes)",
			m.bytes()+parcelBytes, at.env.MaxValue)
	}
	bytes := m.bytes()
	if len(at.messages) == 0 {
		bytes += len(messagesKey) + opBytes + parcelBytes
	}
	switch {
	case len(at.messages) == 0 && at.operations() >= at.keyLimit:
		return resp.Null, at.tooManyKeys()
	case at.bytes+bytes > client.MaxAtomicBytes && at.bytes > 0:
		return resp.Null, errTooManyBytes
	}
	if err := at.take(2*m.bytes() + resp.ItemBytes); err != nil { // with its copy in the parcel
		return resp.Null, err
	}
	t.published = len(at.messages) + 1
	at.messages, at.bytes = append(at.messages, m), at.bytes+bytes
	return resp.Int(at.broker.receivers(m.channel)), nil
}

// countReceivers waits until this gateway has delivered the messages of a committed attempt, and corrects the answers of
// PUBLISH. A subscriber may leave as soon as it has a message, and another may have left just before. Only the delivery knows.
func (t *task) countReceivers() {
	r := t.receipt
	if r.parcel == nil || r.counted == nil {
		return
	}
	<-r.counted
	if !t.multi && t.steps[0].name == "publish" {
		t.answer = resp.Int(r.counts[r.index])
	}
}

// publisher writes one parcel at a time. The messages that arrive meanwhile form the next one.
type publisher struct {
	server *Server

	mu      sync.Mutex
	queue   []*shipment
	bytes   int
	running bool
}

// shipment is a parcel in the publisher's queue.
type shipment struct {
	*parcel
	deadline time.Time
	written  chan struct{}
	err      error // valid once written is closed
}

// publish writes messages in one parcel, and returns the receipt of the first.
func (p *publisher) publish(messages []message, bytes int) (receipt, error) {
	p.mu.Lock()
	if p.bytes > maxUnpublishedBytes {
		p.mu.Unlock()
		return receipt{}, kverr.New(kverr.Busy, "too many messages wait to be published: try again")
	}
	if n := len(p.queue); n == 0 || p.queue[n-1].bytes+bytes > int(p.server.Limits.MaxValueBytes) {
		deadline := time.Now().Add(p.server.config.commandTimeout)
		p.queue = append(p.queue, &shipment{parcel: newParcel(), deadline: deadline, written: make(chan struct{})})
		p.bytes += parcelBytes
	}
	last := p.queue[len(p.queue)-1]
	before := last.bytes
	first := last.add(messages)
	p.bytes += last.bytes - before
	if !p.running {
		p.running = true
		go p.run() // the connections wait for its parcels, so it ends with them
	}
	p.mu.Unlock()
	<-last.written
	return first, last.err
}

func (p *publisher) run() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.queue) > 0 {
		next := p.queue[0]
		p.queue[0] = nil
		p.queue = p.queue[1:]
		p.mu.Unlock()
		p.write(next)
		p.mu.Lock()
		p.bytes -= next.bytes
	}
	p.running = false
}

func (p *publisher) write(next *shipment) {
	defer close(next.written)
	s := p.server
	ctx, cancel := context.WithDeadline(s.ctx, next.deadline)
	defer cancel()
	next.err = s.broker.send(next.parcel, func(op client.Op) error {
		_, err := s.Client.Put(ctx, op.Key, op.Value, op.Options...)
		return err
	})
}
