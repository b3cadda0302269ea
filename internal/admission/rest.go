package admission

import "github.com/kringdb/kring/internal/knob"

// track lets the simulation check that neither a cost nor a client's share outlasts the requests.
func (q *queues) track() {
	knob.Track(func() int {
		if b, ok := q.of.(*Budget); ok && b.Used() != 0 {
			return int(b.Used())
		}
		q.mu.Lock()
		defer q.mu.Unlock()
		return len(q.clients)
	})
}
