package account

import (
	"log/slog"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const mib, reserve = 1 << 20, 128 << 20

var self, other = ring.Replica{Node: "n1", Store: 1}, ring.Replica{Node: "n2", Store: 2}

// sender is a node with one partition of 100 MiB, whose entries have 1 MiB. All that it keeps takes disk space.
type sender struct {
	*Tracker
	table   *ring.Table
	now     time.Time
	last    uint64
	joiner  replica.JoinerStatus
	disk    uint64
	kept    map[ring.PartitionID]uint64
	hurried map[ring.PartitionID]float64
	flushes int
}

func (s *sender) KeepLog(after map[ring.PartitionID]uint64) { s.kept = after }
func (s *sender) FlushSoon()                                { s.flushes++ }

func (s *sender) EntryBytes(_ ring.PartitionID, after, through uint64) uint64 {
	return (through - min(after, through)) * mib
}

func (s *sender) LogSince(id ring.PartitionID, after uint64) uint64 {
	return s.EntryBytes(id, after, s.last)
}

func (s *sender) Space() (free, full uint64, ok bool) {
	if after, keeps := s.kept[0]; keeps {
		return s.disk - s.LogSince(0, after), reserve, true
	}
	return s.disk, reserve, true
}

type snapshotAt uint64

func (s snapshotAt) Seq() uint64 { return uint64(s) }

func newSender(disk uint64) *sender {
	s := &sender{now: time.Now(), last: 10, disk: disk, joiner: replica.JoinerStatus{Replica: other, Snapshot: true}, table: &ring.Table{
		Members:    []ring.Member{{Node: "n1", Store: 1}, {Node: "n2", Store: 2}},
		Partitions: []ring.Partition{{Primary: self, Joining: []ring.Replica{other}}},
	}}
	s.Tracker = New(Config{
		Store: s, Log: slog.New(slog.DiscardHandler), CopyBytes: func(ring.PartitionID) uint64 { return 100 * mib },
		SetMinRates: func(rates map[ring.PartitionID]float64) { s.hurried = rates },
		Status: func() []replica.Status {
			if len(s.table.Partitions[0].Joining) == 0 {
				return nil
			}
			return []replica.Status{{Last: s.last, Joiners: []replica.JoinerStatus{s.joiner}}}
		},
	})
	return s
}

// second lets a second pass, in which clients write so many entries. It returns the account, or nil.
func (s *sender) second(entries uint64) *kringv1.MoveAccount {
	s.now, s.last = s.now.Add(time.Second), s.last+entries
	s.Update(s.table, self, s.now)
	for _, a := range s.Report() {
		return a
	}
	return nil
}

func TestAccountFollowsAMove(t *testing.T) {
	s := newSender(1 << 40)
	a := s.second(0)
	require.Equal(t, []uint64{100 * mib, 0, 0}, []uint64{a.CopyBytes, a.LogBytes, a.KeptBytes}, "it waits for a place")
	require.False(t, a.Begun)

	sending := s.BeginSnapshot(0, other, snapshotAt(s.last))
	for range 10 {
		sending.RecordSent(5 * mib)
		a = s.second(2)
	}
	require.Equal(t, []uint64{50 * mib, 20 * mib, 20 * mib}, []uint64{a.CopyBytes, a.LogBytes, a.KeptBytes})
	require.Equal(t, []uint64{5, 2}, []uint64{(a.SentBytesPerSecond + 1) / mib, (a.WrittenBytesPerSecond + 1) / mib})
	require.Empty(t, s.hurried)

	sending.End(true)
	require.EqualValues(t, 10, s.kept[0], "the log stays without the snapshot")
	s.joiner.Snapshot, s.joiner.Match = false, 25
	a = s.second(0)
	require.Equal(t, []uint64{0, 5 * mib, 5 * mib}, []uint64{a.CopyBytes, a.LogBytes, a.KeptBytes})
	for range 3600 {
		s.joiner.Match++
		s.second(1)
	}
	require.Equal(t, s.joiner.Match, s.kept[0], "for as long as the joiner needs it, and no more of it")

	s.table.Partitions[0].Joining = nil
	require.Nil(t, s.second(0))
	require.Empty(t, s.kept)
}

// The link is too slow, so to hurry does not help.
func TestMoveIsAbandonedBeforeTheDiskIsLow(t *testing.T) {
	for disk, wantKept := range map[uint64]uint64{1256 * mib: 1000, 300 * mib: 86, 130 * mib: 64} {
		s := newSender(disk)
		sending, hurriedFrom := s.BeginSnapshot(0, other, snapshotAt(s.last)), uint64(0)
		kept := uint64(0)
		for ; s.second(1).Begun; kept++ {
			if hurriedFrom == 0 && s.hurried[0] > 0 {
				hurriedFrom = kept + 1
			}
		}
		require.Equal(t, wantKept, kept)
		require.InDelta(t, wantKept/4, hurriedFrom, 1)
		<-sending.Abandoned()
		sending.End(false)
		require.Empty(t, s.kept)
		require.EqualValues(t, 1, s.second(1).Abandoned)
		require.Equal(t, 1, s.flushes)

		s.BeginSnapshot(0, other, snapshotAt(s.last))
		s.second(1)
		require.True(t, math.IsInf(s.hurried[0], 1), "the next attempt hurries from the start")
	}
}

func TestLargeDiskKeepsMoreOnlyForAMoveThatGains(t *testing.T) {
	for sent, continues := range map[int]bool{0: false, 200 * mib: true} {
		s := newSender(1 << 40)
		sending := s.BeginSnapshot(0, other, snapshotAt(s.last))
		for range 100 {
			sending.RecordSent(sent)
			s.second(100)
		}
		require.Equal(t, continues, s.second(0).Begun)
	}
}

func TestWhichJoinersKeepTheLog(t *testing.T) {
	for name, c := range map[string]struct {
		advances, sidelined bool
		silent              time.Duration
		keeps               bool
	}{
		"one that catches up":    {advances: true, keeps: true},
		"after a short silence":  {advances: true, silent: silentJoinerTimeout / 2, keeps: true},
		"after a long one":       {advances: true, silent: silentJoinerTimeout},
		"one that has not begun": {},
		"a sidelined one":        {advances: true, sidelined: true},
	} {
		s := newSender(1 << 40)
		s.table.Members[1].Sidelined, s.joiner.Snapshot, s.joiner.Match = c.sidelined, false, 3
		s.second(1)
		if c.advances {
			s.joiner.Match++
		}
		s.second(1)
		s.joiner.Silent = true
		for range c.silent / time.Second {
			s.second(1)
		}
		require.Equal(t, c.keeps, len(s.kept) > 0, name)
	}
}
