package coordinator

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/coordinator/plan"
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

const (
	leadEvery      = 100 * time.Millisecond // between two rounds of the leader's loop
	stallAfter     = 3 * leadEvery          // a longer gap means that this process was stopped or starved
	clusterIDBytes = 16
)

// followLeadership runs lead each time this coordinator is elected. Raft's channel keeps only the newest value, so
// leadership that was lost and won again may appear as won twice. While the disk is stuck, raft waits for it and
// reports nothing. Then only this coordinator still believes that it leads.
func (c *Coordinator) followLeadership(ctx context.Context) error {
	var stop func()
	end := func() {
		if stop != nil {
			stop()
			stop = nil
		}
	}
	defer end()
	stuck := c.consensus.StuckChanged()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-c.consensus.LeadershipChanged():
		case <-stuck:
		}
		end()
		stuck = c.consensus.StuckChanged() // before the call of Leading, so that no change is missed
		if c.consensus.Leading() {
			stop = c.startLeading(ctx)
		}
	}
}

func (c *Coordinator) startLeading(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		var settling sync.WaitGroup
		settling.Go(func() { c.changeVoters(ctx) })
		c.lead(ctx)
		settling.Wait()
	}()
	return func() {
		cancel()
		<-done
	}
}

// lead does the work of the leader until ctx ends.
func (c *Coordinator) lead(ctx context.Context) {
	// The partition map must contain all earlier decisions before the leader draws conclusions from it.
	if !c.catchUp(ctx) {
		return
	}
	c.cfg.Logger.Info("leading the coordinators")
	c.beats.listen(time.Now())
	c.moves.Forget(time.Now())
	c.led.Store(true)
	defer c.endLead()
	members := c.cfg.Gossip.Subscribe()
	defer members.Close()
	ticker := time.NewTicker(leadEvery)
	defer ticker.Stop()
	for last := time.Now(); ; {
		now := time.Now()
		c.beats.kept(last, now)
		c.lookAround(ctx, now)
		if c.mayBeReplaced() {
			c.consensus.ProbeDisk(now)
		}
		last = time.Now()
		_, changed := c.mapFeed.wait()
		select {
		case <-ctx.Done():
			return
		case <-members.C:
		case <-c.look:
		case <-changed:
		case <-ticker.C:
		}
	}
}

// endLead forgets what only a leader knows, and resets the metrics that show it.
func (c *Coordinator) endLead() {
	c.led.Store(false)
	c.beats.follow()
	c.handovers.Forget()
	c.moves.Forget(time.Now())
	c.planner.Forget()
	c.slow.Forget()
	c.starvation = starvation{}
	c.concerns.forget()
	c.metrics.noteMoves(plan.Counts{})
	c.metrics.ahead.Set(0)
	c.setWaiting("")
	c.awaited.Store(nil)
	c.cfg.Logger.Info("no longer leading the coordinators")
}

// mayBeReplaced reports whether another coordinator could lead.
func (c *Coordinator) mayBeReplaced() bool {
	servers, err := c.consensus.Servers()
	return err == nil && len(servers) > 1
}

// catchUp waits until all decisions are applied here. It returns false if the leadership ends first.
func (c *Coordinator) catchUp(ctx context.Context) bool {
	for ctx.Err() == nil {
		err := c.consensus.Barrier()
		if err == nil {
			return true
		}
		if !c.consensus.Leading() {
			c.cfg.Logger.Info("lost the leadership again before it began", "error", err)
			return false
		}
		c.cfg.Logger.Warn("is the leader and has not caught up yet", "error", err)
	}
	return false
}

// lookAround proposes everything that is due. It repeats a failed step in the next round, if this coordinator still
// leads.
func (c *Coordinator) lookAround(ctx context.Context, now time.Time) {
	if restored := c.machine.restored(); restored != nil {
		if err := c.adopt(ctx, now, restored); err != nil && ctx.Err() == nil {
			c.complain("take over what the nodes follow", err)
		}
		return
	}
	for _, step := range []struct {
		name string
		do   func(time.Time) error
	}{{"give the cluster its id", c.mint}, {"create the first token", c.createFirstToken},
		{"lay the cluster out", c.form}, {"fail over", c.failOver},
		{"mark members", c.markMembers}, {"sideline slow nodes", c.sidelineSlow}, {"pace moves", c.pace}, {"plan moves", c.planMoves}, {"end operations", c.endOperations},
		{"compare epochs", c.noticeSetBack}, {"note concerns", c.noteConcerns}, {"step down", c.stepDownIfStarved}} {
		if err := step.do(now); err != nil {
			c.complain(step.name, err)
			return
		}
	}
	c.trouble = ""
}

// complain logs a failure once, and not again in every round.
func (c *Coordinator) complain(step string, err error) {
	if trouble := step + ": " + err.Error(); c.consensus.Leading() && trouble != c.trouble {
		c.cfg.Logger.Warn("could not "+step, "error", err)
		c.trouble = trouble
	}
}

// mint gives the cluster its permanent id.
func (c *Coordinator) mint(time.Time) error {
	if c.mapFeed.table().Settings.ClusterID != "" {
		return nil
	}
	id := make([]byte, clusterIDBytes)
	if _, err := rand.Read(id); err != nil {
		return fmt.Errorf("cluster id: %w", err)
	}
	settings := c.cfg.settings(hex.EncodeToString(id))
	if c.cfg.Secure {
		settings.Level = ring.TokenLevel // members below this level know no identities, so there are none
	}
	_, err := c.propose("mint", &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_Mint{
		Mint: &kringv1.MintClusterCommand{Settings: ringpb.FromSettings(settings), Secure: c.cfg.Secure},
	}})
	if err == nil {
		c.cfg.Logger.Info("minted the cluster id", "cluster", settings.ClusterID, "partitions", settings.Partitions,
			"replicas", settings.Replicas, "min_insync", settings.MinInSync)
	}
	return err
}

// form assigns the partitions to nodes once enough nodes are registered and alive. Nodes that register later are
// members without copies.
func (c *Coordinator) form(now time.Time) error {
	t := c.mapFeed.table()
	if t.Formed() {
		c.setWaiting("")
		return nil
	}
	alive := c.beats.alive(t, now)
	if missing := c.cfg.BootstrapNodes - len(alive); missing > 0 {
		c.setWaiting(fmt.Sprintf("nodes: %d of %d are registered and alive%s, start %d more", len(alive), c.cfg.BootstrapNodes,
			names(alive), missing))
		return nil
	}
	if err := c.raiseToFounders(t, now); err != nil {
		return err
	}
	partitions, err := ring.Initial(t.Settings, alive)
	if err != nil {
		return fmt.Errorf("initial layout: %w", err)
	}
	wire := make([]*kringv1.Partition, len(partitions))
	for i := range partitions {
		wire[i] = ringpb.FromPartition(&partitions[i])
	}
	_, err = c.propose("form", &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_Form{
		Form: &kringv1.FormClusterCommand{Partitions: wire},
	}})
	if err == nil {
		c.setWaiting("")
		c.cfg.Logger.Info("the cluster has formed", "nodes", len(alive), "partitions", len(partitions))
	}
	return err
}

func names(members []ring.Member) string {
	if len(members) == 0 {
		return ""
	}
	ids := make([]string, len(members))
	for i := range members {
		ids[i] = string(members[i].Node)
	}
	return " (" + strings.Join(ids, ", ") + ")"
}

// gossipsNow returns a function that reports whether a node is alive according to gossip. The function reads the
// members of gossip once, at its first call.
func (c *Coordinator) gossipsNow() func(ring.NodeID) bool {
	alive := sync.OnceValue(func() map[ring.NodeID]bool {
		out := map[ring.NodeID]bool{}
		for _, m := range c.gossips() {
			if m.Role == gossip.RoleNode {
				out[ring.NodeID(m.ID)] = m.Alive && !m.Leaving
			}
		}
		return out
	})
	return func(id ring.NodeID) bool { return alive()[id] }
}

// propose sets the time of a command, calls commit and updates the metrics.
func (c *Coordinator) propose(name string, cmd *kringv1.CoordinatorCommand) (state.Result, error) {
	started := time.Now()
	// Remove fields that only a newer release knows. A member of that release may have sent them, and they would stop
	// every coordinator.
	state.DiscardUnknown(cmd.ProtoReflect())
	cmd.UnixMillis = c.beats.wall(c.mapFeed.table(), started).UnixMilli()
	r, err := c.commit(cmd)
	c.metrics.proposals.WithLabelValues(name, codeLabel(err)).Inc()
	if err == nil {
		c.metrics.decided.Observe(time.Since(started).Seconds())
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
	if !c.led.Load() || !c.consensus.Leading() {
		return kverr.Retry(kverr.NotLeader, leadEvery, "this coordinator was elected a moment ago, or has just lost the leadership: ask again")
	}
	return nil
}
