package node

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/node/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// A session reads the keys of a frame one after the other. That is fastest while they are in memory. If they are not, the
// disk gets one request at a time, and each read waits for all before it. So while its reads are slow, a session first
// reads a frame's keys concurrently and drops the results. The real reads then find them in the caches.
const (
	slowRead              = replica.Time(100 * time.Microsecond) // longer than a read from memory, and shorter than one from most disks
	minWarmReads          = 4
	timedReads, leastSlow = 8, 3     // the reads are cold if so many of the timed ones are slow
	maxWarmers            = 32       // for each node
	maxWarmBytes          = 64 << 10 // of a value; the disk reads a larger one in parallel parts anyway
)

// readSpeed is what a session knows about its recent reads. A frame is also slow if the node lacks CPU time, and warming would then
// add to that. A wait for a processor delays one read among many, and a disk delays many. So after a slow frame, the session first times
// a few reads one by one.
type readSpeed uint8

const (
	readsFast readSpeed = iota
	readsDoubtful
	readsCold
)

// noteReads decides after a frame's reads whether the next frame may need warming.
func (s *session) noteReads(reads int, since replica.Time) {
	if s.reads == readsFast && reads >= minWarmReads && s.node.cfg.Clock()-since > replica.Time(reads)*slowRead {
		s.reads = readsDoubtful
	}
}

// warm loads the keys that a frame reads into the caches. It ends the warming when few of them were slow.
func (s *session) warm(frame *kringv1.BatchRequest, partitions uint32) {
	var reads []*kringv1.Request
	for _, req := range frame.Requests {
		if (req.Op == kringv1.Op_OP_GET || req.Op == kringv1.Op_OP_HEAD) && req.Partition < partitions && s.caller.mayRead(req.Key) {
			reads = append(reads, req)
		}
	}
	if len(reads) < minWarmReads {
		return
	}
	n, concurrent, needed := s.node, min(len(reads)-1, maxWarmers/2), (len(reads)+7)/8
	if s.reads == readsDoubtful {
		reads, concurrent, needed = reads[:min(len(reads), timedReads)], 0, leastSlow
	}
	var slow atomic.Int64
	shareReads(reads, func(req *kringv1.Request) {
		began := n.cfg.Clock()
		n.warmKey(req)
		if n.cfg.Clock()-began > slowRead {
			slow.Add(1)
		}
	}, func(work func()) {
		for range concurrent {
			if n.warmers.Add(1) > maxWarmers {
				n.warmers.Add(-1)
				return
			}
			go func() {
				defer n.warmers.Add(-1)
				work()
			}()
		}
	})
	s.reads = readsFast
	if slow.Load() >= int64(needed) {
		s.reads = readsCold
	}
}

// shareReads calls read for each request, together with the goroutines that startHelpers starts. It does not wait for a helper that has
// taken no request. On a busy node, such a helper runs after all other goroutines, so a session would handle only a few frames a second.
func shareReads(reads []*kringv1.Request, read func(*kringv1.Request), startHelpers func(work func())) {
	var next atomic.Int64
	var unread sync.WaitGroup
	unread.Add(len(reads))
	work := func() {
		for i := next.Add(1); i <= int64(len(reads)); i = next.Add(1) {
			read(reads[i-1])
			unread.Done()
		}
	}
	startHelpers(work)
	work()
	unread.Wait()
}

// warmKey ignores errors, because the real read meets and reports them.
func (n *Node) warmKey(req *kringv1.Request) {
	p := ring.PartitionID(req.Partition)
	if _, size, found, err := n.cfg.Store.Head(p, req.Key); err == nil && found && req.Op == kringv1.Op_OP_GET && size <= maxWarmBytes {
		_, _, _ = n.cfg.Store.Get(p, req.Key)
	}
}
