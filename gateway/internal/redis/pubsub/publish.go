package pubsub

import (
	"context"
	"crypto/rand"
	"sync"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// Messages travel as versions of layout.MessagesKey. Each version is a RESP array: an ID, then channels and messages in turns.
// Every gateway with subscribers watches that key. So all subscribers see one order, also through failovers.
//
// An attempt that uses keys writes its messages in its own transaction. So they have the order of the writes, and exist only
// if the writes do. All other attempts give their messages to the publisher, which joins them.
const (
	messagesTTL         = 10 * time.Second
	maxUnpublishedBytes = 16 << 20
	// BatchOverheadBytes is what a stored value has besides its messages: the array's header and the ID.
	BatchOverheadBytes = 64
)

// Message is the arguments of PUBLISH.
type Message struct{ Channel, Text string }

// Bytes returns the stored size of the message.
func (m Message) Bytes() int { return resp.BulkSize(len(m.Channel)) + resp.BulkSize(len(m.Text)) }

// messageBatch is one version of layout.MessagesKey.
type messageBatch struct {
	texts []string // the stored form
	bytes int

	// countsReady is closed when receiverCounts has the number of this gateway's receivers for each message. It is nil
	// if none had any.
	countsReady    chan struct{}
	receiverCounts []int
}

func newMessageBatch() *messageBatch {
	return &messageBatch{texts: []string{rand.Text()}, bytes: BatchOverheadBytes}
}

// add appends messages, and returns the receipt of the first.
func (b *messageBatch) add(messages []Message) Receipt {
	first := Receipt{b, len(b.texts) / 2}
	for _, m := range messages {
		b.texts, b.bytes = append(b.texts, m.Channel, m.Text), b.bytes+m.Bytes()
	}
	return first
}

// Receipt names a message that was sent. The zero Receipt names none.
type Receipt struct {
	batch *messageBatch
	index int
}

// Offset returns the receipt of the nth message after r. That message must have been sent in the same call.
func (r Receipt) Offset(n int) Receipt { return Receipt{r.batch, r.index + n} }

// Await waits until this gateway has delivered the message, and returns the number of its receivers. If no message of
// the batch had a receiver when it was sent, Await returns at once, and counted is false.
func (r Receipt) Await() (receivers int, counted bool) {
	if r.batch == nil || r.batch.countsReady == nil {
		return 0, false
	}
	<-r.batch.countsReady
	return r.batch.receiverCounts[r.index], true
}

// Send passes write the operation that stores messages, so that write can add it to a transaction. Send returns the receipt of the
// first message, and the error of write.
func (b *Broker) Send(messages []Message, write func(client.Op) error) (Receipt, error) {
	first := newMessageBatch().add(messages)
	return first, b.sendBatch(first.batch, write)
}

// sendBatch passes the operation that stores a batch to write. Meanwhile, the broker waits for the batch to count its
// receivers.
func (b *Broker) sendBatch(p *messageBatch, write func(client.Op) error) error {
	b.trackBatch(p)
	err := write(client.Op{
		Kind: client.OpPut, Key: []byte(layout.MessagesKey), Value: resp.AppendStrings(make([]byte, 0, p.bytes), p.texts),
		Options: []client.Option{client.TTL(messagesTTL)},
	})
	switch {
	case p.countsReady == nil:
	case err != nil:
		b.untrackBatch(p)
	default:
		const lateDelivery = time.Second
		time.AfterFunc(lateDelivery, func() { b.untrackBatch(p) })
	}
	return err
}

// publisher writes one batch at a time. The messages that arrive meanwhile form the next one.
type publisher struct {
	broker      *Broker
	queueBudget *admission.Budget // the bytes of queue

	mu      sync.Mutex
	queue   []*queuedBatch
	running bool
}

// queuedBatch is a batch in the publisher's queue.
type queuedBatch struct {
	*messageBatch
	deadline time.Time
	written  chan struct{}
	err      error // valid once written is closed
}

// Publish stores messages in one write, which other callers may share. bytes is at least their stored size. Publish returns the receipt of
// the first message. It fails with kverr.Busy if the caller of ctx gets no room in time.
func (b *Broker) Publish(ctx context.Context, messages []Message, bytes int) (Receipt, error) {
	p := &b.publisher
	room, err := p.queueBudget.Acquire(ctx, admission.Request{Caller: admission.CallerOf(ctx), Cost: bytes})
	if err != nil {
		return Receipt{}, kverr.New(kverr.Busy, "too many messages wait to be published: try again")
	}
	defer room.Release()
	p.mu.Lock()
	if n := len(p.queue); n == 0 || p.queue[n-1].bytes+bytes > b.config.MaxValueBytes {
		deadline := time.Now().Add(b.config.Timeout)
		p.queue = append(p.queue, &queuedBatch{messageBatch: newMessageBatch(), deadline: deadline, written: make(chan struct{})})
	}
	last := p.queue[len(p.queue)-1]
	first := last.add(messages)
	if !p.running {
		p.running = true
		go p.run() // the connections wait for its batches, so it ends with them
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
	}
	p.running = false
}

func (p *publisher) write(next *queuedBatch) {
	defer close(next.written)
	b := p.broker
	ctx, cancel := context.WithDeadline(b.ctx, next.deadline)
	defer cancel()
	next.err = b.sendBatch(next.messageBatch, func(op client.Op) error {
		_, err := b.config.Cluster.Put(ctx, op.Key, op.Value, op.Options...)
		return err
	})
}
