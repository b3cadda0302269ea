package coordinator

import (
	"context"
	"time"

	"google.golang.org/grpc"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// catchUpTimeout is how long a caller with a newer partition map waits for this coordinator to catch up.
const catchUpTimeout = 2 * time.Second

// WatchRing serves this coordinator's own copy of the partition map, even without a leader. An old map is better than
// none, because nodes correct callers with an old one. If there has been no leader for a while, the stream ends after
// the map. The other coordinators may have continued, and a watcher that stayed here would miss their decisions.
func (s server) WatchRing(req *kringv1.WatchRingRequest, stream grpc.ServerStreamingServer[kringv1.WatchRingResponse]) error {
	select {
	case s.watcherSlots <- struct{}{}:
		defer func() { <-s.watcherSlots }()
	default:
		return kverr.Retry(kverr.Busy, time.Second, "this coordinator has reached its limit of watchers: ask another")
	}
	s.metrics.watchers.Inc()
	defer s.metrics.watchers.Dec()
	w := mapWatcher{c: s.Coordinator, clusterID: req.GetClusterId(), version: req.GetFromVersion(), hasVersion: req.GetFromVersion() > 0}
	for {
		if err := w.sendOrWait(stream.Context(), stream.SendMsg); err != nil {
			return err
		}
	}
}

// mapWatcher is one stream. It stores only the version that it has sent.
type mapWatcher struct {
	c                 *Coordinator
	clusterID         string // cluster of the caller; empty: any
	version           uint64 // version that the caller holds
	hasVersion        bool   // the caller holds version; false: nothing was sent yet
	sentFirstResponse bool
}

// sendOrWait sends what is new, or waits until there is something.
func (w *mapWatcher) sendOrWait(ctx context.Context, send func(any) error) error {
	lost := w.c.leaderLoss.lostChannel()
	t, changed := w.c.mapFeed.watchTable()
	own := t.Settings.ClusterID
	switch {
	case w.clusterID != "" && own == "":
		return kverr.Retry(kverr.Unavailable, noLeaderRetryDelay, "this coordinator does not know its cluster's id yet: "+w.c.waitReasonText())
	case w.clusterID != "" && own != w.clusterID:
		return kverr.Newf(kverr.WrongCluster, "the watcher belongs to cluster %s, this is cluster %s", w.clusterID, own)
	}
	if w.needsUpdate(t.Version) {
		return w.send(send)
	}
	var behind <-chan time.Time
	if w.version > t.Version {
		timer := time.NewTimer(catchUpTimeout)
		defer timer.Stop()
		behind = timer.C
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-w.c.stopping:
		return errStopping
	case <-lost:
		return kverr.Retry(kverr.Unavailable, noLeaderRetryDelay, "this coordinator knows no leader, and its partition map may be old: ask another")
	case <-behind:
		return kverr.Newf(kverr.Unavailable, "this coordinator's partition map is at version %d, behind %d: ask another", t.Version, w.version)
	case <-changed:
		return nil
	}
}

// needsUpdate reports whether the caller lacks something. A caller that resumes at the newest version gets one answer that
// confirms this.
func (w *mapWatcher) needsUpdate(newest uint64) bool {
	return !w.hasVersion || w.version < newest || w.version == newest && !w.sentFirstResponse
}

// send brings the caller from its version to the newest.
func (w *mapWatcher) send(send func(any) error) error {
	f, err := w.c.mapFeed.frame(frameKey{fromVersion: w.version, hasVersion: w.hasVersion, leader: w.c.consensus.Leader()})
	if err != nil {
		return kverr.New(kverr.Internal, err.Error())
	}
	w.version, w.hasVersion, w.sentFirstResponse = f.version, true, true
	return send(f.encoded)
}
