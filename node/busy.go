package node

import (
	"context"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/traffic"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// A node counts the requests of Go clients, and those for each partition. Gateways count their own clients, because they merge
// requests. Each gateway leaves its rates with one node, so any gateway finds all rates by asking the nodes.

const (
	busyRows = 128
	// noteLife is how long a gateway's rates stay valid. A gateway with clients renews them each second.
	noteLife = 3 * time.Second
	// The most gateways whose rates a node keeps, and the most bytes of each. All together fit into one answer.
	maxNotes     = 32
	maxNoteBytes = 256 << 10
)

// busyNotes has the rates of gateways, by their ID.
type busyNotes struct {
	mu sync.Mutex
	of map[string]busyNote
}

type busyNote struct {
	busy *kringv1.GetBusyResponse
	at   time.Time
}

func (b *busyNotes) expire(now time.Time) {
	maps.DeleteFunc(b.of, func(_ string, note busyNote) bool { return now.Sub(note.at) > noteLife })
}

func (b *busyNotes) keep(req *kringv1.NoteBusyRequest, now time.Time) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.expire(now)
	switch _, known := b.of[req.GetGateway()]; {
	case req.SizeVT() > maxNoteBytes:
		return kverr.Newf(kverr.BadRequest, "the rates of a gateway take at most %d bytes", maxNoteBytes)
	case !known && len(b.of) == maxNotes:
		return kverr.Newf(kverr.Busy, "this node keeps the rates of %d other gateways", maxNotes)
	case b.of == nil:
		b.of = map[string]busyNote{}
	}
	b.of[req.GetGateway()] = busyNote{req.GetBusy(), now}
	return nil
}

func (b *busyNotes) list(now time.Time) (all []*kringv1.GetBusyResponse_Gateway) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.expire(now)
	for id, note := range b.of {
		all = append(all, &kringv1.GetBusyResponse_Gateway{Id: id, AgeMillis: millis(now.Sub(note.at)), Busy: note.busy})
	}
	return all
}

// NoteBusy keeps the rates of a gateway.
func (n *Node) NoteBusy(ctx context.Context, req *kringv1.NoteBusyRequest) (*kringv1.NoteBusyResponse, error) {
	if err := n.checkCluster(ctx); err != nil {
		return nil, err
	}
	if err := n.busyNotes.keep(req, time.Now()); err != nil {
		return nil, kverr.ToGRPC(err)
	}
	return &kringv1.NoteBusyResponse{}, nil
}

// GetBusy returns what causes the most load.
func (n *Node) GetBusy(_ context.Context, req *kringv1.GetBusyRequest) (*kringv1.GetBusyResponse, error) {
	limit, now := busyRows, time.Now()
	if req.GetLimit() > 0 {
		limit = int(min(req.GetLimit(), busyRows))
	}
	out := n.traffic.Meter.Report(limit, now)
	out.Partitions, out.Gateways = n.meter.Busiest(limit), n.busyNotes.list(now)
	for _, k := range out.GetKeys() {
		if partitions := n.partitionCount(); partitions != 0 {
			k.Partition = uint32(ring.PartitionOf(k.GetKey(), partitions))
		}
	}
	return out, nil
}

// observe counts an answered request, and audits it.
func (s *session) observe(r *request) {
	n, req, repeats := s.node, r.asked, r.willRepeat()
	r.asked = nil
	if repeats && s.caller != nil {
		n.overload.repeats.add(s.caller.token.Secret)
	}
	writes, bytes := isMutation(req.Op), sizeOf(req)+r.size
	if r.response.NearRefusal != 0 || repeats {
		return // the next request counts for both
	}
	n.meter.CountRequest(req, bytes)
	n.pacer.NoteRequest()
	if s.ofGateway && n.level() >= ring.BusyLevel {
		return
	}
	n.traffic.Observe(writes, bytes, func() traffic.Request {
		code := r.response.Code
		out := traffic.Request{
			Address: s.address, Uses: usesOf(req), Outcome: codeName(code),
			Unchecked: s.ofGateway || code == kverr.Forbidden || code == kverr.Unauthenticated,
		}
		if s.caller != nil {
			out.Token = traffic.TokenOf(n.access.Load(), s.caller.token.Secret)
		}
		return out
	})
}

func usesOf(req *kringv1.Request) []traffic.Use {
	use := func(op kringv1.Op, key []byte) traffic.Use {
		return traffic.Use{Key: key, Writes: isMutation(op), Operation: strings.ToLower(strings.TrimPrefix(op.String(), "OP_"))}
	}
	if req.Op != kringv1.Op_OP_TRANSACT {
		return []traffic.Use{use(req.Op, req.Key)}
	}
	uses := make([]traffic.Use, len(req.Parts))
	for i, part := range req.Parts {
		uses[i] = use(part.GetOp(), part.GetKey())
	}
	return uses
}
