package importer

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/records"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/role/restoring"
)

func TestRefusedRecordsAreNotStored(t *testing.T) {
	s := batchSender{records: []records.Record{{KeyHash: 1}, {KeyHash: 2}, {KeyHash: 2}, {KeyHash: 1}}, stored: make([]bool, 4)}
	again, refused, err := s.applyResults([]int{0, 1, 2, 3}, []api.BatchAnswer{{Line: 2, Code: "value_too_large"}})
	require.ErrorContains(t, err, "value_too_large")
	require.Equal(t, 1, refused)
	require.Empty(t, again)
	require.Equal(t, []bool{true, false, true, true}, s.stored)
	again, _, err = s.applyResults([]int{2, 3}, []api.BatchAnswer{{Line: 3}})
	require.ErrorContains(t, err, "line 3 of 2")
	require.Equal(t, []int{2, 3}, again, "an answer that makes no sense is no success")
}

func TestImportDoesNotWaitForAClosedRange(t *testing.T) {
	for text, waits := range map[string]bool{restoring.ErrClosed.Message: false, "no primary": true} {
		s := batchSender{records: []records.Record{{KeyHash: 1}}, stored: make([]bool, 1)}
		failure := api.BatchAnswer{Line: 1, Code: "unavailable", Retryable: true, Error: text}
		again, _, err := s.applyResults([]int{0}, []api.BatchAnswer{failure})
		require.ErrorContains(t, err, text)
		require.Equal(t, waits, len(again) > 0, text)
	}
}

func TestKeySet(t *testing.T) {
	k := keySet{}
	for round := range 2 {
		for i := range uint64(3 * initialSlots) {
			require.Equal(t, round == 0, k.add(i*i+1), i)
		}
	}
	require.Equal(t, uint64(3*initialSlots), k.count)
}

func TestClockOfTheGatewayApplies(t *testing.T) {
	for _, ahead := range []time.Duration{-time.Hour, 0, time.Hour} {
		gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Date", time.Now().Add(ahead).UTC().Format(http.TimeFormat))
		}))
		t.Cleanup(gateway.Close)
		client, err := rest.New([]string{gateway.URL})
		require.NoError(t, err)
		said := false
		target := &Target{Client: client, Timeout: time.Minute, Notice: func(string) { said = true }}
		require.InDelta(t, ahead.Minutes(), target.ClockOffset(t.Context()).Minutes(), 1)
		require.Equal(t, ahead != 0, said)
	}
}
