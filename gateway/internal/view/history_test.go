package view

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func TestHistoryKeepsAnHour(t *testing.T) {
	var h History
	text, err := h.JSON()
	require.NoError(t, err)
	require.Nil(t, text)
	begun := time.Unix(1_700_000_000, 0)
	for i := range MaxHistoryPoints + 10 {
		h.Add(&kringv1.GetRebalanceResponse{BytesPerSecond: uint64(i), Clients: &kringv1.ClientLatency{
			RequestsPerSecond: 10.4, ErrorsPerSecond: 0.1, P99Micros: 900,
		}}, begun.Add(time.Duration(i)*HistoryInterval))
	}
	text, err = h.JSON()
	require.NoError(t, err)
	var sent struct{ Points []historyPoint }
	require.NoError(t, json.Unmarshal(text, &sent))
	require.Len(t, sent.Points, MaxHistoryPoints)
	require.Equal(t, historyPoint{1_700_000_100, 10, 1, 900, 10}, sent.Points[0], "a rare error is not rounded to none")
	require.Less(t, len(text), 100<<10)

	h.Add(&kringv1.GetRebalanceResponse{}, begun.Add(2*time.Hour))
	require.Equal(t, sent.Points, h.points, "figures that are not known are no zeros")

	h.Add(&kringv1.GetRebalanceResponse{Clients: &kringv1.ClientLatency{}}, begun.Add(30*time.Minute))
	require.Equal(t, begun.Add(30*time.Minute).Unix(), h.points[len(h.points)-1][0])
	require.Less(t, len(h.points), MaxHistoryPoints, "after the clock was set back, times still rise")
}
