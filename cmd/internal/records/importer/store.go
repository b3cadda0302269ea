package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/records"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/progress"
	"github.com/kringdb/kring/internal/role/restoring"
)

// batchSender stores the records of one chunk. It repeats those that fail for a time, so that the records of one key still take
// effect in their order.
type batchSender struct {
	target       *Target
	records      []records.Record
	stored       []bool // indexed like records; also true for a record that a later one of its key has replaced
	refusedCount int
}

func (t *Target) newSender(all []records.Record) *batchSender {
	return &batchSender{target: t, records: all, stored: make([]bool, len(all))}
}

// send sends all records. After one that is refused, it still stores those before it.
func (s *batchSender) send(ctx context.Context) error {
	retries := rest.NewRetrier(s.target.Timeout)
	left := make([]int, len(s.records)) // positions in s.records
	for i := range left {
		left[i] = i
	}
	var refusal error
	var lines []byte
	for len(left) > 0 {
		var sent []int
		lines, sent = s.fillRequest(lines[:0], left)
		call, cancel := progress.WithTimeout(ctx, s.target.Timeout)
		failures, err := s.target.Client.SendBatch(call, lines)
		cancel()
		p, answered := errors.AsType[*rest.Problem](err)
		switch {
		case answered && p.Status == http.StatusRequestEntityTooLarge && p.Code == "":
			if len(sent) == 1 {
				return errors.Join(refusal, errProxyLimit(&s.records[sent[0]]))
			}
			s.target.proxyLimit.Store(int64(len(lines) / 2))
			continue
		case answered && !p.Retryable:
			return errors.Join(refusal, err)
		case err == nil:
			if len(failures) < len(sent) {
				retries.RecordSuccess()
			}
			var again []int
			var refused int
			again, refused, err = s.applyResults(sent, failures)
			left = slices.Concat(again, left[len(sent):])
			if refused >= 0 {
				refusal, err = err, nil
				left = slices.DeleteFunc(left, func(i int) bool { return i > refused })
			}
			if len(again) == 0 {
				continue
			}
		}
		if len(left) > 0 && !retries.WaitForRetry(ctx) {
			if ctx.Err() != nil {
				err = exit.ErrInterrupted
			}
			return errors.Join(refusal, err)
		}
	}
	return refusal
}

// fillRequest appends the first records that are left to lines: as many as a proxy may accept, and at least one.
func (s *batchSender) fillRequest(lines []byte, left []int) (_ []byte, sent []int) {
	limit := int(cmp.Or(s.target.proxyLimit.Load(), maxRequestBytes))
	for n, i := range left {
		if n > 0 && len(lines)+len(s.records[i].Text) > limit {
			return lines, left[:n]
		}
		lines = append(lines, s.records[i].Text...)
	}
	return lines, left
}

func errProxyLimit(r *records.Record) error {
	return fmt.Errorf("%s: the record takes %d bytes, and a proxy before the gateway refuses a request of that size "+
		"(413): raise the proxy's limit for request bodies (in nginx, client_max_body_size), or name a "+
		"gateway in --addr", r.Location(), len(r.Text))
}

// applyResults records which of the sent records are stored, and returns those to send again. refused is the position
// of the first record that no repeat can store, or -1. The error is that of the first failure, or of the refused
// record.
func (s *batchSender) applyResults(sent []int, failures []api.BatchAnswer) (again []int, refused int, err error) {
	refused = -1
	if len(failures) == 0 {
		for _, i := range sent {
			s.stored[i] = true
		}
		return nil, refused, nil
	}
	failed, denied := make(map[int]bool, len(failures)), map[int]bool{}
	unsure := map[uint64]int{} // each key's first record that may or may not be stored
	for i := range failures {
		a := &failures[i]
		if a.Line == 0 || a.Line > uint64(len(sent)) {
			return sent, refused, fmt.Errorf("the gateway has answered for line %d of %d: %s", a.Line, len(sent), a.Error)
		}
		at := sent[a.Line-1]
		failed[at] = true
		why := fmt.Errorf("%s: %s (%s)", s.records[at].Location(), a.Error, a.Code)
		if a.Outcome == "unknown" {
			if _, known := unsure[s.records[at].KeyHash]; !known {
				unsure[s.records[at].KeyHash] = at
			}
		} else if !a.Retryable || a.Error == restoring.ErrClosed.Message { // a restore may take hours
			denied[at] = true
			s.refusedCount++
			if refused < 0 {
				refused, err = at, why
			}
		}
		if err == nil {
			err = why
		}
	}
	newest := make(map[uint64]int, len(sent)) // each key's last record that is stored
	for _, i := range sent {
		if !failed[i] {
			newest[s.records[i].KeyHash] = i
		}
	}
	for _, i := range sent {
		key := s.records[i].KeyHash
		first, doubt := unsure[key]
		last, found := newest[key]
		switch {
		case denied[i]:
		case doubt && i >= first: // it may take effect after the later ones, so they are sent again, too
			again = append(again, i)
		case !failed[i], found && last > i: // a later record has replaced this one
			s.stored[i] = true
		default:
			again = append(again, i)
		}
	}
	return again, refused, err
}
