package node

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

func TestNotesOfGatewaysAreBounded(t *testing.T) {
	var notes gatewayRates
	now := time.Unix(1000, 0)
	for i := range maxGatewayReports {
		require.NoError(t, notes.put(&kringv1.NoteBusyRequest{Gateway: strconv.Itoa(i)}, now))
	}
	require.Equal(t, kverr.Busy, kverr.CodeOf(notes.put(&kringv1.NoteBusyRequest{Gateway: "further"}, now)))
	large := &kringv1.GetBusyResponse{Keys: []*kringv1.GetBusyResponse_Busy{{Key: make([]byte, maxGatewayReportBytes)}}}
	require.Equal(t, kverr.BadRequest, kverr.CodeOf(notes.put(&kringv1.NoteBusyRequest{Gateway: "0", Busy: large}, now)))

	require.NoError(t, notes.put(&kringv1.NoteBusyRequest{Gateway: "7"}, now.Add(gatewayRatesTTL)))
	left := notes.list(now.Add(gatewayRatesTTL + time.Second))
	require.Len(t, left, 1, "a gateway that has stopped is forgotten")
	require.Equal(t, "7", left[0].GetId())
	require.Equal(t, uint32(1000), left[0].GetAgeMillis())
}
