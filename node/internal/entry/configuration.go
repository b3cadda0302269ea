package entry

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/kringdb/kring/ring"
)

// An encoded configuration, little endian:
//
//	format      1 byte: formatConfiguration, or formatConfigurationFloor if the seq floor is not 0
//	partition   4 bytes
//	epoch       8 bytes
//	primary     a member
//	in-sync     1 byte of count, and the members
//	joining     1 byte of count, and the members
//	seq floor   8 bytes, only with formatConfigurationFloor
//	CRC         4 bytes, CRC-32C of everything before
//
// A member is 1 byte of length, the node ID, and 8 bytes of store ID.
const (
	formatConfiguration      = 1
	formatConfigurationFloor = 2
)

// MaxMembers limits the in-sync members of an encoded configuration, and separately its joining members. It leaves room
// for members that are added before others leave.
const MaxMembers = 4 * ring.MaxReplicas

// MaxNodeIDBytes limits the length of a node ID.
const MaxNodeIDBytes = 255

// MaxConfigurationBytes limits the length of an encoded configuration.
const MaxConfigurationBytes = 1 + 4 + 8 + 2 + 8 + crcBytes + (2*MaxMembers+1)*(1+MaxNodeIDBytes+8)

// EncodeConfiguration encodes p for a promise. It panics if p exceeds the limits above. Configurations come from the
// coordinators, which keep these limits.
func EncodeConfiguration(p ring.Partition) []byte {
	if len(p.InSync) > MaxMembers || len(p.Joining) > MaxMembers {
		panic(fmt.Sprintf("entry: configuration with %d in-sync and %d joining members, at most %d each",
			len(p.InSync), len(p.Joining), MaxMembers))
	}
	le := binary.LittleEndian
	b := make([]byte, 0, 32+24*(1+len(p.InSync)+len(p.Joining)))
	format := byte(formatConfiguration)
	if p.SeqFloor != 0 {
		format = formatConfigurationFloor
	}
	b = append(b, format)
	b = le.AppendUint32(b, uint32(p.ID))
	b = le.AppendUint64(b, uint64(p.Epoch))
	b = appendReplica(b, p.Primary)
	b = appendReplicas(b, p.InSync)
	b = appendReplicas(b, p.Joining)
	if p.SeqFloor != 0 {
		b = le.AppendUint64(b, p.SeqFloor)
	}
	return le.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// DecodeConfiguration decodes what EncodeConfiguration returned. The result shares no memory with b. The error wraps
// ErrMalformed.
func DecodeConfiguration(b []byte) (ring.Partition, error) {
	if len(b) < 1+4+8+crcBytes || len(b) > MaxConfigurationBytes {
		return ring.Partition{}, fmt.Errorf("%w: configuration of %d bytes", ErrMalformed, len(b))
	}
	body := b[:len(b)-crcBytes]
	if b[0] != formatConfiguration && b[0] != formatConfigurationFloor {
		return ring.Partition{}, fmt.Errorf("%w: configuration of format %d", ErrMalformed, b[0])
	}
	if got, want := crc32.Checksum(body, castagnoli), binary.LittleEndian.Uint32(b[len(body):]); got != want {
		return ring.Partition{}, fmt.Errorf("%w: configuration's checksum %08x, should be %08x", ErrMalformed, got, want)
	}
	d := decoder{b: body[1:]}
	p := ring.Partition{ID: ring.PartitionID(d.uint32()), Epoch: ring.Epoch(d.uint64())}
	p.Primary = d.replica()
	p.InSync = d.replicas()
	p.Joining = d.replicas()
	if b[0] == formatConfigurationFloor {
		p.SeqFloor = d.uint64()
		d.truncated = d.truncated || p.SeqFloor == 0
	}
	if d.truncated || len(d.b) != 0 {
		return ring.Partition{}, fmt.Errorf("%w: configuration cut short or too long", ErrMalformed)
	}
	return p, nil
}

func appendReplica(b []byte, r ring.Replica) []byte {
	if len(r.Node) > MaxNodeIDBytes {
		panic(fmt.Sprintf("entry: node id of %d bytes, at most %d", len(r.Node), MaxNodeIDBytes))
	}
	b = append(append(b, byte(len(r.Node))), r.Node...)
	return binary.LittleEndian.AppendUint64(b, uint64(r.Store))
}

func appendReplicas(b []byte, rs []ring.Replica) []byte {
	b = append(b, byte(len(rs)))
	for _, r := range rs {
		b = appendReplica(b, r)
	}
	return b
}

func (d *decoder) replica() ring.Replica {
	node := d.readBytes(int(d.byte()))
	return ring.Replica{Node: ring.NodeID(node), Store: ring.StoreID(d.uint64())}
}

func (d *decoder) replicas() []ring.Replica {
	n := int(d.byte())
	if n > MaxMembers {
		d.truncated = true
		return nil
	}
	var out []ring.Replica
	for range n {
		out = append(out, d.replica())
	}
	return out
}
