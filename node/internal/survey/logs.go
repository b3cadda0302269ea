package survey

import (
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// LogReader is a store that tells how much of each log it has.
type LogReader interface {
	LastApplied(ring.PartitionID) uint64
	Entries(p ring.PartitionID, from, to uint64, maxBytes int) ([][]byte, error)
}

// shortLogEntries is minEntriesForSnapshot of package replica: beside clients, only shorter logs are sent instead of a snapshot.
const shortLogEntries = 16

// addCompleteLogs adds to an answer the partitions whose new copies can get the log instead of a snapshot.
func (s *Surveyor) addCompleteLogs(answer *kringv1.CopySizes) *kringv1.CopySizes {
	logs := s.cfg.Logs
	for _, id := range s.cfg.Primaries() {
		if _, trimmed := logs.Entries(id, 1, 0, 0); trimmed != nil { // an empty range reads nothing
			continue
		}
		answer.WholeLogs = append(answer.WholeLogs, uint32(id))
		if logs.LastApplied(id) < shortLogEntries {
			answer.ShortLogs = append(answer.ShortLogs, uint32(id))
		}
	}
	return answer
}
