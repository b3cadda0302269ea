package node

import (
	"github.com/kringdb/kring/node/entry"
	"github.com/kringdb/kring/node/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// checkTransaction is check for a transaction. It also sets the entry, the checks and the TTLs.
func (r *request) checkTransaction(req *kringv1.Request, partitions uint32) *kverr.Error {
	if len(req.Parts) == 0 || len(req.Parts) > entry.MaxParts {
		return kverr.Newf(kverr.BadRequest, "a transaction of %d operations: 1 to %d are possible", len(req.Parts), entry.MaxParts)
	}
	e, propose := &r.mutation.entry, &r.mutation.propose
	e.Op = entry.OpTransaction
	seen := make(map[string]bool, len(req.Parts))
	gets := 0
	for _, part := range req.Parts {
		switch {
		case len(part.Key) == 0 || len(part.Key) > ring.MaxKeyBytes:
			return kverr.Newf(kverr.KeyTooLong, "a key of %d bytes in a transaction: 1 to %d are possible", len(part.Key), ring.MaxKeyBytes)
		case partitions != 0 && uint32(ring.PartitionOf(part.Key, partitions)) != req.Partition:
			return kverr.Newf(kverr.DifferentTags, "the key %.100q is in another partition than the first one of the transaction", part.Key)
		case seen[string(part.Key)]:
			return kverr.Newf(kverr.BadRequest, "the key %.100q stands twice in the transaction", part.Key)
		}
		seen[string(part.Key)] = true
		if err := r.addPart(part); err != nil {
			return err
		}
		if part.Op == kringv1.Op_OP_GET {
			gets++
		}
	}
	switch {
	case gets != 0 && gets != len(req.Parts):
		return kverr.New(kverr.BadRequest, "a transaction either only reads or only checks and writes")
	case len(e.Parts) == 0:
		return nil // nothing is logged, so a repeat needs no request ID
	case len(req.RequestId) != len(entry.RequestID{}):
		return kverr.New(kverr.BadRequest, "a transaction that writes carries a request id of 16 bytes")
	case len(req.IdempotencyKey) == 0 && len(req.IdempotencyHash) != 0:
		return kverr.New(kverr.BadRequest, "a hash without an idempotency key")
	}
	if r.setIdempotency(req); len(propose.TTLs) > 0 {
		for i, ttl := range propose.TTLs {
			if ttl != 0 {
				e.Parts[i].Attributes.ExpiresMillis = ttl // the protocol replaces the duration with a time
			}
		}
	}
	if err := e.Validate(); err != nil {
		return kverr.New(kverr.BadRequest, err.Error())
	}
	return nil
}

func (r *request) addPart(part *kringv1.Request_Part) *kverr.Error {
	e, propose := &r.mutation.entry, &r.mutation.propose
	if part.Op == kringv1.Op_OP_GET || part.Condition != nil {
		propose.Checks = append(propose.Checks, replica.Check{
			Key: part.Key, Condition: toCondition(part.Condition), WithValue: part.Op == kringv1.Op_OP_GET,
		})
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
		e.Parts = append(e.Parts, entry.Entry{Op: entry.OpPut, Key: part.Key, Value: part.Value, Attributes: toAttributes(part.Attributes)})
		propose.TTLs = append(propose.TTLs, part.TtlMillis)
	case kringv1.Op_OP_DELETE:
		e.Parts = append(e.Parts, entry.Entry{Op: entry.OpDelete, Key: part.Key})
		propose.TTLs = append(propose.TTLs, 0)
	default:
		return kverr.Newf(kverr.BadRequest, "operation %d is not possible in a transaction", part.Op)
	}
	return nil
}

// stores reports whether a request may take more space on the disk.
func stores(req *kringv1.Request) bool {
	switch req.Op {
	case kringv1.Op_OP_PUT, kringv1.Op_OP_INCREMENT, kringv1.Op_OP_TOUCH:
		return true
	case kringv1.Op_OP_TRANSACT:
		for _, part := range req.Parts {
			if part.Op == kringv1.Op_OP_PUT {
				return true
			}
		}
	}
	return false
}

// sizeOf returns the bytes of keys and values in a request.
func sizeOf(req *kringv1.Request) int {
	n := len(req.Key) + len(req.Value)
	for _, part := range req.Parts {
		n += len(part.Key) + len(part.Value)
	}
	return n
}

func fromStates(states []replica.State, checks []replica.Check) []*kringv1.Response_State {
	out := make([]*kringv1.Response_State, len(states))
	for i := range states {
		s := &states[i]
		out[i] = &kringv1.Response_State{
			Exists: s.Exists, Version: s.Version, Value: s.Value, TtlMillis: s.TTLMillis,
			Failed: !checks[i].Condition.Holds(s.Version, s.Exists),
		}
		if s.Exists && checks[i].WithValue {
			out[i].Attributes = fromAttributes(&s.Attributes)
		}
	}
	return out
}
