package backup

import (
	"context"
	"errors"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const maxReadLogsBytes = 1 << 20 // bytes that one call of ReadLogs reads; the last entry may exceed it

// ReadLogs reads log entries for a continuous backup. Applied entries are the same on all replicas, so it needs no role.
// It leaves out a range that this replica has not reached. It does not wait for the rate limit of moves: a backup that is
// slower than the clients' writes would lose its place in the log.
func (s *Server) ReadLogs(ctx context.Context, req *kringv1.ReadLogsRequest) (*kringv1.LogPages, error) {
	if err := s.Admit(ctx); err != nil {
		return nil, err
	}
	defer s.pagesInFlight.Add(-1)
	if s.pagesInFlight.Add(1) > maxConcurrentPages {
		return nil, kverr.ToGRPC(errTooManyPages)
	}
	resp, left := new(kringv1.LogPages), knob.Value("backup.log-bytes", maxReadLogsBytes)
	for _, r := range req.GetRanges() {
		if left <= 0 {
			knob.Mark("backup.log-bytes")
			break
		}
		switch p, err := readRange(s.Store, r, &left); {
		case errors.Is(err, errHistoryPending):
		case errors.Is(err, store.ErrTrimmed):
			resp.Pages = append(resp.Pages, &kringv1.LogPage{Partition: r.GetPartition(), Trimmed: true})
		case err != nil:
			return nil, kverr.ToGRPC(pageError(err))
		default:
			p.Run = s.processID
			resp.Pages = append(resp.Pages, p)
		}
	}
	return resp, nil
}

// readRange reads the beginning of a range, and subtracts the bytes from left, which must be above 0.
func readRange(history store.Historian, r *kringv1.LogRange, left *int) (*kringv1.LogPage, error) {
	id := ring.PartitionID(r.GetPartition())
	applied := history.LastApplied(id)
	until := min(r.GetUntil(), applied)
	if applied < r.GetMarkSeq() || until <= r.GetSince() && until < r.GetUntil() {
		return nil, errHistoryPending
	}
	out := &kringv1.LogPage{Partition: r.GetPartition(), Since: r.GetSince(), Seq: r.GetSince()}
	marked, err := loggedEntry(history, id, r.GetMarkSeq())
	if err != nil {
		return nil, err
	}
	if marked != nil {
		out.MarkFingerprint, out.MarkEpoch = fingerprint(marked), uint64(marked.Epoch)
	}
	changes := make(map[string]*kringv1.BackupRecord)
	for out.Seq < until && *left > 0 {
		encoded, err := history.History(id, out.Seq, until, *left)
		if err != nil {
			return nil, err
		}
		if len(encoded) == 0 {
			return nil, errHistoryPending
		}
		last, read, err := collectChanges(changes, encoded, !r.GetWithoutExpiries())
		if err != nil {
			return nil, err
		}
		out.Seq, out.Fingerprint, *left = last.Seq, fingerprint(&last), *left-read
	}
	var p page
	err = p.addSorted(changes)
	out.Records = p.Records
	return out, err
}
