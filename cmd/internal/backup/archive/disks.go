package archive

import (
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// Disk is the state of one node's data directory at a cut. The fields are those of kringv1.DiskHistory.
type Disk struct {
	Store  uint64 `json:"store"`
	Boot   uint64 `json:"boot"`
	Start  uint64 `json:"start"`
	LogEnd uint64 `json:"log_end"`
	Copies uint32 `json:"copies"`
}

// Disks are the data directories of all primaries at a cut. Older releases record none.
type Disks []Disk

// DisksAt returns the disks of a cut.
func DisksAt(at *kringv1.BackupPositions) (all Disks) {
	for _, h := range at.GetDisks() {
		if n := len(h.GetStarts()); n > 0 {
			running := h.Starts[n-1]
			all = append(all, Disk{h.GetStoreId(), running.GetBootCount(), running.GetStartId(), h.GetLogEnd(), h.GetCopies()})
		}
	}
	return all
}

// RolledBack reports whether so many disks were set back since the cut that a partition may have had all its in-sync
// copies on them. Fewer disks get their entries back from the other copies.
func (all Disks) RolledBack(now *kringv1.BackupPositions) bool {
	histories := make(map[uint64]*kringv1.DiskHistory, len(now.GetDisks()))
	for _, h := range now.GetDisks() {
		histories[h.GetStoreId()] = h
	}
	var compared, setBack uint32
	copies := ^uint32(0)
	for _, d := range all {
		h, ok := histories[d.Store]
		if ok {
			compared++
		}
		if ok && d.isRolledBackIn(h) {
			setBack, copies = setBack+1, min(copies, d.Copies)
		}
	}
	return setBack > 0 && setBack >= min(copies, compared)
}

// isRolledBackIn reports whether the history of a directory proves that it does not continue from d.
func (d Disk) isRolledBackIn(h *kringv1.DiskHistory) bool {
	var running uint64
	for _, s := range h.GetStarts() {
		running = s.GetBootCount()
		if running > d.Boot {
			return s.GetLogEnd() < d.LogEnd
		}
		if running == d.Boot && s.GetStartId() != d.Start {
			return true
		}
	}
	return running < d.Boot || h.GetLogEnd() < d.LogEnd
}
