package archive

import (
	"context"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// Position says what the files have of a partition. Unless a scan is in progress, they have the state of every key that
// has not changed after Seq.
type Position struct {
	Seq uint64 `json:"seq"` // 0: they have nothing; every log begins with a no-op
	// Floor and Restores change when an operator may have dropped committed entries.
	Floor    uint64 `json:"floor,omitempty"`
	Restores uint16 `json:"restores,omitempty"`

	Epoch uint64 `json:"epoch,omitempty"` // the epoch of the last page; 0: written by a release without proofs
	Mark  []byte `json:"mark,omitempty"`  // the encoded BackupMark of that page; nil: its node has no marks

	ScanFrom  []byte `json:"scan_from,omitempty"`  // a scan continues at this key; nil: none is in progress
	ScanSince uint64 `json:"scan_since,omitempty"` // Seq before that scan
}

// WithoutPages returns the position of the same partition without any page.
func (p *Position) WithoutPages() Position { return Position{Floor: p.Floor, Restores: p.Restores} }

// DecodedMark decodes Mark. A malformed one becomes a mark that no primary accepts.
func (p *Position) DecodedMark() *kringv1.BackupMark {
	if p.Mark == nil {
		return nil
	}
	mark := new(kringv1.BackupMark)
	if mark.UnmarshalVTUnsafe(p.Mark) != nil {
		return new(kringv1.BackupMark)
	}
	return mark
}

// AdoptMark takes the epoch and the mark of a page, so that the next page can prove that it continues this one.
func (p *Position) AdoptMark(resp *kringv1.ReadPageResponse) (err error) {
	p.Epoch = resp.GetPosition().GetEpoch()
	p.Mark, err = resp.GetMark().MarshalVT()
	return err
}

// MayPrecede reports whether the numbers allow that a partition has reached at from p. That is no proof.
func (p *Position) MayPrecede(at *kringv1.BackupPosition) bool {
	return p.Floor == at.GetSeqFloor() && p.Restores == ring.Epoch(at.GetEpoch()).Restores() && p.Seq <= at.GetSeq()
}

// SamePrimary reports whether at is of the process and the epoch of the last page, and not older than that page.
func (p *Position) SamePrimary(at *kringv1.BackupPosition) bool {
	mark := p.DecodedMark()
	return p.Epoch == at.GetEpoch() && mark.GetRun() == at.GetRun() && mark.GetSeq() <= at.GetSeq()
}

// UnchangedAt reports whether the process that made the mark has provably logged nothing from p up to at.
func (p *Position) UnchangedAt(at *kringv1.BackupPosition) bool {
	return p.Mark != nil && p.Seq == at.GetSeq() && p.SamePrimary(at)
}

// ContinuedBy reports whether a page continues p. The request must have had p's mark.
func (p *Position) ContinuedBy(resp *kringv1.ReadPageResponse) bool {
	switch {
	case resp.GetUnproven() || !p.MayPrecede(resp.GetPosition()):
		return false
	case p.Seq == 0:
		return true
	case p.Mark == nil:
		return p.SamePrimary(resp.GetPosition())
	}
	return resp.GetMark() != nil
}

// VerifyContinuity asks the primary whether its log continues p. If so, p gets a newer mark.
func (p *Position) VerifyContinuity(ctx context.Context, c Cluster, cluster string, at *kringv1.BackupPosition) (bool, error) {
	if p.Mark == nil || !p.MayPrecede(at) {
		return false, nil
	}
	for {
		resp, err := c.ReadPage(ctx, &kringv1.ReadPageRequest{
			ClusterId: cluster, Partition: at.GetPartition(), Log: true, Urgent: true, Since: at.GetSeq() - 1, Until: at.GetSeq(), Mark: p.DecodedMark(),
		})
		switch {
		case err != nil:
			return false, err
		case resp.GetPostponed():
		case !p.ContinuedBy(resp):
			return false, nil
		default:
			return true, p.AdoptMark(resp)
		}
	}
}
