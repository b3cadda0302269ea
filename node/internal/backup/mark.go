package backup

import (
	"errors"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// Marks prove to a backup that a log continues the one from which its earlier pages came. Sequence numbers and epochs
// cannot prove that: after all disks were set back, both are used again.

// errHistoryPending means that the store cannot say yet whether its log has an entry.
var errHistoryPending = errors.New("it is still indexing its log")

// newMark returns the mark of the last applied entry. A page that was read before has no later change.
func newMark(history store.Historian, at *kringv1.BackupPosition) (*kringv1.BackupMark, error) {
	id := ring.PartitionID(at.GetPartition())
	mark := &kringv1.BackupMark{Seq: history.LastApplied(id), Epoch: at.GetEpoch(), Run: at.GetRun()}
	var err error
	mark.Fingerprint, err = entryFingerprint(history, id, mark.Seq)
	return mark, err
}

// continuesMark reports whether the log of the primary at a position provably has the entry of a mark. If the log no longer
// holds that entry, only the primary that made the mark knows, and only within the same epoch. A nil mark needs no proof.
func continuesMark(history store.Historian, at *kringv1.BackupPosition, mark *kringv1.BackupMark) (bool, error) {
	if mark == nil {
		return true, nil
	}
	id := ring.PartitionID(at.GetPartition())
	if mark.GetSeq() > history.LastApplied(id) {
		return false, nil
	}
	found, err := entryFingerprint(history, id, mark.GetSeq())
	if err != nil {
		return false, err
	}
	if found != 0 && mark.GetFingerprint() != 0 {
		return found == mark.GetFingerprint(), nil
	}
	return mark.GetRun() == at.GetRun() && mark.GetEpoch() == at.GetEpoch(), nil
}

// entryFingerprint returns the fingerprint of an applied entry; 0: the log no longer holds it.
func entryFingerprint(history store.Historian, id ring.PartitionID, seq uint64) (uint64, error) {
	e, err := loggedEntry(history, id, seq)
	if e == nil {
		return 0, err
	}
	return fingerprint(e), nil
}

// loggedEntry returns an applied entry; nil: the log no longer holds it.
func loggedEntry(history store.Historian, id ring.PartitionID, seq uint64) (*entry.Entry, error) {
	if seq == 0 {
		return nil, nil
	}
	encoded, err := history.History(id, seq-1, seq, 1)
	switch {
	case errors.Is(err, store.ErrTrimmed):
		return nil, nil
	case err != nil:
		return nil, err
	case len(encoded) == 0:
		return nil, errHistoryPending
	}
	e := new(entry.Entry)
	if err := entry.Decode(encoded[0], e); err != nil {
		return nil, err
	}
	return e, nil
}

// fingerprint returns a hash that is the same on all replicas of an entry, and never 0. The hybrid time and the request's ID
// distinguish the entry from another one with the same sequence number and epoch.
func fingerprint(e *entry.Entry) uint64 {
	return xxhash.Sum64(fmt.Appendf(nil, "%d %d %x", uint64(e.Epoch), e.HybridTime, e.Request[:])) | 1
}
