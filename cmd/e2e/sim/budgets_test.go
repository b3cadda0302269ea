//go:build sim

package sim

import (
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/gateway/api"
)

// The budgets are about three times the most that correct runs have needed. A loop exceeds them by far.
const (
	epochsInASecond = 15 // limit for one partition
	epochsForACause = 4  // limit for the average partition
	linesForACause  = 30 // limit for one member and one message
	linesInASecond  = 2  // the same, without a cause
)

// epochs follows the decisions about partitions.
type epochs struct {
	last []epoch
	at   time.Time
}

// unseen has the versions of the partition map that are decided, and that the observer has not read yet.
type unseen struct{ decidedAt sync.Map }

// see forgets the versions up to this one, and returns the age of the oldest. A gateway that was behind shows them all at once.
func (u *unseen) see(version uint64) (age time.Duration) {
	for v, at := range u.decidedAt.Range {
		if v.(uint64) <= version {
			age = max(age, time.Since(at.(time.Time)))
			u.decidedAt.Delete(v)
		}
	}
	return age
}

type epoch struct{ restores, number uint64 }

// parseEpoch reads "12", or "1.12" after a restore of the coordinators.
func parseEpoch(text string) epoch {
	restores, number, restored := strings.Cut(text, ".")
	if !restored {
		restores, number = "0", restores
	}
	return epoch{need(strconv.ParseUint(restores, 10, 64)), need(strconv.ParseUint(number, 10, 64))}
}

// note checks that no partition changes in a loop.
func (e *epochs) note(c *cluster, table *api.Ring) {
	if len(table.Partitions) == 0 {
		return
	}
	if e.last == nil {
		e.last = make([]epoch, len(table.Partitions))
	}
	most, changed := uint64(0), 0
	for i := range table.Partitions {
		now, last := parseEpoch(table.Partitions[i].Epoch), e.last[i]
		if now.restores < last.restores || now.restores == last.restores && now.number <= last.number {
			continue // another gateway had a newer map
		}
		e.last[i] = now
		if added := now.number - last.number; now.restores == last.restores && last.number > 0 {
			c.decisions += int(added)
			if added > most {
				most, changed = added, i
			}
		}
	}
	if passed := max(time.Since(e.at), c.unseen.see(table.TableVersion)); most > 0 {
		c.check(cost, float64(most) <= epochsInASecond*max(passed.Seconds(), 1), "%spartition %d has got %d epochs in %v", c.prefix, changed, most, passed)
	}
	e.at = time.Now()
}

// checkCosts compares the decisions and the log lines since the last call with their causes.
func (c *cluster) checkCosts() {
	causes, seconds := c.causes+1, int(time.Since(c.costsSince).Seconds())
	c.say("costs: %d decisions for %d causes", c.decisions, causes)
	c.check(cost, c.decisions <= epochsForACause*causes*int(c.shape.Partitions), "%d faults and operations have caused %d decisions", causes, c.decisions)
	for _, s := range c.servers {
		for message, count := range c.logs.take(s.String()) {
			c.check(cost, count <= linesForACause*causes+linesInASecond*seconds+max(int(c.shape.Partitions), c.decisions),
				"%s has logged %q %d times in %d s, for %d faults and operations", s, message, count, seconds, causes)
		}
	}
	c.causes, c.decisions, c.costsSince = min((c.causes+1)/2, 2), 0, time.Now() // the last moves of a cause may begin after the healing
}

// checkSpace compares the disks and the moves with what the clients have stored. Nodes keep all of that in the history of watches.
func (c *cluster) checkSpace(kept *ledger, load *clients) {
	const emptyStore = 4 << 20 // the reserve for a start on a full disk, and the first files
	stored := int64(len(kept.values)*kept.valueBytes) + load.bytes() + c.hotBytes
	for _, s := range c.of(identity.Node) {
		used := bytesIn(s.files)
		c.check(cost, used <= 2*emptyStore+6*stored, "%s uses %d bytes of its disk, and the clients have written %d", s, used, stored)
	}
	operations, err := ask(c.world, c.rest.Operations)
	if !c.check(progress, err == nil, "the operations cannot be read: %v", err) {
		return
	}
	var moved int64
	for i := range operations.Operations {
		if work := operations.Operations[i].Moved; work != nil {
			moved += int64(work.Bytes)
		}
	}
	c.check(cost, moved <= int64(len(operations.Operations)+1)*3*stored, "%d operations have moved %d bytes, and the clients have written %d",
		len(operations.Operations), moved, stored)
}
