package admission

import "github.com/kringdb/kring/internal/knob"

// trackLeaks lets the simulation check that neither a cost nor a client's share outlasts the requests.
func (q *queues) trackLeaks() {
	knob.Track(func() int {
		if b, ok := q.resource.(*Budget); ok && b.Used() != 0 {
			return int(b.Used())
		}
		q.mu.Lock()
		defer q.mu.Unlock()
		return len(q.clients)
	})
}
