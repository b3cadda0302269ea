package entry

import (
	"encoding/binary"
	"fmt"

	"github.com/kringdb/kring/ring"
)

// RecordKind is the kind of a record in the node-wide log. The values are stored on disk: only add new ones.
type RecordKind uint8

// The kinds of record. All but RecordEntry are control records.
const (
	RecordEntry    RecordKind = 1 // an entry of a partition's log: Seq, Epoch, Payload = encoded Entry
	RecordPromise  RecordKind = 2 // the replica promises Epoch: Payload = EncodeConfiguration of that epoch
	RecordTruncate RecordKind = 3 // entries above Seq are void
	RecordOpen     RecordKind = 4 // a new, empty Generation was opened
	// RecordFlip: Generation becomes the current one. Then applied = trim = Seq, and entry Seq was first logged in
	// Epoch. Payload = EncodeFlip.
	RecordFlip RecordKind = 5
	RecordDrop RecordKind = 6 // Generation is void
	// RecordJump: every entry in the log is applied, and the log continues above Seq. Then applied = trim = Seq, in
	// Epoch. The data stays as it is. Payload = EncodeJump.
	RecordJump RecordKind = 7
)

// Record is one record of the node-wide log.
type Record struct {
	Kind       RecordKind
	Partition  ring.PartitionID
	Generation uint32 // 0: the current one
	Seq        uint64
	Epoch      ring.Epoch
	Payload    []byte // its meaning depends on Kind; Store.Append copies it
}

// EncodeFlip returns the payload of a RecordFlip. The hybrid time is at least that of every entry up to the record's
// Seq.
func EncodeFlip(hybridTime uint64) []byte { return binary.LittleEndian.AppendUint64(nil, hybridTime) }

// DecodeFlip decodes what EncodeFlip returned. An empty payload gives 0: older versions did not keep the time. The
// error wraps ErrMalformed.
func DecodeFlip(payload []byte) (hybridTime uint64, err error) {
	switch len(payload) {
	case 0:
		return 0, nil
	case 8:
		return binary.LittleEndian.Uint64(payload), nil
	}
	return 0, fmt.Errorf("%w: flip of %d bytes", ErrMalformed, len(payload))
}

// EncodeJump returns the payload of a RecordJump: the last entry of the log before the jump.
func EncodeJump(from uint64) []byte { return binary.LittleEndian.AppendUint64(nil, from) }

// DecodeJump decodes what EncodeJump returned. The error wraps ErrMalformed.
func DecodeJump(payload []byte) (from uint64, err error) {
	if len(payload) != 8 {
		return 0, fmt.Errorf("%w: jump of %d bytes", ErrMalformed, len(payload))
	}
	return binary.LittleEndian.Uint64(payload), nil
}

// EpochStart is the start of a run of entries that were first logged in the same epoch.
type EpochStart struct {
	Epoch ring.Epoch
	First uint64 // seq of the run's first entry
}

// Recovered is the state of a partition that the store found on disk at its start.
type Recovered struct {
	Partition     ring.PartitionID
	Promised      ring.Epoch // zero: none
	Configuration []byte     // EncodeConfiguration of the promised epoch
	Applied       uint64     // the data contains at least the entries up to this one
	Trim          uint64     // the log contains the entries after this one
	TrimEpoch     ring.Epoch // the epoch in which entry Trim was first logged
	Last          uint64     // last entry in the log; Trim if there is none. Never below Applied
	Epochs        []EpochStart
	// HybridTime is at least that of every entry up to Applied, including trimmed ones. 0: no entry was applied, or an
	// older version trimmed them and did not keep the time.
	HybridTime uint64
}
