//go:build sim

package sim

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/clusterlevel"
)

// TestAccounts compares the figures of operations with the copies that the nodes hold, five times a second. Operations
// overlap and are canceled, nodes restart or stay dead for a while, and every third seed raises the level meanwhile.
func TestAccounts(t *testing.T) { search(t, "sim-accounts", 3, (*world).interruptOperations) }

func (w *world) interruptOperations() {
	s := shape{Coordinators: 1, Nodes: pick(w, 3, 4, 6), Gateways: 1, Partitions: 32, Replicas: 3, MinInSync: 2}
	if s.Nodes == 6 {
		s.GroupSize = 3
	}
	if w.seed%3 == 0 {
		s.Level = clusterlevel.Floor
	}
	c := w.newCluster("", s)
	kept := c.newLedger()
	kept.add(c, 100)
	c.limit(1<<20, 2)
	a, over := &accountant{cluster: c, records: map[uint64]*operationRecord{}}, false
	a.gone, a.arriving = map[heldCopy]bool{}, map[heldCopy]bool{}
	a.audit()
	audits := c.beside(func() {
		for ; !over; c.sleep(200 * time.Millisecond) {
			a.audit()
		}
	})
	follows := c.beside(func() {
		for ; !over; c.sleep(10 * time.Millisecond) { // a copy may leave and return between two audits
			a.readMap()
		}
	})
	for round := range 3 {
		outage := c.beside(func() {
			c.sleep(c.between(time.Second, 4*time.Second))
			nodes := c.of(identity.Node)
			victim := pick(w, nodes[len(nodes)-1], pick(w, nodes...)) // the newest node is often a joiner
			release := c.hold(victim)
			c.causes++
			victim.kill()
			c.sleep(pick(w, time.Second, 12*time.Second))
			if round == 0 {
				c.tryToRaiseLevel()
			}
			if !victim.leaves {
				victim.start()
			}
			release()
		})
		for range 2 {
			nodeOperations().try(c, "join", "join", "drain", "weight")
			c.sleep(c.between(0, 2*time.Second))
		}
		outage()
		c.heal()
	}
	over = true
	audits()
	follows()
	c.check(truth, a.compared > 0, "no operation has been compared with the copies")
	kept.audit(c)
}

// tryToRaiseLevel may fail, because a member is unreachable. heal then raises the level.
func (c *cluster) tryToRaiseLevel() {
	if c.shape.Level != 0 && !c.recovering {
		c.causes++
		c.kring("level", "raise")
	}
}

type heldCopy struct {
	partition uint32
	node      string
}

// accountant knows what the nodes have reported about their own copies.
type accountant struct {
	*cluster
	inSync   map[heldCopy]bool // at the last audit
	named    map[heldCopy]bool // by the partition map; true: as in sync
	gone     map[heldCopy]bool // copies that a partition has given up after they were in sync
	arriving map[heldCopy]bool // new copies that have not been in sync yet
	records  map[uint64]*operationRecord
	version  uint64 // of the partition map
	compared int
}

// operationRecord is what has happened during an operation.
type operationRecord struct {
	copies  map[heldCopy]bool // the new copies that were joining
	percent int
	closed  bool // it has ended
}

// audit reads the operations first. So the nodes have all copies that the figures count, and perhaps a few more.
func (a *accountant) audit() {
	operations, err := ask(a.world, a.rest.Operations)
	if !a.check(progress, err == nil, "the operations cannot be read: %v", err) {
		return
	}
	before := a.inSync
	a.readCopies()
	for i := range operations.Operations {
		op := &operations.Operations[i]
		if a.records[op.ID] == nil {
			a.records[op.ID] = &operationRecord{copies: map[heldCopy]bool{}}
		}
		record := a.records[op.ID]
		for held := range a.arriving {
			record.copies[held] = true
		}
		if p := op.Progress; p != nil {
			a.check(truth, op.Moved.Copies+p.CopiesLeft == op.CopiesTotal,
				"%s %s has moved %d of %d copies, and %d are left",
				op.Kind, op.Node, op.Moved.Copies, op.CopiesTotal, p.CopiesLeft)
		}
		if !record.closed {
			a.compare(op, record, before)
		}
	}
	for held := range a.arriving {
		if _, named := a.named[held]; before[held] && a.inSync[held] || !named {
			delete(a.arriving, held)
		}
	}
}

// readMap records the copies that have entered or left the partition map.
func (a *accountant) readMap() {
	table, named := need(get[api.Ring](a.cluster, api.RingPath)), map[heldCopy]bool{}
	if table.TableVersion <= a.version {
		return
	}
	for i := range table.Partitions {
		p := &table.Partitions[i]
		for _, r := range slices.Concat(p.InSync, p.Joining) {
			held := heldCopy{p.ID, r.Node}
			named[held] = slices.Contains(p.InSync, r)
			if _, known := a.named[held]; !known && a.named != nil {
				a.arriving[held] = true
			}
		}
	}
	for held, wasInSync := range a.named {
		_, stays := named[held]
		a.gone[held] = a.gone[held] || wasInSync && !stays
	}
	a.named, a.version = named, table.TableVersion
}

// readCopies asks the nodes which copies they hold. A node that has just died counts until the cluster must know it.
func (a *accountant) readCopies() {
	copies := need(ask(a.world, func(ctx context.Context) (*api.Copies, error) {
		answer := new(api.Copies)
		return answer, a.rest.JSON(ctx, api.CopiesPath+"?timeout=300ms", nil, answer)
	}))
	a.readMap()
	a.inSync = map[heldCopy]bool{}
	for _, p := range copies.Partitions {
		for _, one := range p.Copies {
			held := heldCopy{p.Partition, one.Node}
			a.inSync[held] = a.named[held]
		}
	}
	for held, inSync := range a.named {
		if s := a.server(held.node); inSync && s != nil && !s.calmFor(noticeWithin) && !s.deadFor(noticeWithin) {
			a.inSync[held] = true
		}
	}
}

// compare checks op, which was read between the audit that found before and the present one.
func (a *accountant) compare(op *api.Operation, record *operationRecord, before map[heldCopy]bool) {
	least, most := 0, 0
	for held := range record.copies {
		if a.inSync[held] || before[held] || a.gone[held] {
			most++
		}
		if s := a.server(held.node); op.Kind == "join" && held.node == op.Node && s.calmFor(noticeWithin) &&
			before[held] && a.inSync[held] {
			least++
		}
	}
	a.compared++
	a.check(truth, least <= op.Moved.Copies && op.Moved.Copies <= most,
		"%s %s has moved %d copies, and the nodes hold %d to %d", op.Kind, op.Node, op.Moved.Copies, least, most)
	record.closed = op.Ended != nil
	if record.closed {
		return
	}
	// The percentage also has the bytes of the moves in progress, which come and go.
	percent := 100 * op.Moved.Copies / max(op.CopiesTotal, 1)
	a.check(truth, percent >= record.percent-2 || strings.Contains(op.Message, "progress fell"),
		"%s %s falls from %d%% to %d%% of its copies, and says %q",
		op.Kind, op.Node, record.percent, percent, op.Message)
	record.percent = percent
}
