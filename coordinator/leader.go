package coordinator

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/coordinator/internal/weigh"
	"github.com/kringdb/kring/coordinator/plan"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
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
		(&leader{Coordinator: c}).lead(ctx)
		settling.Wait()
	}()
	return func() {
		cancel()
		<-done
	}
}

// leader takes the steps of one term of leadership. Only the goroutine that runs lead has it, so its own fields need no lock.
type leader struct {
	*Coordinator

	planned        time.Time // when the planner last proposed changes
	trouble        string    // the last failure
	allWell        uint64    // version of a partition map that needs no failover
	setBackSaid    time.Time // when noticeSetBack last logged an error
	adoptAsked     time.Time // when the nodes were last asked for their records
	concernsLooked time.Time // when noteConcerns last judged the cluster
	endsLooked     time.Time // when endOperations last looked at the operations
	starvation     starvation
	grouped        *ring.Table // the last partition map whose groups were right
	weigher        weigh.Weigher
	stories        stories
	drainersLooked time.Time // by noteDrainers
}

// lead does the work of the leader until ctx ends.
func (l *leader) lead(ctx context.Context) {
	// The partition map must contain all earlier decisions before the leader draws conclusions from it.
	if !l.catchUp(ctx) {
		return
	}
	l.cfg.Logger.Info("leading the coordinators")
	l.beats.listen(time.Now())
	l.moves.Forget(time.Now())
	l.led.Store(true)
	defer l.endLead()
	members := l.cfg.Gossip.Subscribe()
	defer members.Close()
	ticks := time.Tick(leadEvery)
	for last := time.Now(); ; {
		now := time.Now()
		l.beats.kept(last, now)
		l.lookAround(ctx, now)
		if l.mayBeReplaced() {
			l.consensus.ProbeDisk(now)
		}
		last = time.Now()
		_, changed := l.mapFeed.wait()
		select {
		case <-ctx.Done():
			return
		case <-members.C:
		case <-l.look:
		case <-changed:
		case <-ticks:
		}
	}
}

// endLead forgets what only a leader knows, and resets the metrics that show it.
func (l *leader) endLead() {
	l.led.Store(false)
	l.beats.follow()
	l.handovers.Forget()
	l.moves.Forget(time.Now())
	l.planner.Forget()
	l.slow.Forget()
	l.sizes.forget()
	l.concerns.forget()
	l.witnesses.Forget()
	l.metrics.noteMoves(plan.Counts{})
	l.metrics.ahead.Set(0)
	l.setWaiting("")
	l.awaited.Store(nil)
	l.cfg.Logger.Info("no longer leading the coordinators")
}

// mayBeReplaced reports whether another coordinator could lead.
func (c *Coordinator) mayBeReplaced() bool {
	servers, err := c.consensus.Servers()
	return err == nil && len(servers) > 1
}

// catchUp waits until all decisions are applied here. It returns false if the leadership ends first.
func (l *leader) catchUp(ctx context.Context) bool {
	for ctx.Err() == nil {
		err := l.consensus.Barrier()
		if err == nil {
			return true
		}
		if !l.consensus.Leading() {
			l.cfg.Logger.Info("lost the leadership again before it began", "error", err)
			return false
		}
		l.cfg.Logger.Warn("is the leader and has not caught up yet", "error", err)
	}
	return false
}

// lookAround proposes everything that is due. It repeats a failed step in the next round, if this coordinator still
// leads.
func (l *leader) lookAround(ctx context.Context, now time.Time) {
	if restored := l.machine.restored(); restored != nil {
		if err := l.adopt(ctx, now, restored); err != nil && ctx.Err() == nil {
			l.complain("take over what the nodes follow", err)
		}
		return
	}
	for _, step := range []struct {
		name string
		do   func(time.Time) error
	}{{"give the cluster its id", l.mint}, {"create the first token", l.createFirstToken},
		{"lay the cluster out", l.form}, {"fail over", l.failOver},
		{"mark members", l.markMembers}, {"sideline slow nodes", l.sidelineSlow}, {"weigh partitions", l.weighPartitions},
		{"group the nodes", l.regroup}, {"pace moves", l.pace}, {"plan moves", l.planMoves}, {"end operations", l.endOperations},
		{"compare epochs", l.noticeSetBack}, {"note concerns", l.noteConcerns}, {"tell of changes", l.tellChanges},
		{"note draining nodes", l.noteDrainers}, {"step down", l.stepDownIfStarved}} {
		if err := step.do(now); err != nil {
			l.complain(step.name, err)
			return
		}
	}
	l.trouble = ""
}

// complain logs a failure once, and not again in every round.
func (l *leader) complain(step string, err error) {
	if trouble := step + ": " + err.Error(); l.consensus.Leading() && trouble != l.trouble {
		l.cfg.Logger.Warn("could not "+step, "error", err)
		l.trouble = trouble
	}
}

// mint gives the cluster its permanent id.
func (l *leader) mint(time.Time) error {
	if l.mapFeed.table().Settings.ClusterID != "" {
		return nil
	}
	id := make([]byte, clusterIDBytes)
	if _, err := rand.Read(id); err != nil {
		return fmt.Errorf("cluster id: %w", err)
	}
	settings := l.cfg.settings(hex.EncodeToString(id))
	if l.cfg.Secure {
		settings.Level = ring.TokenLevel // members below this level know no identities, so there are none
	}
	_, err := l.propose("mint", &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_Mint{
		Mint: &kringv1.MintClusterCommand{Settings: ringpb.FromSettings(settings), Secure: l.cfg.Secure},
	}})
	if err == nil {
		l.cfg.Logger.Info("minted the cluster id", "cluster", settings.ClusterID, "partitions", settings.Partitions,
			"replicas", settings.Replicas, "min_insync", settings.MinInSync)
	}
	return err
}

// form assigns the partitions to nodes once enough nodes are registered and alive. Nodes that register later are
// members without copies.
func (l *leader) form(now time.Time) error {
	t := l.mapFeed.table()
	if t.Formed() {
		l.setWaiting("")
		return nil
	}
	alive := l.beats.alive(t, now)
	if missing := l.cfg.BootstrapNodes - len(alive); missing > 0 {
		l.setWaiting(fmt.Sprintf("nodes: %d of %d are registered and alive%s, start %d more", len(alive), l.cfg.BootstrapNodes,
			names(alive), missing))
		return nil
	}
	if err := l.raiseToFounders(t, now); err != nil {
		return err
	}
	if ready, err := l.closeNewCluster(); !ready {
		return err
	}
	settings := l.mapFeed.table().Settings
	if settings.Level >= ring.GroupLevel {
		settings.GroupSize = l.cfg.GroupSize
	} else if l.cfg.GroupSize > 0 {
		l.cfg.Logger.Warn("the cluster forms without groups, because a member runs an older release: upgrade it, then run 'kring level raise' and 'kring groups'")
	}
	partitions, err := ring.Initial(settings, alive)
	if err != nil {
		return fmt.Errorf("initial layout: %w", err)
	}
	wire := make([]*kringv1.Partition, len(partitions))
	for i := range partitions {
		wire[i] = ringpb.FromPartition(&partitions[i])
	}
	_, err = l.propose("form", &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_Form{
		Form: &kringv1.FormClusterCommand{Partitions: wire, GroupSize: settings.GroupSize},
	}})
	if err == nil {
		l.setWaiting("")
		l.cfg.Logger.Info("the cluster has formed", "nodes", len(alive), "partitions", len(partitions))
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
