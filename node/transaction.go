package node

import (
	"cmp"
	"slices"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/txn"
	"github.com/kringdb/kring/node/internal/wire"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// validateTransaction is validate for a transaction. It also sets the entry, the checks, the TTLs and the shares of
// other partitions.
func (r *request) validateTransaction(req *kringv1.Request, partitions uint32) *kverr.Error {
	if err := checkParts(req.Parts, req.Guarded); err != nil {
		return err
	}
	e, propose := &r.mutation.entry, &r.mutation.propose
	own := txn.Share{Partition: ring.PartitionID(req.Partition)}
	if err := r.splitByPartition(&own, req.Parts, partitions); err != nil {
		return err
	}
	e.Op, e.Parts, propose.Checks, propose.TTLs = entry.OpTransaction, own.Writes, own.Checks, own.TTLs
	if len(propose.Others) > 0 {
		if err := checkShares(&own, propose.Others); err != nil {
			return err
		}
	}
	switch {
	case !transactionWrites(req):
		req.RequestId = nil // nothing is changed, so a repeat needs no request ID
		return nil
	case len(req.RequestId) != len(entry.RequestID{}):
		return kverr.New(kverr.BadRequest, "a transaction that writes carries a request id of 16 bytes")
	case len(req.IdempotencyKey) == 0 && len(req.IdempotencyHash) != 0:
		return kverr.New(kverr.BadRequest, "a hash without an idempotency key")
	case len(propose.Others) > 0 && (req.Attempt == 0 || entry.RequestID(req.RequestId).IsZero()):
		return kverr.New(kverr.BadRequest, "a transaction over several partitions carries a request id that is not zero, and an attempt from 1")
	}
	r.setIdempotency(req)
	logged := e
	if len(propose.Others) > 0 {
		largest := &entry.Run{Votes: make([]entry.Vote, len(propose.Others)), Forgotten: maxForgottenSlots[:]}
		logged = &entry.Entry{Op: entry.OpDecide, Idempotency: e.Idempotency, Parts: e.Parts, Run: largest}
	}
	if err := logged.Validate(); err != nil {
		return kverr.New(kverr.BadRequest, err.Error())
	}
	return nil
}

// maxForgottenSlots stands for the slots that a decision may forget. Only its length matters.
var maxForgottenSlots [entry.MaxForgotten]uint32

// checkParts checks the number, the keys and the kinds of a transaction's parts.
func checkParts(parts []*kringv1.Request_Part, guarded bool) *kverr.Error {
	maxParts := entry.MaxParts
	if guarded && len(parts) > 0 && parts[0].Op != kringv1.Op_OP_GET {
		maxParts = entry.MaxGuardedParts
	}
	if len(parts) == 0 || len(parts) > maxParts {
		return kverr.Newf(kverr.BadRequest, "a transaction of %d operations: 1 to %d are possible", len(parts), maxParts)
	}
	seen := make(map[string]bool, len(parts))
	for _, part := range parts {
		switch {
		case len(part.Key) == 0 || len(part.Key) > ring.MaxKeyBytes:
			return kverr.Newf(kverr.KeyTooLong, "a key of %d bytes in a transaction: 1 to %d are possible", len(part.Key), ring.MaxKeyBytes)
		case seen[string(part.Key)]:
			return kverr.Newf(kverr.BadRequest, "the key %.100q stands twice in the transaction", part.Key)
		case (part.Op == kringv1.Op_OP_GET) != (parts[0].Op == kringv1.Op_OP_GET):
			return kverr.New(kverr.BadRequest, "a transaction either only reads or only checks and writes")
		}
		seen[string(part.Key)] = true
	}
	return nil
}

// splitByPartition adds the parts of the request's partition to own. The other parts become the proposal's Others.
func (r *request) splitByPartition(own *txn.Share, parts []*kringv1.Request_Part, partitions uint32) *kverr.Error {
	type placed struct {
		partition ring.PartitionID
		part      *kringv1.Request_Part
		state     int // its index in the states of the response; -1: it has none
	}
	var others []placed
	order, states := make([]int, 0, len(parts)), 0
	for _, part := range parts {
		at := placed{partition: own.Partition, part: part, state: -1}
		if partitions != 0 {
			at.partition = ring.PartitionOf(part.Key, partitions)
		}
		if part.Op == kringv1.Op_OP_GET || part.Condition != nil {
			at.state, states = states, states+1
		}
		if at.partition != own.Partition {
			others = append(others, at)
			continue
		}
		if err := addPart(own, part); err != nil {
			return err
		}
		if at.state >= 0 {
			order = append(order, at.state)
		}
	}
	slices.SortStableFunc(others, func(a, b placed) int { return cmp.Compare(a.partition, b.partition) })
	var shares []txn.Share
	for _, at := range others {
		if len(shares) == 0 || shares[len(shares)-1].Partition != at.partition {
			shares = append(shares, txn.Share{Partition: at.partition})
		}
		if err := addPart(&shares[len(shares)-1], at.part); err != nil {
			return err
		}
		if at.state >= 0 {
			order = append(order, at.state)
		}
	}
	if len(shares) > 0 {
		r.mutation.propose.Others, r.mutation.stateOrder = shares, order
	}
	return nil
}

// checkShares checks that a transaction over several partitions has a key in its home, and that each share fits into an entry.
func checkShares(own *txn.Share, others []txn.Share) *kverr.Error {
	if len(own.Checks)+len(own.Writes) == 0 {
		return kverr.Newf(kverr.BadRequest, "no key of the transaction belongs to partition %d", own.Partition)
	}
	err := own.Validate()
	for i := 0; i < len(others) && err == nil; i++ {
		err = others[i].Validate()
	}
	if err != nil {
		return kverr.New(kverr.BadRequest, err.Error())
	}
	return nil
}

// addPart adds a part of a transaction to the share of its partition.
func addPart(s *txn.Share, part *kringv1.Request_Part) *kverr.Error {
	if part.Op == kringv1.Op_OP_GET || part.Condition != nil {
		s.Checks = append(s.Checks, entry.Check{Key: part.Key, Condition: wire.ToCondition(part.Condition), WithValue: part.Op == kringv1.Op_OP_GET})
	}
	if part.Op != kringv1.Op_OP_PUT && (len(part.Value) != 0 || part.Attributes != nil || part.TtlMillis != 0) {
		return kverr.New(kverr.BadRequest, "only a put carries a value, attributes or a time to live")
	}
	switch part.Op {
	case kringv1.Op_OP_GET:
		if part.Condition != nil {
			return kverr.New(kverr.BadRequest, "a get has no condition")
		}
	case kringv1.Op_OP_UNSPECIFIED:
		if part.Condition == nil {
			return kverr.New(kverr.BadRequest, "a part without an operation needs a condition")
		}
	case kringv1.Op_OP_PUT:
		put := entry.Entry{Op: entry.OpPut, Key: part.Key, Value: part.Value, Attributes: wire.ToAttributes(part.Attributes)}
		put.Renewal = part.Renewal
		if part.TtlMillis != 0 {
			put.Attributes.ExpiresMillis = part.TtlMillis // the protocol replaces the duration with a time
		}
		s.Writes, s.TTLs = append(s.Writes, put), append(s.TTLs, part.TtlMillis)
	case kringv1.Op_OP_DELETE:
		s.Writes, s.TTLs = append(s.Writes, entry.Entry{Op: entry.OpDelete, Key: part.Key}), append(s.TTLs, 0)
	default:
		return kverr.Newf(kverr.BadRequest, "operation %d is not possible in a transaction", part.Op)
	}
	return nil
}

// inRequestOrder returns the states of an answer in the order of the request's parts. If a faulty client has used the ID of a running
// request again, the states are those of the other request, and their number may differ.
func (m *mutation) inRequestOrder(states []*kringv1.Response_State) []*kringv1.Response_State {
	if len(m.stateOrder) != len(states) {
		return states
	}
	out := make([]*kringv1.Response_State, len(states))
	for i, s := range states {
		out[m.stateOrder[i]] = s
	}
	return out
}

// transactionWrites reports whether a transaction puts or deletes a key.
func transactionWrites(req *kringv1.Request) bool {
	return slices.ContainsFunc(req.Parts, func(p *kringv1.Request_Part) bool {
		return p.Op == kringv1.Op_OP_PUT || p.Op == kringv1.Op_OP_DELETE
	})
}

// requestBytes returns the bytes of keys and values in a request. Of a transaction, it also counts the attributes and the conditions,
// because they can take 16 MiB too.
func requestBytes(req *kringv1.Request) int {
	n := len(req.Key) + len(req.Value)
	for _, part := range req.Parts {
		n += len(part.Key) + len(part.Value) + part.Attributes.SizeVT() + part.Condition.SizeVT()
	}
	return n
}
