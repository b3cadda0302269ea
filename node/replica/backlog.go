package replica

import "time"

// A node that catches up is a joiner of some partitions, and already in sync for others. The entries of both share one stream. On
// a narrow link, writes and beacons would wait for seconds behind the joiners' entries, because a rate limit knows nothing of the
// link. So while there are clients, a window limits those entries to what the peer has recently taken. It influences no decision.

const (
	// backlogHorizon is about how long a write waits behind joiners' entries. It is well above the time of a sync, which would
	// otherwise limit a fast link.
	backlogHorizon = 50 * time.Millisecond
	// backlogStep is the least window, and about the most by which a frame exceeds the window. Ten senders with that much each
	// occupy a link of 3 MiB/s for 0.1 s. With twice these numbers, three senders overflowed a queue of 0.2 s.
	backlogStep = 32 << 10
)

// backlog is the window for the entries that one peer gets as a joiner. The window is backlogStep, plus the bytes that the peer has
// taken within backlogHorizon and two round trips. So it doubles with each round trip until a queue forms.
type backlog struct {
	sent, taken           fifo[bytesAt] // by the time of the frame, and of its answer
	sentBytes, takenBytes int           // the sums
	roundTrip             Time          // the shortest of a beacon; 0: not known
}

type bytesAt struct {
	at    Time
	bytes int
}

// shut reports whether more entries must wait for an answer. Beacons are answered too, so the window opens after any loss.
func (b *backlog) shut(now Time) bool {
	for old, ok := b.taken.peek(); ok && now-old.at > Time(backlogHorizon)+2*b.roundTrip; old, ok = b.taken.peek() {
		b.takenBytes -= old.bytes
		b.taken.pop()
	}
	return b.sentBytes >= backlogStep+b.takenBytes
}

func (b *backlog) send(now Time, bytes int) {
	if bytes > 0 {
		b.sent.push(bytesAt{now, bytes})
		b.sentBytes += bytes
	}
}

// arrived notes that q has answered a frame of the time sentAt. Earlier frames have then left the stream too.
func (c *Core) arrived(q *peer, sentAt Time) {
	b := &q.backlog
	for old, ok := b.sent.peek(); ok && old.at <= sentAt; old, ok = b.sent.peek() {
		b.sent.pop()
		b.taken.push(bytesAt{c.now, old.bytes})
		b.sentBytes, b.takenBytes = b.sentBytes-old.bytes, b.takenBytes+old.bytes
		if len(q.due) > 0 {
			c.wakePeer(q)
		}
	}
}

// loadBytes returns how many bytes of entries are read from the disk for the frame after f.
func (c *Core) loadBytes(f *Frame) int {
	if f.PreferSnapshots {
		return min(backlogStep, c.cfg.MaxFrameBytes)
	}
	return c.cfg.MaxFrameBytes
}

// isBacklog reports whether the window limits the entries for m. No write waits for a sidelined peer, so it needs none.
func (c *Core) isBacklog(p *partition, m *member, f *Frame) bool {
	return f.PreferSnapshots && !m.inSync && m.next <= p.last && !c.counted(m) && !m.peer.sidelined
}
