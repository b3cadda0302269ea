package node

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestOnlyProvenLossesCount has 100 retransmissions among 1,000 segments.
func TestOnlyProvenLossesCount(t *testing.T) {
	const unknown = 0
	for name, c := range map[string]struct {
		noSACK, peerReports, peerOmits bool
		duplicates, want               uint32
	}{
		"all were lost":                  {peerReports: true, want: 100_000},
		"all were needless":              {peerReports: true, duplicates: 100, want: 1},
		"the connection has no SACK":     {peerReports: true, noSACK: true, want: unknown},
		"the peer has no D-SACK":         {peerOmits: true, want: unknown},
		"the peer has turned D-SACK off": {peerReports: true, peerOmits: true, duplicates: 10, want: unknown},
		"an older peer":                  {want: unknown},
		"an older peer with D-SACK":      {duplicates: 10, want: 90_000},
	} {
		var m packetLossMeter
		m.peerReportsDuplicates.Store(c.peerReports)
		m.peerOmitsDuplicateReports.Store(c.peerOmits)
		counts := segmentCounts{sent: 1000, retransmitted: 100, duplicates: c.duplicates, hasSACK: !c.noSACK}
		require.Equal(t, c.want, m.advanceTo(counts), name)
		counts.sent, counts.duplicates = 2000, max(c.duplicates, 1)
		require.LessOrEqual(t, m.advanceTo(counts), uint32(1), "%s: earlier retransmissions do not count later", name)
	}
}
