package node

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/node/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// changer requests configurations from the coordinators, as the protocol wants them. A call contains everything that
// was requested since the previous one, except for partitions whose call is still in progress. A newer request for a
// partition replaces a waiting one, so there are never more waiting requests than partitions. changer does not retry
// changes that fail: the protocol requests what it still needs.
type changer struct {
	node *Node
	due  chan struct{} // capacity 1

	mu      sync.Mutex
	waiting map[ring.PartitionID]replica.ChangeRequest
	sent    map[ring.PartitionID]bool // in a call that is in progress
}

const (
	// changeTimeout limits one call, which tries every known coordinator. It is longer than an election of the
	// coordinators.
	changeTimeout = 3 * time.Second
	// changesApart is how long a call waits for the answer to the previous one. On a thin link, that answer can be
	// seconds behind a partition map, while the other direction is free.
	changesApart = 250 * time.Millisecond
)

func newChanger(n *Node) *changer {
	return &changer{
		node: n, due: make(chan struct{}, 1),
		waiting: map[ring.PartitionID]replica.ChangeRequest{}, sent: map[ring.PartitionID]bool{},
	}
}

// add queues the requests whose CanWait equals canWait. It adds all at once, so that they share a call. It may be
// called while any lock is held.
func (c *changer) add(requests []replica.ChangeRequest, canWait bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range requests {
		if r := &requests[i]; r.CanWait == canWait {
			c.waiting[r.Desired.ID] = *r
			wake(c.due)
		}
	}
}

// forget drops the waiting requests that these decisions have outdated. The protocol repeats its requests while a slow
// call is on its way, and sending them again would delay the next ones.
func (c *changer) forget(decided []ring.Partition) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range decided {
		if p := &decided[i]; c.waiting[p.ID].Expected < p.Epoch {
			delete(c.waiting, p.ID)
		}
	}
}

// take removes and returns the requests that may be sent, sorted by partition. The caller must pass them to finish.
func (c *changer) take() []replica.ChangeRequest {
	c.mu.Lock()
	defer c.mu.Unlock()
	batch := make([]replica.ChangeRequest, 0, len(c.waiting))
	for id, r := range c.waiting {
		if !c.sent[id] {
			batch, c.sent[id] = append(batch, r), true
			delete(c.waiting, id)
		}
	}
	slices.SortFunc(batch, func(a, b replica.ChangeRequest) int { return cmp.Compare(a.Desired.ID, b.Desired.ID) })
	return batch
}

// finish lets the next requests of these partitions leave.
func (c *changer) finish(batch []replica.ChangeRequest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range batch {
		delete(c.sent, batch[i].Desired.ID)
	}
	wake(c.due)
}

// run sends the waiting requests until ctx ends.
func (c *changer) run(ctx context.Context) { c.send(ctx, c.ask) }

// send calls ask for each batch. At most changeTimeout / changesApart calls are in progress.
func (c *changer) send(ctx context.Context, ask func(context.Context, []replica.ChangeRequest)) {
	var calls sync.WaitGroup
	defer calls.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.due:
		}
		batch := c.take()
		if len(batch) == 0 {
			continue
		}
		turn, next := context.WithTimeout(ctx, changesApart)
		calls.Go(func() {
			defer next()
			ask(ctx, batch)
			c.finish(batch)
		})
		<-turn.Done()
	}
}

// ask makes one call and passes the decisions to the protocol at once. The partition map would bring them too, but
// later.
func (c *changer) ask(ctx context.Context, batch []replica.ChangeRequest) {
	n := c.node
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	req := &kringv1.ChangePartitionsRequest{ClusterId: n.clusterID(), AskedBy: ringpb.FromReplica(n.self())}
	for i := range batch {
		req.Changes = append(req.Changes, &kringv1.ChangePartitionsRequest_Change{
			ExpectedEpoch: uint64(batch[i].Expected), Desired: ringpb.FromPartition(&batch[i].Desired), Reason: batch[i].Reason,
		})
	}
	n.metrics.changesAsked.Add(float64(len(batch)))
	resp, err := n.coordinators.ChangePartitions(ctx, req)
	if err != nil {
		if ctx.Err() == nil || kverr.CodeOf(ctx.Err()) == kverr.Deadline {
			n.metrics.changeFailures.Inc()
			n.log.Warn("no coordinator takes this node's changes; they are asked again as long as they are needed",
				"changes", len(batch), "first", batch[0].Reason, "error", err)
		}
		return
	}
	if len(resp.Results) != len(batch) {
		n.log.Error("the coordinators answered other changes than were asked", "asked", len(batch), "answered", len(resp.Results))
		return
	}
	var decided []ring.Partition
	refused := make(map[kverr.Code]*refusals)
	for i, result := range resp.Results {
		if result.Decided != nil {
			decided = append(decided, ringpb.ToPartition(result.Decided))
		}
		if result.Code != 0 {
			note(refused, result, &batch[i])
		}
	}
	n.metrics.changesDecided.Add(float64(len(decided)))
	c.report(ctx, refused)
	n.taking.Lock()
	defer n.taking.Unlock()
	if !n.outdated(resp.TableVersion) {
		n.configure(decided)
	}
}

// refusals are the refused changes of one call that have the same code. They are logged in one line, however many
// partitions there are.
type refusals struct {
	count   int
	first   *replica.ChangeRequest
	message string
}

func note(refused map[kverr.Code]*refusals, result *kringv1.ChangePartitionsResponse_Result, asked *replica.ChangeRequest) {
	r := refused[result.Code]
	if r == nil {
		r = &refusals{first: asked, message: result.Message}
		refused[result.Code] = r
	}
	r.count++
}

// report logs refusals. A stale epoch is normal when several members react to the same failure, so it is logged only at
// debug level.
func (c *changer) report(ctx context.Context, refused map[kverr.Code]*refusals) {
	for code, r := range refused {
		c.node.metrics.changesRefused.WithLabelValues(kverr.Name(code)).Add(float64(r.count))
		level := slog.LevelInfo
		if code == kverr.StaleEpoch {
			level = slog.LevelDebug
		}
		c.node.log.Log(ctx, level, "changes refused by the coordinators", "code", kverr.Name(code), "count", r.count,
			"partition", r.first.Desired.ID, "epoch", r.first.Expected, "asked", r.first.Reason, "answer", r.message)
	}
}
