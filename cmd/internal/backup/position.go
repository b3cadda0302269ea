package backup

import (
	"context"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// position says what the files have of a partition. Unless a scan is in progress, they have the state of every key that
// has not changed after Seq.
type position struct {
	Seq uint64 `json:"seq"` // 0: they have nothing; every log begins with a no-op
	// Floor and Restores change when an operator may have dropped committed entries.
	Floor    uint64 `json:"floor,omitempty"`
	Restores uint16 `json:"restores,omitempty"`

	Epoch uint64 `json:"epoch,omitempty"` // of the last page; 0: written by a release without proofs
	Mark  []byte `json:"mark,omitempty"`  // the encoded BackupMark of that page; nil: its node has no marks

	ScanFrom  []byte `json:"scan_from,omitempty"`  // a scan continues at this key; nil: none is in progress
	ScanSince uint64 `json:"scan_since,omitempty"` // Seq before that scan
}

// emptied returns the position of the same partition without any page.
func (p *position) emptied() position { return position{Floor: p.Floor, Restores: p.Restores} }

// mark decodes Mark. A malformed one becomes a mark that no primary accepts.
func (p *position) mark() *kringv1.BackupMark {
	if p.Mark == nil {
		return nil
	}
	mark := new(kringv1.BackupMark)
	if mark.UnmarshalVT(p.Mark) != nil {
		return new(kringv1.BackupMark)
	}
	return mark
}

func (p *position) adoptMark(resp *kringv1.ReadPageResponse) (err error) {
	p.Epoch = resp.GetPosition().GetEpoch()
	p.Mark, err = resp.GetMark().MarshalVT()
	return err
}

// leadsTo reports whether the numbers allow that a partition has reached at from p. That is no proof.
func (p *position) leadsTo(at *kringv1.BackupPosition) bool {
	return p.Floor == at.GetSeqFloor() && p.Restores == ring.Epoch(at.GetEpoch()).Restores() && p.Seq <= at.GetSeq()
}

// samePrimary reports whether at is of the process and the epoch of the last page, and not older than that page.
func (p *position) samePrimary(at *kringv1.BackupPosition) bool {
	mark := p.mark()
	return p.Epoch == at.GetEpoch() && mark.GetRun() == at.GetRun() && mark.GetSeq() <= at.GetSeq()
}

// stillAt reports whether the process that made the mark has provably logged nothing from p up to at.
func (p *position) stillAt(at *kringv1.BackupPosition) bool {
	return p.Mark != nil && p.Seq == at.GetSeq() && p.samePrimary(at)
}

// continuedBy reports whether a page continues p. The request must have had p's mark.
func (p *position) continuedBy(resp *kringv1.ReadPageResponse) bool {
	switch {
	case resp.GetUnproven() || !p.leadsTo(resp.GetPosition()):
		return false
	case p.Seq == 0:
		return true
	case p.Mark == nil:
		return p.samePrimary(resp.GetPosition())
	}
	return resp.GetMark() != nil
}

// probe asks the primary whether its log continues p. If so, p gets a newer mark.
func (p *position) probe(ctx context.Context, c Cluster, cluster string, at *kringv1.BackupPosition) (bool, error) {
	if p.Mark == nil || !p.leadsTo(at) {
		return false, nil
	}
	for {
		resp, err := c.ReadPage(ctx, &kringv1.ReadPageRequest{
			ClusterId: cluster, Partition: at.GetPartition(), Log: true, Urgent: true, Since: at.GetSeq() - 1, Until: at.GetSeq(), Mark: p.mark(),
		})
		switch {
		case err != nil:
			return false, err
		case resp.GetPostponed():
		case !p.continuedBy(resp):
			return false, nil
		default:
			return true, p.adoptMark(resp)
		}
	}
}
