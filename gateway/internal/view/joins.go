package view

import (
	"cmp"
	"slices"

	"github.com/kringdb/kring/gateway/api"
)

// groupConcurrentJoins makes one change of joins that run at the same time. The join of a successor belongs to its replacement, which counts
// the same moves. operations are sorted, newest first.
func groupConcurrentJoins(operations []api.Operation) {
	var together []*api.Operation
	for i := range slices.Backward(operations) {
		op := &operations[i]
		if op.Kind != "join" || op.State == "canceled" || op.State == "failed" {
			continue
		}
		if at := slices.IndexFunc(operations, func(o api.Operation) bool { return o.By == op.Node && o.State != "canceled" && overlapInTime(&o, op) }); at >= 0 {
			if op.Ended != nil || operations[at].Ended == nil { // a join that outlasts the replacement is a change of its own
				op.PartOf = operations[at].ID
			}
			continue
		}
		if !slices.ContainsFunc(together, func(earlier *api.Operation) bool { return overlapInTime(earlier, op) }) {
			mergeJoins(together)
			together = nil
		}
		together = append(together, op)
	}
	mergeJoins(together)
}

func overlapInTime(a, b *api.Operation) bool {
	return (a.Ended == nil || a.Ended.After(b.Started)) && (b.Ended == nil || b.Ended.After(a.Started))
}

// mergeJoins gives the first of several joins their sum.
func mergeJoins(joins []*api.Operation) {
	if len(joins) < 2 {
		return
	}
	first := joins[0]
	c := &api.Together{State: "done"}
	first.Together = c
	var all []uint64
	for _, op := range joins {
		all, c.Nodes = append(all, op.ID), append(c.Nodes, op.Node)
		c.CopiesTotal, c.BytesTotal = c.CopiesTotal+op.CopiesTotal, c.BytesTotal+op.BytesTotal
		c.Moved, c.Minimum = addWork(c.Moved, op.Moved), addWork(c.Minimum, op.Minimum)
		if op != first {
			op.PartOf = first.ID
		}
		if op.Ended == nil {
			addUnfinishedJoin(c, op)
		} else if c.Ended == nil || op.Ended.After(*c.Ended) {
			c.Ended = op.Ended
		}
	}
	slices.SortFunc(c.Nodes, func(a, b string) int { return cmp.Or(len(a)-len(b), cmp.Compare(a, b)) }) // n9 before n10
	if c.Progress != nil {
		c.Ended, c.Minimum = nil, nil
		describeProgress(first.Whole())
	} else {
		c.Operations = all
	}
	if c.Moved != nil && c.Ended != nil {
		c.Moved.DurationMillis = uint64(max(c.Ended.Sub(first.Started).Milliseconds(), 0))
	}
}

// addUnfinishedJoin adds a join that has not ended. The change runs while any of its joins does, and ends with the last one.
func addUnfinishedJoin(c *api.Together, op *api.Operation) {
	c.Operations = append(c.Operations, op.ID)
	if op.Progress.CopiesLeft > 0 { // otherwise it only waits for the other joins
		c.Message = cmp.Or(c.Message, op.Message)
	}
	if c.State != "running" {
		c.State = op.State
	}
	c.Progress = cmp.Or(c.Progress, &api.Progress{})
	sum, p := c.Progress, op.Progress
	sum.CopiesLeft, sum.CopiesMoving = sum.CopiesLeft+p.CopiesLeft, sum.CopiesMoving+p.CopiesMoving
	sum.BytesLeft, sum.BytesPerSecond = sum.BytesLeft+p.BytesLeft, sum.BytesPerSecond+p.BytesPerSecond
	sum.EtaMillis = max(sum.EtaMillis, p.EtaMillis)
}

func addWork(sum, w *api.Work) *api.Work {
	if w == nil {
		return sum
	}
	sum = cmp.Or(sum, &api.Work{})
	sum.Copies, sum.Bytes, sum.DurationMillis = sum.Copies+w.Copies, sum.Bytes+w.Bytes, sum.DurationMillis+w.DurationMillis
	return sum
}

// FindOperationWithGroup returns the operation with an ID, and with the change of which it is a part.
func FindOperationWithGroup(all api.Operations, id uint64) (op api.Operation, found bool) {
	find := func(id uint64) int {
		return slices.IndexFunc(all.Operations, func(o api.Operation) bool { return o.ID == id })
	}
	at := find(id)
	if at < 0 {
		return op, false
	}
	op = all.Operations[at]
	if first := find(op.PartOf); first >= 0 {
		op.Together = all.Operations[first].Together
	}
	return op, true
}
