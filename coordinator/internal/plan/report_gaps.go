package plan

import (
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const (
	// maxGatewaySilence is the time without a heartbeat after which the requests of a gateway count as not reported.
	maxGatewaySilence = 2 * time.Second
	// silentGatewayExpiry is how long clients are expected to try a gateway that has stopped.
	silentGatewayExpiry = time.Minute
	// reportRounding is more than the error of the time that a report covers, and less than a restart takes.
	reportRounding = 10 * time.Millisecond
)

// ReportGap is the newest time in which a gateway has not reported the requests of its clients. Any number of them may
// have failed, because only a running gateway can count its failures. The zero value is no gap.
type ReportGap struct {
	From, To time.Time
	// AllUntil is the last moment at which that was true of all gateways, so that the rate is not known either.
	AllUntil time.Time
}

// gatewayReports finds the gaps in the reports of gateways.
type gatewayReports struct {
	last map[string]gatewayReport // by ID
	gap  ReportGap
}

type gatewayReport struct {
	sent     time.Time // by the gateway's clock
	received time.Time
}

// add records the heartbeat of a gateway. Each report continues the last one that was answered, unless the gateway
// has restarted, or has dropped its counts.
func (g *gatewayReports) add(req *kringv1.HeartbeatRequest, now time.Time) {
	sent := time.Unix(0, req.GetUnixNanos())
	covered := time.Duration(req.GetLatency().GetOverMillis()) * time.Millisecond
	if last, known := g.last[req.GetId()]; known && sent.Sub(last.sent) > covered+reportRounding {
		g.extendGap(last.received, now, len(g.last) == 1)
	}
	if g.last == nil {
		g.last = map[string]gatewayReport{}
	}
	g.last[req.GetId()] = gatewayReport{sent, now}
}

// newestGap returns the newest gap, which lasts until now while a gateway is silent.
func (g *gatewayReports) newestGap(now time.Time) ReportGap {
	silent, since := 0, now
	for id, report := range g.last {
		switch age := now.Sub(report.received); {
		case age > silentGatewayExpiry:
			delete(g.last, id)
		case age > maxGatewaySilence:
			silent++
			if report.received.Before(since) {
				since = report.received
			}
		}
	}
	if silent > 0 {
		g.extendGap(since, now, silent == len(g.last))
	}
	return g.gap
}

func (g *gatewayReports) extendGap(from, now time.Time, ofAll bool) {
	if from.After(g.gap.To) || from.Before(g.gap.From) {
		g.gap.From = from
	}
	g.gap.To = now
	if ofAll {
		g.gap.AllUntil = now
	}
}

// ReportGap returns the newest gap in the reports of gateways.
func (m *Moves) ReportGap(now time.Time) ReportGap {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.clientFigures.gateways.newestGap(now)
}
