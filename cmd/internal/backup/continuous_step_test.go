package backup

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// A backup reads its last pages after its moment, so their marks can be newer than the cuts that were taken meanwhile.
func TestCutBeforeAMark(t *testing.T) {
	for name, tc := range map[string]struct {
		early      bool
		run        uint64
		void, ends bool
	}{
		"during the backup":                     {early: true, run: 7},
		"during the backup, of another primary": {early: true, run: 9, void: true},
		"after the backup":                      {run: 7, ends: true},
	} {
		t.Run(name, func(t *testing.T) {
			mark, err := (&kringv1.BackupMark{Seq: 30, Fingerprint: 1, Epoch: 2, Run: 7}).MarshalVT()
			require.NoError(t, err)
			positions := []archive.Position{{Seq: 10, Epoch: 2, Mark: mark}}
			c := newPendingCut(&kringv1.BackupPositions{Partitions: []*kringv1.BackupPosition{{Seq: 20, Epoch: 2, Run: tc.run}}})
			c.baseIncomplete = tc.early
			ranges, err := c.missingRanges(positions)
			require.Equal(t, tc.void, c.invalid)
			if tc.ends {
				require.ErrorAs(t, err, new(continuityError))
				return
			}
			require.NoError(t, err)
			if !tc.void {
				require.Len(t, ranges, 1)
				require.NoError(t, c.advancePosition(positions, &kringv1.LogPage{Since: 10, Seq: 20, Run: 7, MarkFingerprint: 5}))
				require.EqualValues(t, 20, positions[0].Seq)
			}
		})
	}
}
