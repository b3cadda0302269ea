package faults

import "sync"

// primaries checks that at most one node answers in each epoch of a partition. The hash tag of a hot key stands for its
// partition.
type primaries struct {
	*findings
	mu   sync.Mutex
	seen map[reign]string // first node that answered
}

type reign struct{ partition, epoch string }

func newPrimaries() *primaries {
	return &primaries{findings: newFindings("one primary an epoch", "epochs of hot partitions"), seen: make(map[reign]string)}
}

// byFollower reports whether another node than the known primary has answered.
func (p *primaries) byFollower(partition string, s Served) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	primary, known := p.seen[reign{partition, s.Epoch}]
	return known && primary != s.Node
}

// answered records an answer that only the primary of the partition may give.
func (p *primaries) answered(partition string, s Served) {
	if s.Epoch == "" || s.Node == "" {
		return
	}
	r := reign{partition, s.Epoch}
	p.mu.Lock()
	first, known := p.seen[r]
	if !known {
		p.seen[r] = s.Node
	}
	p.mu.Unlock()
	switch {
	case !known:
		p.checked(1)
	case first != s.Node:
		p.violation("partition of %s: both %s and %s answered in epoch %s", partition, first, s.Node, s.Epoch)
	}
}
