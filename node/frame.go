package node

import (
	"fmt"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/node/internal/wire"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// frameEncoder encodes the protocol's frames for a peer. The next call of encode reuses the message that encode has
// returned, and all that it refers to.
type frameEncoder struct {
	frame    kringv1.PeerFrame
	appends  messagePool[kringv1.Append]
	acks     messagePool[kringv1.Ack]
	messages messagePool[kringv1.TransactionMessage]
	entries  [][]byte
}

// messagePool reuses messages for the next frame. No code reads them after the current frame is sent.
type messagePool[T any] struct {
	all  []*T
	used int
}

// next returns a message that may have been used before. The caller must set every field.
func (p *messagePool[T]) next() *T {
	if p.used == len(p.all) {
		p.all = append(p.all, new(T))
	}
	p.used++
	return p.all[p.used-1]
}

// inUse returns the messages that next has returned since the last reset.
func (p *messagePool[T]) inUse() []*T { return p.all[:p.used] }

const maxPooledMessages = 1024 // most messages that a pool keeps; a frame rarely has more

func (p *messagePool[T]) reset() {
	if len(p.all) > maxPooledMessages {
		p.all = nil
	}
	p.used = 0
}

// reset releases everything that the last frame refers to.
func (e *frameEncoder) reset() {
	for _, a := range e.appends.inUse() {
		a.Entries, a.Configuration = nil, nil
	}
	clear(e.entries)
	if len(e.entries) > maxPooledMessages {
		e.entries = nil
	}
	e.entries = e.entries[:0]
	e.appends.reset()
	e.acks.reset()
	for _, m := range e.messages.inUse() {
		m.Parts, m.States = nil, nil
	}
	e.messages.reset()
	e.frame.Reset()
}

func (e *frameEncoder) encode(f *replica.Frame, boot uint64) *kringv1.PeerFrame {
	e.reset()
	out := &e.frame
	out.SentAt = int64(f.SentAt)
	for i := range f.Appends {
		e.encodeAppend(e.appends.next(), &f.Appends[i])
	}
	out.Appends = e.appends.inUse()
	for i := range f.Acks {
		a, to := &f.Acks[i], e.acks.next()
		to.Partition, to.Epoch, to.Match = uint32(a.Partition), uint64(a.Epoch), a.Match
		to.Mismatch, to.Hint, to.Barrier = a.Mismatch, a.Hint, a.Barrier
		to.SentAt, to.BootCount = int64(a.SentAt), boot
		to.TellsEnd, to.EndEpoch, to.EndSeq, to.EndCommitted = a.TellsEnd, uint64(a.EndEpoch), a.EndSeq, a.EndCommitted
	}
	out.Acks = e.acks.inUse()
	for _, m := range f.Messages {
		encodeMessage(e.messages.next(), m)
	}
	out.Messages = e.messages.inUse()
	for i := range f.Decided {
		out.Decided = append(out.Decided, ringpb.FromPartition(&f.Decided[i]))
	}
	if b := f.Beacon; b != nil {
		count := len(b.Entries)
		out.Beacon = &kringv1.Beacon{
			Leaving: b.Leaving,
			Number:  b.Number, Partitions: make([]uint32, count), Epochs: make([]uint64, count), Committed: make([]uint64, count),
		}
		for i, e := range b.Entries {
			out.Beacon.Partitions[i], out.Beacon.Epochs[i], out.Beacon.Committed[i] = uint32(e.Partition), uint64(e.Epoch), e.Committed
		}
	}
	if b := f.BeaconAck; b != nil {
		out.BeaconAck = &kringv1.BeaconAck{Number: b.Number, BootCount: boot}
		for _, p := range b.Exceptions {
			out.BeaconAck.Exceptions = append(out.BeaconAck.Exceptions, uint32(p))
		}
	}
	out.NearRequest, out.NearGrant = wire.FromNearRequest(f.NearRequest), wire.FromNearGrant(f.NearGrant)
	return out
}

func (e *frameEncoder) encodeAppend(to *kringv1.Append, a *replica.Append) {
	to.Partition, to.Epoch = uint32(a.Partition), uint64(a.Epoch)
	to.PrevSeq, to.PrevEpoch = a.PrevSeq, uint64(a.PrevEpoch)
	to.Committed, to.Barrier, to.FetchSnapshot = a.Committed, a.Barrier, a.FetchSnapshot
	to.AskEnd, to.Open, to.JumpEpoch, to.Visible = a.AskEnd, a.Open, uint64(a.JumpEpoch), a.Visible
	to.Entries, to.Configuration = nil, nil
	if len(a.Entries) > 0 {
		from := len(e.entries)
		for i := range a.Entries {
			e.entries = append(e.entries, a.Entries[i].Bytes)
		}
		to.Entries = e.entries[from:len(e.entries):len(e.entries)]
	}
	if a.Configuration != nil {
		to.Configuration = ringpb.FromPartition(a.Configuration)
	}
}

// decodeFrame decodes a frame from a peer and checks it, including the checksum of every entry. So the protocol gets
// only well-formed frames. partitions is the number of partitions of the cluster. Entries alias the frame's bytes.
func decodeFrame(in *kringv1.PeerFrame, partitions uint32) (*replica.Frame, error) {
	f := &replica.Frame{
		SentAt: replica.Time(in.SentAt), NearRequest: wire.ToNearRequest(in.NearRequest), NearGrant: wire.ToNearGrant(in.NearGrant),
	}
	if err := decodeAppends(f, in.Appends, partitions); err != nil {
		return nil, err
	}
	if len(in.Acks) > 0 {
		f.Acks = make([]replica.Ack, len(in.Acks))
	}
	for i, a := range in.Acks {
		f.Acks[i] = replica.Ack{
			Partition: ring.PartitionID(a.Partition), Epoch: ring.Epoch(a.Epoch), Match: a.Match,
			Mismatch: a.Mismatch, Hint: a.Hint, SentAt: replica.Time(a.SentAt), Barrier: a.Barrier,
			TellsEnd: a.TellsEnd, EndEpoch: ring.Epoch(a.EndEpoch), EndSeq: a.EndSeq, EndCommitted: a.EndCommitted,
		}
	}
	for _, encoded := range in.Messages {
		m, err := decodeMessage(encoded, partitions)
		if err != nil {
			return nil, err
		}
		f.Messages = append(f.Messages, m)
	}
	for _, d := range in.Decided {
		config := ringpb.ToPartition(d)
		if d.GetId() >= partitions {
			return nil, fmt.Errorf("node: configuration of partition %d of %d", d.GetId(), partitions)
		}
		if err := checkConfiguration(&config); err != nil {
			return nil, err
		}
		f.Decided = append(f.Decided, config)
	}
	if b := in.Beacon; b != nil {
		if len(b.Epochs) != len(b.Partitions) || len(b.Committed) != len(b.Partitions) {
			return nil, fmt.Errorf("node: a beacon with %d partitions, %d epochs and %d commit points",
				len(b.Partitions), len(b.Epochs), len(b.Committed))
		}
		f.Beacon = &replica.Beacon{Number: b.Number, Leaving: b.Leaving, Entries: make([]replica.BeaconEntry, len(b.Partitions))}
		for i, partition := range b.Partitions {
			f.Beacon.Entries[i] = replica.BeaconEntry{
				Partition: ring.PartitionID(partition), Epoch: ring.Epoch(b.Epochs[i]), Committed: b.Committed[i],
			}
		}
	}
	if b := in.BeaconAck; b != nil {
		f.BeaconAck = &replica.BeaconAck{Number: b.Number}
		for _, p := range b.Exceptions {
			f.BeaconAck.Exceptions = append(f.BeaconAck.Exceptions, ring.PartitionID(p))
		}
	}
	return f, nil
}

// decodeAppends allocates one array for the entries of all messages, because they are applied and released at about the
// same time.
func decodeAppends(f *replica.Frame, in []*kringv1.Append, partitions uint32) error {
	count := 0
	for _, a := range in {
		count += len(a.Entries)
	}
	if len(in) == 0 {
		return nil
	}
	f.Appends = make([]replica.Append, len(in))
	entries, encoded := make([]entry.Entry, count), make([]replica.Encoded, count)
	for i, a := range in {
		if a.Partition >= partitions {
			return fmt.Errorf("node: message for partition %d of %d", a.Partition, partitions)
		}
		n := len(a.Entries)
		if err := decodeAppend(&f.Appends[i], a, entries[:n:n], encoded[:n:n]); err != nil {
			return err
		}
		entries, encoded = entries[n:], encoded[n:]
	}
	return nil
}

// decodeAppend decodes one message into out, and its entries into the other arguments.
func decodeAppend(out *replica.Append, a *kringv1.Append, entries []entry.Entry, encoded []replica.Encoded) error {
	*out = replica.Append{
		Partition: ring.PartitionID(a.Partition), Epoch: ring.Epoch(a.Epoch),
		PrevSeq: a.PrevSeq, PrevEpoch: ring.Epoch(a.PrevEpoch),
		Committed: a.Committed, Barrier: a.Barrier, FetchSnapshot: a.FetchSnapshot, AskEnd: a.AskEnd, Open: a.Open,
		JumpEpoch: ring.Epoch(a.JumpEpoch), Visible: a.Visible,
	}
	if a.Configuration != nil {
		config := ringpb.ToPartition(a.Configuration)
		if config.ID != out.Partition || config.Epoch != out.Epoch {
			return fmt.Errorf("node: message for partition %d, epoch %v, carries the configuration of partition %d, epoch %v",
				out.Partition, out.Epoch, config.ID, config.Epoch)
		}
		if err := checkConfiguration(&config); err != nil {
			return err
		}
		out.Configuration = &config
	}
	if len(a.Entries) == 0 {
		return nil
	}
	out.Entries = encoded
	born := out.PrevEpoch // epochs never decrease in a log
	for i, b := range a.Entries {
		e, seq := &entries[i], a.PrevSeq+1+uint64(i)
		if err := entry.Decode(b, e); err != nil {
			return fmt.Errorf("node: partition %d, entry %d: %w", a.Partition, seq, err)
		}
		if e.Seq != seq || e.Epoch < born || e.Epoch > out.Epoch {
			return fmt.Errorf("node: partition %d, epoch %v: entry %d of epoch %v stands where %d of epoch %v or later should",
				a.Partition, out.Epoch, e.Seq, e.Epoch, seq, born)
		}
		born = e.Epoch
		out.Entries[i] = replica.Encoded{Entry: &entries[i], Bytes: b}
	}
	return nil
}

// checkConfiguration returns an error for a configuration that the coordinators cannot have decided.
func checkConfiguration(config *ring.Partition) error {
	if config.Epoch == 0 || len(config.InSync)+len(config.Joining) > entry.MaxMembers || !config.IsInSync(config.Primary) {
		return fmt.Errorf("node: partition %d, epoch %v: impossible configuration", config.ID, config.Epoch)
	}
	for _, set := range [][]ring.Replica{config.InSync, config.Joining} {
		for _, r := range set {
			if len(r.Node) > entry.MaxNodeIDBytes {
				return fmt.Errorf("node: partition %d: the name of a replica has %d bytes", config.ID, len(r.Node))
			}
		}
	}
	return nil
}
