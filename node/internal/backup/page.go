package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/wire"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	pageBytes = 256 << 10 // bytes that are read for a page; the last key may exceed it
	// pageUpfrontBytes counts against the rate limit of moves before a page is read. So waiting calls begin one after the other.
	pageUpfrontBytes   = 8 << 10
	maxConcurrentPages = 16
)

var errTooManyPages = kverr.Retry(kverr.Busy, busyRetryAfter, "this node has reached its limit of concurrent reads for backups")

// ReadPage reads keys or log entries for a backup. It needs no lease: a page may be old, as long as it has everything up
// to the position that it names.
func (s *Server) ReadPage(ctx context.Context, req *kringv1.ReadPageRequest) (*kringv1.ReadPageResponse, error) {
	if err := s.Admit(ctx); err != nil {
		return nil, err
	}
	if req.GetLog() && req.GetSince() >= req.GetUntil() {
		return nil, kverr.ToGRPC(kverr.New(kverr.BadRequest, "a page of the log has at least one entry"))
	}
	paced := !req.GetLog() || !req.GetUrgent()
	defer s.pagesInFlight.Add(-1)
	if s.pagesInFlight.Add(1) > maxConcurrentPages {
		return nil, kverr.ToGRPC(errTooManyPages)
	}
	if paced && !s.tryReserveBytes(ctx, pageUpfrontBytes) {
		return &kringv1.ReadPageResponse{Postponed: true}, nil
	}
	p, err := s.readPage(req)
	if err != nil {
		return nil, kverr.ToGRPC(err)
	}
	if paced {
		s.ChargeBudget(p.bytesRead)
	}
	return &p.ReadPageResponse, nil
}

func (s *Server) readPage(req *kringv1.ReadPageRequest) (*page, error) {
	id := ring.PartitionID(req.GetPartition())
	before, ok := s.Position(id)
	if !ok || before.Applied < req.GetUntil() {
		return nil, kverr.Newf(kverr.Unavailable, "it is not the open primary of partition %d with entry %d", id, req.GetUntil())
	}
	p := new(page)
	p.Position = s.PositionAt(before, before.Applied)
	if err := p.fill(s.Store, req); err != nil {
		return nil, pageError(err)
	}
	// In another epoch, this copy may have been dropped or replaced while it was read.
	if after, ok := s.Position(id); !ok || after.Epoch != before.Epoch {
		return nil, kverr.Newf(kverr.Unavailable, "partition %d has changed its epoch", id)
	}
	return p, nil
}

// pageError converts an error of the store into one for the caller.
func pageError(err error) error {
	if errors.Is(err, errHistoryPending) {
		return kverr.Retry(kverr.Unavailable, busyRetryAfter, err.Error())
	}
	return wire.StoreError(err)
}

// page is an answer while it is built.
type page struct {
	kringv1.ReadPageResponse
	bytesRead int // bytes from the store
}

// fill checks the caller's mark, reads the records, and makes a new mark. p.Position must be set.
func (p *page) fill(disk store.Store, req *kringv1.ReadPageRequest) error {
	proven, err := continuesMark(disk, p.Position, req.GetMark())
	p.Unproven = !proven
	if p.Unproven || err != nil {
		return err
	}
	if req.GetLog() {
		err = p.readLog(disk, req)
	} else {
		err = p.readKeys(disk, req)
	}
	if err != nil {
		return err
	}
	p.Mark, err = newMark(disk, p.Position)
	return err
}

// add appends a record as field 1 of BackupRecords.
func (p *page) add(r *kringv1.BackupRecord) error {
	p.Count++
	if p.Count == 1 {
		p.FirstKey = bytes.Clone(r.Key)
	}
	p.LastKey = append(p.LastKey[:0], r.Key...)
	size := r.SizeVT()
	b := protowire.AppendVarint(protowire.AppendTag(p.Records, 1, protowire.BytesType), uint64(size))
	if cap(b)-len(b) < size {
		b = slices.Grow(b, size+2*len(b)) // append would grow in many small steps
	}
	p.Records = b[:len(b)+size]
	_, err := r.MarshalToSizedBufferVT(p.Records[len(b):])
	return err
}

func (p *page) readKeys(disk store.Store, req *kringv1.ReadPageRequest) error {
	var failure error
	err := disk.Walk(ring.PartitionID(req.GetPartition()), req.GetFrom(), func(key []byte, v *store.Value) bool {
		p.More = knob.Reached("backup.page-bytes", p.bytesRead, pageBytes)
		if p.More {
			return false
		}
		r := kringv1.BackupRecord{Key: key, Kind: kringv1.BackupRecord_KIND_UNCHANGED}
		if v.Version > req.GetSince() {
			r = kringv1.BackupRecord{Key: key, Value: v.Value, Attributes: wire.FromAttributes(&v.Attributes)}
		}
		p.bytesRead += len(key) + len(v.Value) + v.Attributes.EncodedBytes()
		failure = p.add(&r)
		return failure == nil
	})
	return errors.Join(err, failure)
}

// readLog adds the last change of each key in some entries.
func (p *page) readLog(historian store.Historian, req *kringv1.ReadPageRequest) error {
	maxBytes := knob.Value("backup.page-bytes", pageBytes)
	encoded, err := historian.History(ring.PartitionID(req.GetPartition()), req.GetSince(), req.GetUntil(), maxBytes)
	// Shortly after a start, the store has not found old entries yet. The backup then scans instead of waiting.
	p.Trimmed = errors.Is(err, store.ErrTrimmed) || err == nil && len(encoded) == 0
	if p.Trimmed {
		return nil
	}
	if err != nil {
		return err
	}
	changes := make(map[string]*kringv1.BackupRecord)
	last, read, err := collectChanges(changes, encoded, true)
	if err != nil {
		return err
	}
	p.Position.Seq, p.bytesRead = last.Seq, p.bytesRead+read
	return p.addSorted(changes)
}

// collectChanges adds the changes of encoded entries. It returns the last entry, and the size of all.
func collectChanges(
	changes map[string]*kringv1.BackupRecord, encoded [][]byte, withExpiries bool,
) (last entry.Entry, size int, err error) {
	for i := 0; i < len(encoded) && err == nil; i++ {
		size += len(encoded[i])
		if err = entry.Decode(encoded[i], &last); err == nil && (withExpiries || last.Op != entry.OpExpire) {
			err = collectEntryChanges(changes, &last)
		}
	}
	return last, size, err
}

func (p *page) addSorted(changes map[string]*kringv1.BackupRecord) error {
	for _, key := range slices.Sorted(maps.Keys(changes)) {
		if err := p.add(changes[key]); err != nil {
			return err
		}
	}
	return nil
}

// collectEntryChanges adds the changes of an entry. A record is the whole state of its key, so a restore may apply it to a state
// that has the change already.
func collectEntryChanges(changes map[string]*kringv1.BackupRecord, e *entry.Entry) error {
	switch e.Op {
	case entry.OpNoop, entry.OpPrepare, entry.OpForget:
	case entry.OpPut:
		changes[string(e.Key)] = &kringv1.BackupRecord{Key: e.Key, Value: e.Value, Attributes: wire.FromAttributes(&e.Attributes)}
	case entry.OpDelete, entry.OpExpire:
		changes[string(e.Key)] = &kringv1.BackupRecord{Key: e.Key, Kind: kringv1.BackupRecord_KIND_DELETED}
	case entry.OpTransaction, entry.OpDecide, entry.OpResolve:
		for i := range e.Parts {
			if err := collectEntryChanges(changes, &e.Parts[i]); err != nil {
				return err
			}
		}
	default:
		return fmt.Errorf("backups do not know operation %d of entry %d", e.Op, e.Seq)
	}
	return nil
}
