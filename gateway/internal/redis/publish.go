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
const (
	messagesTTL         = 10 * time.Second
	maxUnpublishedBytes = 16 << 20
	parcelBytes         = 64 // of the array's header and the ID
)

type message struct{ channel, text string }

func (m message) bytes() int { return resp.BulkSize(len(m.channel)) + resp.BulkSize(len(m.text)) }

// parcel is one version of messagesKey.
type parcel struct {
	texts    []string // as stored
	bytes    int
	deadline time.Time

	written chan struct{}
	err     error // valid once written is closed
	// counted is closed when counts has the number of this gateway's receivers for each message. It is nil if none had any.
	counted chan struct{}
	counts  []int
}

// receipt names a message in its parcel.
type receipt struct {
	*parcel
	index int
}

// publisher writes one parcel at a time. The messages that arrive meanwhile form the next one.
type publisher struct {
	server *Server

	mu      sync.Mutex
	queue   []*parcel
	bytes   int
	running bool
}

// publish adds a message to a task. The task publishes it once, after its commit.
func (v *view) publish(t *task, args []string) (resp.Value, error) {
	m := message{args[1], args[2]}
	if len(m.channel) > ring.MaxKeyBytes {
		return resp.Errorf("ERR the channel has %d bytes: give at most %d", len(m.channel), ring.MaxKeyBytes), nil
	}
	if m.bytes()+parcelBytes > v.env.MaxValue {
		return resp.Errorf("ERR the message has %d bytes with its channel, and this gateway allows %d (--max-value-bytes)",
			m.bytes()+parcelBytes, v.env.MaxValue), nil
	}
	if err := v.take(m.bytes() + resp.ItemBytes); err != nil {
		return resp.Null, err
	}
	t.messages = append(t.messages, m)
	return resp.Int(v.hub.receivers(m.channel)), nil
}

// enqueueAll publishes the messages of committed tasks.
func (p *publisher) enqueueAll(tasks []*task) {
	for _, t := range tasks {
		for _, m := range t.messages {
			t.receipts = append(t.receipts, p.enqueue(m))
		}
	}
}

func (p *publisher) enqueue(m message) receipt {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.bytes > maxUnpublishedBytes {
		refused := &parcel{written: make(chan struct{}), err: kverr.New(kverr.Busy, "too many messages wait to be published: try again")}
		close(refused.written)
		return receipt{parcel: refused}
	}
	if n := len(p.queue); n == 0 || p.queue[n-1].bytes+m.bytes() > int(p.server.Limits.MaxValueBytes) {
		p.queue = append(p.queue, &parcel{
			texts: []string{rand.Text()}, bytes: parcelBytes, deadline: time.Now().Add(commandTimeout), written: make(chan struct{}),
		})
		p.bytes += parcelBytes
	}
	last := p.queue[len(p.queue)-1]
	last.texts, last.bytes, p.bytes = append(last.texts, m.channel, m.text), last.bytes+m.bytes(), p.bytes+m.bytes()
	if !p.running {
		p.running = true
		go p.run() // the connections wait for its parcels, so it ends with them
	}
	return receipt{last, len(last.texts)/2 - 1}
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

func (p *publisher) write(next *parcel) {
	defer close(next.written)
	s := p.server
	ctx, cancel := context.WithDeadline(s.ctx, next.deadline)
	defer cancel()
	s.hub.expect(next)
	_, next.err = s.Client.Put(ctx, []byte(messagesKey), resp.AppendStrings(make([]byte, 0, next.bytes), next.texts), client.TTL(messagesTTL))
	if next.counted != nil {
		const lateDelivery = time.Second
		time.AfterFunc(lateDelivery, func() { s.hub.stopExpecting(next) })
	}
}

// awaitMessages waits until the task's messages are published, and corrects its answer.
func (t *task) awaitMessages() {
	alone := !t.multi && len(t.receipts) == 1 && t.steps[0].name == "publish"
	for _, r := range t.receipts {
		<-r.written
		switch {
		case r.err != nil && alone:
			t.answer = answerOf(r.err)
		case r.err != nil:
			t.answer = resp.Errorf("%s the writes were applied, but their messages may be lost: %s", codeUncertain, kverr.As(r.err).Message)
		case r.counted != nil:
			// A subscriber may leave as soon as it has the message, and another may have left just before. Only the delivery knows.
			<-r.counted
			if alone {
				t.answer = resp.Int(r.counts[r.index])
			}
		}
	}
}
