package state

import (
	"testing"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func TestEventsAreBounded(t *testing.T) {
	s := New()
	shared := s.Clone()
	for i := range MaxEvents + 300 {
		s.eventContext = eventContext{index: uint64(100 + i), unixMillis: 1, enabled: true}
		s.recordEvent(&kringv1.Event{})
		if i == 100 {
			shared = s.Clone()
		}
	}
	require.Len(t, s.Events, MaxEvents)
	require.Equal(t, uint64(100+MaxEvents+299)<<8, s.Events[MaxEvents-1].GetId())
	require.Len(t, shared.Events, 101, "a clone stays as it was")
	require.Equal(t, uint64(200)<<8, shared.Events[100].GetId())
	for range 1000 {
		s.recordEvent(&kringv1.Event{})
	}
	require.Equal(t, uint64(100+MaxEvents+299)<<8|255, s.Events[MaxEvents-1].GetId(), "no command reaches into the next one's ids")
}
