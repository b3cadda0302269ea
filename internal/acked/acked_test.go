package acked

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestJudge(t *testing.T) {
	five := Write{Outcome: Acknowledged, Version: 5}
	for _, c := range []struct {
		write Write
		found Found
		want  Verdict
	}{
		{five, Found{Version: 5}, Verified}, {five, Found{Version: 6}, Verified}, {five, Found{}, Verified},
		{five, Found{Version: 4}, Older}, {five, Found{Absent: true}, Missing}, {five, Found{Err: io.EOF}, Unreadable},
		{five, Found{Version: 5, Wrong: io.EOF}, Corrupt}, {Write{Acknowledged, 5, true}, Found{Version: 6}, Unexpected},
		{Write{}, Found{Version: 1}, Appeared}, {Write{}, Found{Absent: true}, Undecided}, {Write{}, Found{Wrong: io.EOF}, Corrupt},
		{Write{Outcome: Refused}, Found{Absent: true}, Undecided}, {Write{Outcome: Refused}, Found{Version: 1}, Unexpected},
	} {
		got, why := Judge(c.write, c.found)
		require.Equal(t, c.want, got, "%+v", c)
		require.Equal(t, got >= Missing, why != "", "%+v", c)
	}
}
