package acked

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestClassify(t *testing.T) {
	five := Write{Outcome: Acknowledged, Version: 5}
	for _, c := range []struct {
		write Write
		found ReadResult
		want  Result
	}{
		{five, ReadResult{Version: 5}, Verified}, {five, ReadResult{Version: 6}, Verified}, {five, ReadResult{}, Verified},
		{five, ReadResult{Version: 4}, Older}, {five, ReadResult{Absent: true}, Missing}, {five, ReadResult{Err: io.EOF}, Unreadable},
		{five, ReadResult{Version: 5, ValueErr: io.EOF}, Corrupt}, {Write{Acknowledged, 5, true}, ReadResult{Version: 6}, Unexpected},
		{Write{}, ReadResult{Version: 1}, Appeared}, {Write{}, ReadResult{Absent: true}, Undecided}, {Write{}, ReadResult{ValueErr: io.EOF}, Corrupt},
		{Write{Outcome: Refused}, ReadResult{Absent: true}, Undecided}, {Write{Outcome: Refused}, ReadResult{Version: 1}, Unexpected},
	} {
		got, why := Classify(c.write, c.found)
		require.Equal(t, c.want, got, "%+v", c)
		require.Equal(t, got >= Missing, why != "", "%+v", c)
	}
}
