//go:build sim

package sim

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/ring/concern"
)

// calmOperations run without random faults, so that their predictions must hold.
func calmOperations() acts {
	return acts{"operation", map[string]act{
		"predicted-drain": predictedDrain, "damage-stray-copy": damageStrayCopy, "outrun-move": outrunMove, "repair-beside-move": repairBesideMove,
		"small-disk-move": smallDiskMove, "beside-dead-node": besideDeadNode, "wrong-time-server": wrongTimeServer,
		"beside-cut-coordinator": besideCutCoordinator,
	}}
}

// predictedDrain compares the dry run of a drain, and each remaining time, with what follows.
func predictedDrain(c *cluster, begun func()) {
	s := c.spare()
	if s == nil {
		return
	}
	begun()
	rate := pick[uint64](c.world, 64<<10, 250<<10, 64<<20)
	c.limit(rate, 8)
	c.awaitRest()
	request := api.OperationRequest{Kind: "drain", Node: s.id}
	var plan *api.Preview
	var err error
	c.await("the dry run finds room", func() error { // freed space counts only when it has lasted
		plan, err = ask(c.world, func(ctx context.Context) (*api.Preview, error) {
			plan, _, err := c.rest.PreviewOperation(ctx, request)
			return plan, err
		})
		if err == nil && strings.Contains(plan.Verdict.Obstacle, "no room") {
			return errorOf(plan.Verdict.Obstacle)
		}
		return nil
	})
	if !c.check(progress, err == nil, "the dry run of a drain of %s fails: %v", s, err) {
		return
	}
	began, installs := time.Now(), c.history.installs.Load()
	o, err := ask(c.world, func(ctx context.Context) (*api.Operation, error) {
		return c.rest.StartOperation(ctx, request, "predicted")
	})
	if !c.check(progress, err == nil, "the drain of %s does not begin: %v", s, err) {
		return
	}
	c.later = append(c.later, func() { c.undrain(s) })
	promised := map[time.Time]time.Duration{began: time.Duration(plan.DurationMillis) * time.Millisecond}
	var share float64
	var throttled time.Time // when the throttle last held the moves below the limit. A remaining time follows the pace of its moment
	cut := false            // the throttle has lowered its share, which no prediction includes
	c.await("the drain ends", func() error {
		if moves, err := ask(c.world, c.rest.Rebalance); err == nil && len(moves.Transfers) > 0 {
			cut, share = cut || moves.GuardShare < share, moves.GuardShare
			if share < 1 {
				throttled = time.Now()
			}
		}
		now, err := ask(c.world, func(ctx context.Context) (*api.Operation, error) { return c.rest.Operation(ctx, o.ID) })
		if err != nil {
			return err
		}
		if o = now; o.Progress != nil && o.Progress.EtaMillis > 0 {
			promised[time.Now()] = time.Duration(o.Progress.EtaMillis) * time.Millisecond
		}
		if o.Ended == nil {
			return errorOf("it is " + o.State)
		}
		return nil
	})
	if !c.check(progress, o.State == "done" && o.Moved != nil, "the drain has ended as %+v", o) {
		return
	}
	c.say("predicted: %d copies in %d ms; moved: %+v; throttled: %t", plan.Copies, plan.DurationMillis, *o.Moved, cut)
	c.check(cost, o.Moved.Copies <= plan.Copies*3/2+2, "the dry run has announced %d copies, and %d have moved", plan.Copies, o.Moved.Copies)
	const factor = 3
	slack := 5*time.Second + c.snapshotTakes                           // an estimate counts whole copies
	spared := int(c.history.installs.Load()-installs) < o.Moved.Copies // some copies have needed no snapshot
	slower := cut || c.backedUp && rate < 1<<20                        // a backup can take most of a low rate
	for at, left := range promised {
		took := o.Ended.Sub(at)
		faster := spared || at.After(began) && !at.After(throttled.Add(time.Second))
		c.check(truth, (slower || took <= factor*left+slack) && (faster || left <= factor*took+slack),
			"%v after its start, a drain has announced %v more, and has taken %v", at.Sub(began), left, took)
	}
}

// awaitRest waits until no copy moves, and the throttle has forgotten the last moves.
// A node counts as slow or low on space for some time after its fault, and copies move when that ends.
func (c *cluster) awaitRest() {
	c.await("the moves end", func() error {
		members, err := ask(c.world, c.rest.Members)
		if err != nil || slices.ContainsFunc(members.Nodes, func(n api.Node) bool { return api.Severity(n.Label) > 0 }) || c.warns(concern.DiskLow) {
			return errors.Join(err, errorOf("a node is unfit"))
		}
		moves, err := ask(c.world, c.rest.Rebalance)
		if err == nil && (moves.MovesLeft > 0 || moves.GuardMicros > 0) {
			return errorOf("moves are left: " + moves.LimitedBy)
		}
		return err
	})
}

// damageStrayCopy damages a node that has just given its copies away, while the clients keep writing to them.
func damageStrayCopy(c *cluster, begun func()) {
	s := c.spare()
	if s == nil {
		return
	}
	c.achieve(words("drain %s --wait", s.id), c.ofNode(s, func(n *api.Node) bool { return n.Copies > 0 }))
	c.damage(s, ".sst", begun)
	c.heal()
	c.undrain(s)
}

// besideDeadNode keeps a node dead for longer than any storm does. Each operation must end, or name what it waits for.
func besideDeadNode(c *cluster, begun func()) {
	begun()
	c.growTo(5) // with fewer nodes, the cluster refuses some commands
	s, release := c.take(identity.Node)
	defer release()
	c.say("  of %s", s)
	powerOn := s.cutPower()
	for range 2 {
		nodeOperations().try(c, "join", "replace", "weight", "zone", "replicas", "groups")
	}
	c.sleep(2 * noticeWithin)
	c.await("each operation ends, or names what it waits for", ofDocument(c, api.OperationsPath, func(d *api.Operations) (any, bool) {
		silent := slices.DeleteFunc(d.Operations, func(o api.Operation) bool { return o.Ended != nil || o.Message != "" })
		return silent, len(silent) > 0
	}).err)
	powerOn()
	s.restart()
}

// besideCutCoordinator keeps a coordinator from the other two, while all other members reach it. Commands must succeed meanwhile.
func besideCutCoordinator(c *cluster, begun func()) {
	all := c.of(identity.Coordinator)
	if len(all) < 3 {
		return
	}
	s := pick(c.world, all...)
	defer c.hold(all...)()
	begun()
	c.say("  of %s", s)
	var heals []func()
	for _, other := range all {
		if other != s {
			heals = append(heals, c.network.Cut(s.ip, other.ip), c.network.Cut(other.ip, s.ip))
		}
	}
	c.sleep(noticeWithin)
	for range 2 {
		settingOperations().try(c, "limits", "pause-moves", "default-ttl", "token", "read-only")
		nodeOperations().try(c, "join", "drain", "remove", "weight", "replicas")
	}
	c.writeWithin(noticeWithin, "beside the cut-off "+s.id)
	for _, heal := range heals {
		heal()
	}
}

// wrongTimeServer makes all wall clocks wrong for a moment. No key may expire for that.
func wrongTimeServer(c *cluster, begun func()) {
	if c.trueClocks {
		return
	}
	begun()
	for _, s := range c.servers {
		c.later = append(c.later, raise(&s.clockAhead, int64(time.Hour)))
	}
	c.last()
}
