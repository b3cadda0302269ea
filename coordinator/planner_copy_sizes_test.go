package coordinator

import (
	"context"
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
		beat := func(id ring.NodeID, told *kringv1.CopySizes) uint64 {
			survey, _ := s.recordHeartbeat(table, id, told, time.Now())
			return survey
		}
		sizes := func() []uint64 {
			of := s.estimator(func() uint64 { return 7 })
			return []uint64{of(0), of(1), of(2)}
		}
		require.Zero(t, beat("n1", &kringv1.CopySizes{}), "no survey without a need")
		require.Zero(t, beat("old", nil))
		require.Equal(t, []uint64{7, 7, 7}, sizes())

		call := func(othersOpen bool) {
			s.surveyAndWait(t.Context(), othersOpen)
			s.endCall(t.Context())
		}
		begun, done := time.Now(), make(chan struct{})
		go func() { call(false); close(done) }()
		synctest.Wait()
		survey := beat("n1", &kringv1.CopySizes{})
		require.NotZero(t, survey)
		require.Zero(t, beat("old", nil))
		require.Zero(t, beat("n1", &kringv1.CopySizes{Survey: survey, Partitions: []uint32{0, 1, 99, 2}, Bytes: []uint64{100, 300, 1}}))
		<-done
		require.Zero(t, time.Since(begun), "an older release is not awaited")
		require.Equal(t, []uint64{100, 300, 200}, sizes())

		call(true)
		require.Zero(t, time.Since(begun), "operations in a row share a survey")
		call(false)
		require.Equal(t, surveyTimeout, time.Since(begun), "n1 does not answer")
		call(false)
		require.Equal(t, surveyTimeout, time.Since(begun), "a silent node is not awaited")
		require.Equal(t, []uint64{100, 300, 200}, sizes())

		time.Sleep(surveyReuseWindow) //nolint:forbidigo // the clock is simulated
		before := s.latestSurvey
		call(true)
		require.Greater(t, s.latestSurvey, before, "an old survey is not shared")

		beat("n1", &kringv1.CopySizes{})
		attempt, cancel := context.WithTimeout(t.Context(), surveyTimeout)
		defer cancel()
		begun = time.Now()
		s.surveyAndWait(attempt, false)
		require.Equal(t, surveyTimeout*2/3, time.Since(begun), "a late node leaves time for the answer")

		<-attempt.Done() // the plan takes too long
		s.endCall(attempt)
		beat("n1", &kringv1.CopySizes{})
		begun, before = time.Now(), s.latestSurvey
		call(false)
		require.Zero(t, time.Since(begun), "the retry has all its time for the plan")
		require.Equal(t, before, s.latestSurvey)
		call(false)
		require.Greater(t, s.latestSurvey, before, "after an answer, the next call gets new sizes")

		interrupted, interrupt := context.WithCancel(t.Context())
		interrupt()
		s.surveyAndWait(interrupted, false)
		s.endCall(interrupted)
		before = s.latestSurvey
		call(false)
		require.Greater(t, s.latestSurvey, before, "the call after an interrupted one is no retry")
	})
}

func TestSamplesSurviveAHandover(t *testing.T) {
	var s copySizes
	table, now := &ring.Table{Partitions: make([]ring.Partition, 2)}, time.Unix(1e9, 0)
	table.Members = []ring.Member{{Node: "n1"}, {Node: "n2"}, {Node: "late"}}
	answer := func(id ring.NodeID, told *kringv1.CopySizes) {
		survey, routine := s.recordHeartbeat(table, id, &kringv1.CopySizes{}, now)
		require.True(t, routine)
		told.Survey = survey
		s.recordHeartbeat(table, id, told, now)
		s.recordHeartbeat(table, id, told, now) // a repeat counts once
	}
	require.Nil(t, s.takeSample(table, now))
	answer("n1", &kringv1.CopySizes{Partitions: []uint32{0}, Bytes: []uint64{900}, LoadedPartitions: []uint32{0, 7}, Loads: []uint64{21, 1}})
	answer("n2", &kringv1.CopySizes{
		UnreadPartitions: []uint32{0, 1}, UnreadBytes: []uint64{5, 50}, LoadedPartitions: []uint32{0}, Loads: []uint64{49},
		BusiestKeys: []*kringv1.HeavyKey{{Partition: 0, Key: []byte("hot")}},
	})
	require.Nil(t, s.takeSample(table, now.Add(time.Second)))
	sample := s.takeSample(table, now.Add(10*time.Second))
	require.Equal(t, []float64{10, 0}, sample.Load)
	require.Equal(t, []float64{900, 50}, sample.Bytes)
	require.Equal(t, map[ring.PartitionID]string{0: "hot"}, sample.BusiestKeys)

	s.maybeStartFullSurvey(0, now)
	s.takeSample(table, now.Add(20*time.Second))
	_, routine := s.recordHeartbeat(table, "n1", &kringv1.CopySizes{}, now)
	require.False(t, routine, "a routine survey does not replace a thorough one")
}

func TestFurtherSurveysChangeNoLoad(t *testing.T) {
	var s copySizes
	table, now := &ring.Table{Partitions: make([]ring.Partition, 1)}, time.Unix(1e9, 0)
	answered := now.Add(-7 * time.Second)
	answerAfter := func(d time.Duration) { // reports 200 requests and 50 near reads a second
		now = now.Add(d)
		survey, _ := s.recordHeartbeat(table, "n1", &kringv1.CopySizes{}, now)
		tenths := uint64(now.Sub(answered) / (100 * time.Millisecond))
		s.recordHeartbeat(table, "n1", &kringv1.CopySizes{
			Survey: survey, Partitions: []uint32{0}, Bytes: []uint64{1},
			LoadedPartitions: []uint32{0}, Loads: []uint64{20 * tenths}, NearPartitions: []uint32{0}, NearLoads: []uint64{5 * tenths},
		}, now)
		answered = now
	}
	s.takeSample(table, now)
	answerAfter(0)
	for i, preview := range []time.Duration{4500 * time.Millisecond, 0, 5500 * time.Millisecond, time.Second, 0} {
		if preview > 0 {
			s.maybeStartFullSurvey(0, now)
			answerAfter(preview)
		}
		now = s.routineSurveyStart.Add(7 * time.Second)
		sample := s.takeSample(table, now)
		require.InDelta(t, 200, sample.Load[0], 0.01, i)
		require.InDelta(t, 50, sample.NearReads["n1"], 0.01, i)
		answerAfter(time.Duration(i%2) * time.Second)
	}
}

func TestSampleEndsWithTheLastAnswer(t *testing.T) {
	var s copySizes
	table, now := &ring.Table{Partitions: make([]ring.Partition, 1)}, time.Unix(1e9, 0)
	table.Members = []ring.Member{{Node: "n1"}, {Node: "n2"}, {Node: "n3", State: ring.MemberDown}}
	for range 2 {
		for _, id := range []ring.NodeID{"n1", "n2"} {
			require.Nil(t, s.takeSample(table, now))
			s.recordHeartbeat(table, id, &kringv1.CopySizes{
				Survey: s.latestSurvey, Partitions: []uint32{0}, Bytes: []uint64{1}, LoadedPartitions: []uint32{0}, Loads: []uint64{70},
			}, now)
		}
		require.NotNil(t, s.takeSample(table, now))
		require.Equal(t, []float64{20}, s.lastSample().Load)
		require.Nil(t, s.takeSample(table, now), "the weights get each sample once")
		now = now.Add(7 * time.Second)
	}
}
