package backup

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup"
)

func TestShortKeepWithinWarns(t *testing.T) {
	for _, c := range []struct {
		within, every time.Duration
		warning       string
	}{
		{6 * time.Minute, 0, "less than an hour"},
		{2 * time.Hour, 24 * time.Hour, "shorter than --every"},
		{time.Hour, time.Hour, ""},
		{0, time.Hour, ""},
	} {
		var said strings.Builder
		require.NoError(t, checkRetention(&said, backup.Retention{Within: c.within}, c.every))
		require.Contains(t, said.String(), c.warning)
		require.Equal(t, c.warning == "", said.Len() == 0, said.String())
	}
}
