package node

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/node/internal/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// configChanger requests configurations from the coordinators, as the protocol wants them. A call contains everything that
// was requested since the previous one, except for partitions whose call is still in progress. A newer request for a
// partition replaces a waiting one, so there are never more waiting requests than partitions. configChanger does not
// retry changes that fail: the protocol requests what it still needs.
type configChanger struct {
	node   *Node
	wakeup chan struct{} // capacity 1

	mu       sync.Mutex
	queued   map[ring.PartitionID]replica.ChangeRequest
	inFlight map[ring.PartitionID]bool // partitions in a call that is in progress
}

const (
	// changeTimeout limits one call, which tries every known coordinator. It is longer than an election of the
	// coordinators.
	changeTimeout = 3 * time.Second
	// maxChangeBatchDelay is how long a call waits for the answer to the previous one. On a thin link, that answer can be
	// seconds behind a partition map, while the other direction is free.
	maxChangeBatchDelay = 250 * time.Millisecond
)

func newConfigChanger(n *Node) *configChanger {
	return &configChanger{
		node: n, wakeup: make(chan struct{}, 1),
		queued: map[ring.PartitionID]replica.ChangeRequest{}, inFlight: map[ring.PartitionID]bool{},
	}
}

// add queues the requests whose CanWait equals canWait. It adds all at once, so that they share a call. It may be
// called while any lock is held.
func (c *configChanger) add(requests []replica.ChangeRequest, canWait bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range requests {
		if r := &requests[i]; r.CanWait == canWait {
			c.queued[r.Desired.ID] = *r
			wake(c.wakeup)
		}
	}
}

// dropOutdated drops the waiting requests that these decisions have outdated. The protocol repeats its requests while a slow
// call is on its way, and sending them again would delay the next ones.
func (c *configChanger) dropOutdated(decided []ring.Partition) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range decided {
		if p := &decided[i]; c.queued[p.ID].Expected < p.Epoch {
			delete(c.queued, p.ID)
		}
	}
}

// takeBatch removes and returns the requests that may be sent, sorted by partition. The caller must pass them to
// finishBatch.
func (c *configChanger) takeBatch() []replica.ChangeRequest {
	c.mu.Lock()
	defer c.mu.Unlock()
	batch := make([]replica.ChangeRequest, 0, len(c.queued))
	for id, r := range c.queued {
		if !c.inFlight[id] {
			batch, c.inFlight[id] = append(batch, r), true
			delete(c.queued, id)
		}
	}
	slices.SortFunc(batch, func(a, b replica.ChangeRequest) int { return cmp.Compare(a.Desired.ID, b.Desired.ID) })
	return batch
}

// finishBatch lets the next requests of these partitions leave.
func (c *configChanger) finishBatch(batch []replica.ChangeRequest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range batch {
		delete(c.inFlight, batch[i].Desired.ID)
	}
	wake(c.wakeup)
}

// run sends the waiting requests until ctx ends.
func (c *configChanger) run(ctx context.Context) { c.sendLoop(ctx, c.requestChanges) }

// sendLoop calls sendBatch for each batch. At most changeTimeout / maxChangeBatchDelay calls are in progress.
func (c *configChanger) sendLoop(ctx context.Context, sendBatch func(context.Context, []replica.ChangeRequest)) {
	var calls sync.WaitGroup
	defer calls.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.wakeup:
		}
		batch := c.takeBatch()
		if len(batch) == 0 {
			continue
		}
		turn, next := context.WithTimeout(ctx, maxChangeBatchDelay)
		calls.Go(func() {
			defer next()
			sendBatch(ctx, batch)
			c.finishBatch(batch)
		})
		<-turn.Done()
	}
}

// requestChanges makes one call and passes the decisions to the protocol at once. The partition map would bring them too, but
// later.
func (c *configChanger) requestChanges(ctx context.Context, batch []replica.ChangeRequest) {
	n := c.node
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	req := &kringv1.ChangePartitionsRequest{ClusterId: n.clusterID(), AskedBy: ringpb.FromReplica(n.self())}
	for i := range batch {
		req.Changes = append(req.Changes, &kringv1.ChangePartitionsRequest_Change{
			ExpectedEpoch: uint64(batch[i].Expected), Desired: ringpb.FromPartition(&batch[i].Desired), Reason: batch[i].Reason,
		})
	}
	n.metrics.changesRequested.Add(float64(len(batch)))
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
	refused := make(map[kverr.Code]*refusalSummary)
	for i, result := range resp.Results {
		if result.Decided != nil {
			decided = append(decided, ringpb.ToPartition(result.Decided))
		}
		if result.Code != 0 {
			recordRefusal(refused, result, &batch[i])
		}
	}
	n.metrics.changesDecided.Add(float64(len(decided)))
	c.logRefusals(ctx, refused)
	n.configMu.Lock()
	defer n.configMu.Unlock()
	if !n.predatesRestore(resp.TableVersion) {
		n.applyConfigurations(decided)
	}
}

// refusalSummary describes the refused changes of one call that have the same code. They are logged in one line,
// however many partitions there are.
type refusalSummary struct {
	count   int
	first   *replica.ChangeRequest
	message string
}

func recordRefusal(refused map[kverr.Code]*refusalSummary, result *kringv1.ChangePartitionsResponse_Result, requested *replica.ChangeRequest) {
	r := refused[result.Code]
	if r == nil {
		r = &refusalSummary{first: requested, message: result.Message}
		refused[result.Code] = r
	}
	r.count++
}

// logRefusals logs refusals. A stale epoch is normal when several members react to the same failure, so it is logged only at
// debug level.
func (c *configChanger) logRefusals(ctx context.Context, refused map[kverr.Code]*refusalSummary) {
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
