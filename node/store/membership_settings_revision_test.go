package store

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/role/restoring"
	"github.com/kringdb/kring/ring"
)

func TestSettingsKeepTheirRevision(t *testing.T) {
	for _, fence := range []ring.Fence{{}, {Number: 7, Mode: ring.FenceStandby}} {
		s := ring.Settings{ClusterID: "c", Partitions: 4, Replicas: 2, MinInSync: 1, Level: ring.NewestLevel, Revision: 1 << 50, Fence: fence}
		read, err := decodeSettings(encodeSettings(s))
		require.NoError(t, err)
		require.Equal(t, s, read)
	}
}

func TestSettingsKeepTheClosedRanges(t *testing.T) {
	for _, fence := range []ring.Fence{
		{Number: 7, Mode: ring.FenceStandby, Loading: true},
		{Number: 8, Restoring: strings.Repeat("\xff", restoring.MaxBytes)},
	} {
		s := ring.Settings{
			ClusterID: "c", Partitions: 4, Replicas: 2, MinInSync: 1, Level: ring.NewestLevel, Revision: 3,
			Fence: fence,
		}
		read, err := decodeSettings(encodeSettings(s))
		require.NoError(t, err)
		require.Equal(t, s, read)
	}
}
