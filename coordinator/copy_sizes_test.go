package coordinator

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func TestSurveyOfCopySizes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s copySizes
		table := &ring.Table{Partitions: make([]ring.Partition, 3)}
		beat := func(id ring.NodeID, told *kringv1.CopySizes) uint64 { return s.heard(table, id, told, time.Now()) }
		sizes := func() []uint64 {
			of := s.estimator(func() uint64 { return 7 })
			return []uint64{of(0), of(1), of(2)}
		}
		require.Zero(t, beat("n1", &kringv1.CopySizes{}), "no survey without a need")
		require.Zero(t, beat("old", nil))
		require.Equal(t, []uint64{7, 7, 7}, sizes())

		begun, done := time.Now(), make(chan struct{})
		go func() { s.refresh(t.Context(), false); close(done) }()
		synctest.Wait()
		survey := beat("n1", &kringv1.CopySizes{})
		require.NotZero(t, survey)
		require.Zero(t, beat("old", nil))
		require.Zero(t, beat("n1", &kringv1.CopySizes{Survey: survey, Partitions: []uint32{0, 1, 99, 2}, Bytes: []uint64{100, 300, 1}}))
		<-done
		require.Zero(t, time.Since(begun), "an older release is not awaited")
		require.Equal(t, []uint64{100, 300, 200}, sizes())

		s.refresh(t.Context(), true)
		require.Zero(t, time.Since(begun), "operations in a row share a survey")
		s.refresh(t.Context(), false)
		require.Equal(t, surveyPatience, time.Since(begun), "n1 does not answer")
		s.refresh(t.Context(), false)
		require.Equal(t, surveyPatience, time.Since(begun), "a silent node is not awaited")
		require.Equal(t, []uint64{100, 300, 200}, sizes())

		time.Sleep(surveyRecent) //nolint:forbidigo // the clock is simulated
		before := s.survey
		s.refresh(t.Context(), true)
		require.Greater(t, s.survey, before, "an old survey is not shared")
	})
}
