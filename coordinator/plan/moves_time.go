package plan

import kringv1 "github.com/kringdb/kring/proto/kring/v1"

// While clients send requests, moves get a part of each node's time.
const (
	timePermille  = 300     // of the busiest nodes; with half of their time, a join doubles the p99
	sparePermille = 750     // more for a node without requests; the times of concurrent snapshots add up, so the sum may exceed the whole
	leastInSurge  = 1.0 / 8 // of that part is left at the peak of a surge
	harmlessWait  = 0.05    // seconds; while requests take less on average, there is no surge
	meanOverLooks = 30      // a longer queue is no surge but the load, which only the moves can end

	rereplicationTime = 3 // times the part of other moves
)

// demand is what the clients ask of the nodes.
type demand struct {
	busiest  float64 // the most requests a second of any node, before the present moves
	requests float64 // a second, of all nodes
	inFlight float64 // requests on all nodes
	mean     float64 // of inFlight
}

func requestsOf(l *kringv1.Load) float64 { return l.GetReadsPerSecond() + l.GetWritesPerSecond() }

// look takes the newest loads of all nodes.
func (d *demand) look(loads []*kringv1.Load, moving bool) {
	busiest := 0.0
	d.requests, d.inFlight = 0, 0
	for _, l := range loads {
		busiest, d.requests, d.inFlight = max(busiest, requestsOf(l)), d.requests+requestsOf(l), d.inFlight+float64(l.GetInFlight())
	}
	d.mean += (d.inFlight - d.mean) / meanOverLooks
	if !moving {
		d.busiest = busiest
	}
}

// spare returns the time that a node with this load can add. The busiest nodes decide the p99. So a new node can work harder than
// they do, and a relieved one can use what it has gained.
func (d *demand) spare(l *kringv1.Load) (permille float64) {
	if requestsOf(l) >= d.busiest {
		return 0
	}
	return sparePermille * (1 - requestsOf(l)/d.busiest)
}

// left returns how much of their time the moves keep. On a busy node, a garbage collection or a flush makes requests pile up for a second
// or two. The throttle would see such a surge only after its end.
func (d *demand) left() float64 {
	usual := max(d.mean, harmlessWait*d.requests)
	if d.inFlight <= usual {
		return 1
	}
	ratio := usual / d.inFlight
	return max(ratio*ratio, leastInSurge)
}
