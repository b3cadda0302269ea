package backup

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/readback"
)

func TestChangeRows(t *testing.T) {
	change := func(second int64, key string, deleted bool) readback.Change {
		return readback.Change{Before: time.Unix(second, 0), Moment: time.Unix(second+1, 0), Key: []byte(key), Deleted: deleted}
	}
	changes := []readback.Change{change(1, "a", false), change(1, "c", true), change(1, "b", true), change(2, "b", false)}
	const (
		header = "BEFORE                    AFTER                        PUTS  DELETES  KEYS\n"
		first  = "1970-01-01T00:00:01.000Z  1970-01-01T00:00:02.000Z        "
		last   = "1970-01-01T00:00:02.000Z  1970-01-01T00:00:03.000Z        1        0  b\n"
	)
	for want, rows := range map[string]*changeRows{
		header + first + "1        2  b and 2 more\n" + last:                                              {},
		header + first + "1        0  a\n" + first + "0        1  c\n" + first + "0        1  b\n" + last: {eachKey: true},
	} {
		var out strings.Builder
		rows.w = &out
		for _, c := range changes {
			require.NoError(t, rows.add(c))
		}
		require.NoError(t, rows.flush())
		require.Equal(t, want, out.String())
	}
}
