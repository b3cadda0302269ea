package bench

import (
	"fmt"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"github.com/kringdb/kring/proto/kverr"
)

// secondDetail is what the Recorder keeps beside each Second. A change is known only later, and the percentiles of its
// periods cannot be computed from those of single seconds.
type secondDetail struct {
	latency []byte // an encoded histogram of periodDigits, which takes a few hundred bytes; nil if nothing succeeded
	stall
}

const periodDigits = 2

// stall has the operations that show how long clients have waited for a failover.
type stall struct {
	slowestSentAt, slowestEndedAt time.Time // of the operation with the longest service time
	lastOutageAt                  time.Time // end of the last operation that found no primary in time
}

func stallOf(e *opRecord) stall {
	if e.sentAt.IsZero() {
		return stall{}
	}
	s := stall{slowestSentAt: e.sentAt, slowestEndedAt: e.endedAt}
	if e.outcome == outcomeFailed && (e.unanswered || e.code == kverr.Unavailable) {
		s.lastOutageAt = e.endedAt
	}
	return s
}

func (s *stall) merge(from stall) {
	if from.slowestEndedAt.Sub(from.slowestSentAt) > s.slowestEndedAt.Sub(s.slowestSentAt) {
		s.slowestSentAt, s.slowestEndedAt = from.slowestSentAt, from.slowestEndedAt
	}
	s.lastOutageAt = latest(s.lastOutageAt, from.lastOutageAt)
}

func newPeriodHistogram() histogram {
	return histogram{hdr.New(histogramLowest, histogramHighest, periodDigits)}
}

// keepDetail stores the details of the Second that was appended last. The caller holds mu.
func (r *Recorder) keepDetail(of *opStats) {
	d, coarse := secondDetail{stall: of.stall}, newPeriodHistogram()
	for k := range kindCount {
		mergeHistogram(&coarse, of.latency[k])
	}
	if coarse.count() > 0 {
		var err error
		if d.latency, err = coarse.Encode(hdr.V2CompressedEncodingCookieBase); err != nil {
			r.detailErr = fmt.Errorf("encode histogram: %w", err)
		}
	}
	r.details = append(r.details, d)
}

// period sums the seconds that has accepts. It returns nil if they are too few. The caller holds mu.
func (r *Recorder) period(has func(*Second) bool) (*Period, error) {
	var p *Period
	latency := newPeriodHistogram()
	for i := range r.seconds {
		s := &r.seconds[i]
		if !has(s) {
			continue
		}
		if p == nil {
			p = &Period{From: max(s.At-s.Length, 0)}
		}
		p.To, p.Operations, p.Skipped = s.At, p.Operations+s.Operations, p.Skipped+s.Skipped
		for _, n := range s.Errors {
			p.Failed += n
		}
		if encoded := r.details[i].latency; encoded != nil {
			h, err := hdr.Decode(encoded)
			if err != nil {
				return nil, fmt.Errorf("decode histogram: %w", err)
			}
			latency.merge(histogram{h})
		}
	}
	if p == nil || p.To-p.From < minPeriodSeconds {
		return nil, r.detailErr
	}
	summary := latency.summarize()
	p.PerSecond, p.P50, p.P99 = float64(p.Operations)/(p.To-p.From), summary.P50, summary.P99
	return p, r.detailErr
}

// maxLeaseWait bounds the time after a failover's decision in which the new primaries wait for the old leases.
const maxLeaseWait = time.Second

// extendToStall returns the time of a failover for clients. It includes the operations that were waiting when the
// coordinators decided, and the failures until the old leases have expired. The caller holds mu.
func (r *Recorder) extendToStall(silentSince, decidedAt time.Time) (begin, end time.Time) {
	begin, end = silentSince, decidedAt
	for i := range r.details {
		d := &r.details[i]
		if d.slowestSentAt.Before(decidedAt) && d.slowestEndedAt.After(decidedAt) {
			end = latest(end, d.slowestEndedAt)
			if d.slowestSentAt.Before(begin) {
				begin = d.slowestSentAt
			}
		}
		if d.lastOutageAt.Before(decidedAt.Add(maxLeaseWait)) {
			end = latest(end, d.lastOutageAt)
		}
	}
	return begin, end
}
