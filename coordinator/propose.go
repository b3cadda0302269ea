package coordinator

import (
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// propose sets the time of a command, calls commit and updates the metrics.
func (c *Coordinator) propose(name string, cmd *kringv1.CoordinatorCommand) (state.Result, error) {
	started := time.Now()
	// Remove fields that only a newer release knows. A member of that release may have sent them, and they would stop
	// every coordinator.
	state.DiscardUnknown(cmd.ProtoReflect())
	cmd.UnixMillis = c.heartbeats.clusterTime(c.mapFeed.table(), started).UnixMilli()
	r, err := c.commit(cmd)
	c.metrics.proposals.WithLabelValues(name, codeLabel(err)).Inc()
	if err == nil {
		c.metrics.proposalLatency.Observe(time.Since(started).Seconds())
	}
	return r, err
}

// commit passes a command to raft, and returns its result. consensus.Group.Propose describes the errors.
func (c *Coordinator) commit(cmd *kringv1.CoordinatorCommand) (state.Result, error) {
	cmd.KeepsEvents = true
	b, err := proto.Marshal(cmd)
	if err != nil {
		return state.Result{}, kverr.Newf(kverr.Internal, "command: %v", err)
	}
	response, err := c.consensus.Propose(b)
	if err != nil {
		return state.Result{}, err
	}
	r, ok := response.(state.Result)
	if !ok {
		return state.Result{}, kverr.Newf(kverr.Internal, "the state machine answered %T", response)
	}
	return r, r.Err
}

// checkLeading returns an error if this coordinator does not lead or has not applied all earlier decisions yet.
func (c *Coordinator) checkLeading() error {
	if !c.leaderReady.Load() || !c.consensus.Leading() {
		return kverr.Retry(kverr.NotLeader, leaderTickInterval, "this coordinator was elected a moment ago, or has just lost the leadership: ask again")
	}
	return nil
}
