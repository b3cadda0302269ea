package node

import (
	"fmt"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/txn"
	"github.com/kringdb/kring/node/internal/wire"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// encodeMessage encodes a message of a transaction into to, which may have been used before.
func encodeMessage(to *kringv1.TransactionMessage, m *txn.Message) {
	to.Kind, to.From, to.To, to.Forwarded = uint32(m.Kind), uint32(m.From), uint32(m.To), m.Forwarded
	to.Home, to.Epoch, to.Number, to.Seq = uint32(m.Run.Home), uint64(m.Run.Epoch), m.Run.Number, m.Seq
	to.AgeMillis, to.AgeNumber, to.Reservation = m.Age.Millis, m.Age.Number, m.Reservation
	to.Outcome, to.Reason = uint32(m.Outcome), m.Reason
	to.Parts, to.States = nil, wire.FromStates(m.States)
	if m.Share != nil {
		to.Parts = shareToParts(m.Share)
	}
}

// shareToParts returns a part for each check of s, and then one for each write.
func shareToParts(s *txn.Share) []*kringv1.Request_Part {
	all := make([]kringv1.Request_Part, len(s.Checks)+len(s.Writes))
	parts := make([]*kringv1.Request_Part, len(all))
	for i := range all {
		part := &all[i]
		parts[i] = part
		if i < len(s.Checks) {
			check := &s.Checks[i]
			part.Key, part.Condition = check.Key, wire.FromCondition(check.Condition)
			if check.WithValue {
				part.Op = kringv1.Op_OP_GET
			}
			continue
		}
		write := &s.Writes[i-len(s.Checks)]
		part.Op, part.Key = kringv1.Op_OP_DELETE, write.Key
		if write.Op == entry.OpPut {
			part.Op, part.Value, part.Attributes = kringv1.Op_OP_PUT, write.Value, wire.FromAttributes(&write.Attributes)
			part.TtlMillis, part.Renewal = s.TTLs[i-len(s.Checks)], write.Renewal
		}
	}
	return parts
}

// decodeMessage decodes and checks a message of a transaction. Keys and values alias the frame's bytes.
func decodeMessage(in *kringv1.TransactionMessage, partitions uint32) (*txn.Message, error) {
	if in.Kind > uint32(txn.Ask) || in.Outcome > uint32(txn.Unknown) {
		return nil, fmt.Errorf("node: message of a transaction of kind %d, with outcome %d", in.Kind, in.Outcome)
	}
	m := &txn.Message{
		Kind: txn.Kind(in.Kind), From: ring.PartitionID(in.From), To: ring.PartitionID(in.To), Forwarded: in.Forwarded,
		Run: entry.RunID{Home: ring.PartitionID(in.Home), Epoch: ring.Epoch(in.Epoch), Number: in.Number}, Seq: in.Seq,
		Reservation: in.Reservation, Outcome: txn.Outcome(in.Outcome), Reason: in.Reason, States: wire.ToStates(in.States),
	}
	if len(in.Parts) > 0 {
		m.Share, m.Age = &txn.Share{Partition: m.To}, entry.Age{Millis: in.AgeMillis, Home: m.Run.Home, Number: in.AgeNumber}
	}
	for _, part := range in.Parts {
		if partitions == 0 || ring.PartitionOf(part.Key, partitions) != m.To {
			return nil, fmt.Errorf("node: a transaction sends the key %.100q to partition %d", part.Key, m.To)
		}
		if err := addPart(m.Share, part); err != nil {
			return nil, fmt.Errorf("node: message of a transaction: %w", err)
		}
	}
	return m, m.Validate(partitions)
}
