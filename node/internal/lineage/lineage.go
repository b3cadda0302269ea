// Package lineage keeps a node's evidence of the cluster's history. The coordinators' newest decision shows a leader
// that its state was set back. The place in the log at which each start began shows a backup that this disk was.
package lineage

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	maxStarts       = 64
	persistInterval = time.Second // the minimum time between writes, because moves cause many decisions
)

// Record is the evidence of one node. It is safe for concurrent use.
type Record struct {
	disk                store.Store
	log                 *slog.Logger
	self                ring.Replica
	starts              []*kringv1.DiskStart
	latestDecision      atomic.Pointer[kringv1.Decision]
	coordinatorsSetBack atomic.Bool
	changed             chan struct{} // capacity 1
}

// New reads the record of a store, and adds the present start.
func New(disk store.Store, log *slog.Logger) *Record {
	id := disk.Identity()
	r := &Record{log: log, self: ring.Replica{Node: id.Node, Store: id.Store}, changed: make(chan struct{}, 1)}
	var kept kringv1.NodeHistory
	b, err := disk.Lineage()
	if err == nil {
		err = proto.Unmarshal(b, &kept)
	}
	if err != nil {
		log.Warn("the history on the disk is unreadable, and begins again", "error", err)
	} else if kept.GetStoreId() == uint64(id.Store) {
		r.starts = kept.Starts[max(len(kept.Starts)+1-maxStarts, 0):]
		r.latestDecision.Store(kept.GetDecision())
	}
	start, _ := disk.Starts()
	found, _ := disk.LogEnds()
	r.disk, r.starts = disk, append(r.starts, &kringv1.DiskStart{BootCount: id.Boot, StartId: start, LogEnd: found})
	r.changed <- struct{}{}
	return r
}

// Run stores each change until ctx ends, and then the last one. Heartbeats do not wait for the disk.
func (r *Record) Run(ctx context.Context) {
	for ctx.Err() == nil || len(r.changed) > 0 {
		select {
		case <-ctx.Done():
		case <-r.changed:
			r.persist()
			backoff.Sleep(ctx, persistInterval)
		}
	}
}

func (r *Record) persist() {
	b, err := proto.Marshal(&kringv1.NodeHistory{StoreId: uint64(r.self.Store), Starts: r.starts, Decision: r.LatestDecision()})
	if err == nil {
		err = r.disk.KeepLineage(b)
	}
	if err != nil {
		r.log.Warn("could not keep the history on the disk", "error", err)
	}
}

// LatestDecision returns the coordinators' newest decision that this node has heard of; nil: none.
func (r *Record) LatestDecision() *kringv1.Decision { return r.latestDecision.Load() }

// CoordinatorsSetBack reports whether the coordinators have said that they lack decisions.
func (r *Record) CoordinatorsSetBack() bool { return r.coordinatorsSetBack.Load() }

// ObserveHeartbeat takes the answer to a heartbeat.
func (r *Record) ObserveHeartbeat(answer *kringv1.HeartbeatResponse) {
	if was := r.coordinatorsSetBack.Swap(answer.GetSetBack()); answer.GetSetBack() && !was {
		r.log.Error("the coordinators were set back, so this node keeps its own role and settings: stop them all, " +
			"and run 'kring coordinator rebuild'")
	}
	if answer.GetDecision().GetIndex() <= r.LatestDecision().GetIndex() {
		return
	}
	r.latestDecision.Store(answer.GetDecision())
	select {
	case r.changed <- struct{}{}:
	default:
	}
}

// DiskHistories returns this node's part of BackupPositions.disks. brief omits the earlier starts.
func (r *Record) DiskHistories(t *ring.Table, brief bool) []*kringv1.DiskHistory {
	h := &kringv1.DiskHistory{StoreId: uint64(r.self.Store), Starts: r.starts, Copies: t.Settings.Replicas}
	_, h.LogEnd = r.disk.LogEnds()
	if brief {
		h.Starts = r.starts[len(r.starts)-1:]
	}
	for i := range t.Partitions {
		if p := &t.Partitions[i]; uint32(len(p.InSync)) < h.Copies && p.IsInSync(r.self) {
			h.Copies = uint32(len(p.InSync))
		}
	}
	return []*kringv1.DiskHistory{h}
}
