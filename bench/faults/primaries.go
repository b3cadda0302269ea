package faults

import "sync"

// primaryChecker checks that at most one node answers in each epoch of a partition. The hash tag of a hot key stands
// for its partition.
type primaryChecker struct {
	*checkRecorder
	mu             sync.Mutex
	primaryByEpoch map[partitionEpoch]string // first node that answered
}

type partitionEpoch struct{ partition, epoch string }

func newPrimaryChecker() *primaryChecker {
	return &primaryChecker{checkRecorder: newCheckRecorder("one primary an epoch", "epochs of hot partitions"), primaryByEpoch: make(map[partitionEpoch]string)}
}

// servedByFollower reports whether another node than the known primary has answered.
func (p *primaryChecker) servedByFollower(partition string, s Served) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	primary, known := p.primaryByEpoch[partitionEpoch{partition, s.Epoch}]
	return known && primary != s.Node
}

// recordPrimaryAnswer records an answer that only the primary of the partition may give.
func (p *primaryChecker) recordPrimaryAnswer(partition string, s Served) {
	if s.Epoch == "" || s.Node == "" {
		return
	}
	r := partitionEpoch{partition, s.Epoch}
	p.mu.Lock()
	first, known := p.primaryByEpoch[r]
	if !known {
		p.primaryByEpoch[r] = s.Node
	}
	p.mu.Unlock()
	switch {
	case !known:
		p.addChecked(1)
	case first != s.Node:
		p.addViolation("partition of %s: both %s and %s answered in epoch %s", partition, first, s.Node, s.Epoch)
	}
}
