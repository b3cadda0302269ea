package fence

import (
	"bytes"
	"slices"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// An export needs an instant in which its keys do not change. If clients leave none, it pauses their writes to its
// prefix. It proves that instant by the logs, so a pause may miss writes, or end early.

const maxPauses = 32

var errPaused = kverr.Retry(kverr.Unavailable, 2*time.Millisecond, "an export of these keys is choosing its moment")

type pause struct {
	id     uint64
	prefix []byte
}

// Pause refuses the writes to keys with a prefix for a time. Without a duration, it ends the pause of this ID.
func (g *Gate) Pause(id uint64, prefix []byte, duration time.Duration) error {
	if duration == 0 {
		g.endPause(id)
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.currentPauses()) == maxPauses {
		return kverr.Retry(kverr.Busy, duration, "too many exports end at once")
	}
	g.pauses.Store(new(append(slices.Clone(g.currentPauses()), pause{id, bytes.Clone(prefix)})))
	time.AfterFunc(duration, func() { g.endPause(id) })
	return nil
}

func (g *Gate) endPause(id uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.pauses.Store(new(slices.DeleteFunc(slices.Clone(g.currentPauses()), func(p pause) bool { return p.id == id })))
}

func (g *Gate) currentPauses() []pause {
	if all := g.pauses.Load(); all != nil {
		return *all
	}
	return nil
}

func (g *Gate) isPaused(write *kringv1.Request) bool {
	return slices.ContainsFunc(g.currentPauses(), func(p pause) bool {
		return touches(write, func(key []byte) bool { return bytes.HasPrefix(key, p.prefix) })
	})
}
