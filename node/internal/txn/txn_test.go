package txn

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
)

// TestDecisionGivesWay: the younger of two runs that hold each other's home key restarts, and both commit.
func TestDecisionGivesWay(t *testing.T) {
	r := newRig(t)
	r.do("stall A", "stall B")
	r.send(requestOf("T1", []string{"a=1", "b=1"}))
	r.now = r.now.add(time.Millisecond)
	r.do("T2: b=2 a=2", "resume A", "resume B")
	require.Equal(t, []string{"ok", "ok"}, []string{r.outcome("T1"), r.outcome("T2")})
	require.EqualValues(t, 1, r.of("B").machine.Stats().Restarts)
	require.Equal(t, "22", string(r.of("a").values["a"].Value)+string(r.of("b").values["b"].Value))
	r.requireEmpty()
}

// TestOldestRequestIsNotOvertaken: a younger run does not lock a free key for which an older request waits.
func TestOldestRequestIsNotOvertaken(t *testing.T) {
	r := newRig(t)
	r.do("stall A", "T1: a=1 b1=1", "wait 10ms", "T2: b1=2 b2=2", "wait 10ms", "T3: c=3 b2=3")
	require.False(t, r.of("B").table.Locked([]byte("b2")))
	r.do("resume A")
	require.Equal(t, "ok", r.outcome("T3"))
	require.Equal(t, "3", string(r.of("B").values["b2"].Value))
	r.requireEmpty()
}

// TestRequestLastsUntilAllConfirm: retries and repeats with an idempotency key find the request, also after a failover.
func TestRequestLastsUntilAllConfirm(t *testing.T) {
	r := newRig(t)
	request := requestOf("T1", []string{"a=1", "b=1"})
	request.Idempotency = &entry.Idempotency{Key: []byte("once"), Hash: []byte("12345678")}
	inProgress := func() bool { return r.of("A").table.InProgress([]byte("once")) }
	r.do("stall A")
	r.send(request)
	require.True(t, inProgress())
	r.do("stall A", "stall B", "resume A", "wait 6s")
	require.Equal(t, "committed, and not yet written in partition 1", r.answers["T1"].Reason)
	r.do("failover A")
	require.True(t, inProgress())
	require.True(t, r.of("A").table.TakeOver(request.ID, 2, "retry", r.now.add(time.Second)))
	require.Equal(t, "waits", r.outcome("retry"))
	r.do("resume B")
	require.Equal(t, "ok", r.outcome("retry"))
	require.False(t, inProgress())
	r.requireEmpty()
}

// TestCommitWaitsForEnoughCopies: an acknowledged write is on as many disks in a participant as in the home.
func TestCommitWaitsForEnoughCopies(t *testing.T) {
	r := newRig(t)
	r.do("stall A", "T1: a=1 b=1")
	r.of("B").short = true
	r.do("resume A", "wait 1s")
	require.Equal(t, "waits", r.outcome("T1"))
	r.of("B").short = false
	r.do("wait 200ms")
	require.Equal(t, "ok", r.outcome("T1"))
}

// TestHandoverKeepsNoLockElsewhere: a home that cannot log its decision aborts the run, however long the handover takes.
func TestHandoverKeepsNoLockElsewhere(t *testing.T) {
	r := newRig(t)
	r.do("stall B", "T1: a=1 b=1")
	r.of("A").handsOver = true
	r.do("resume B")
	require.Equal(t, "unavailable", r.outcome("T1"))
	require.False(t, r.of("B").table.Locked([]byte("b")))
	r.requireEmpty()
}

func TestWaitsEnd(t *testing.T) {
	r := newRig(t)
	r.do("stall A", "T1: a=1 b=1", "get b")
	r.of("B").submit(&Waiter{Request: "b", Token: "hurried", Keys: [][]byte{[]byte("b")}, Deadline: r.now.add(300 * time.Millisecond)})
	r.do("wait 250ms")
	require.Equal(t, []string{"unavailable", "waits"}, []string{r.outcome("hurried"), r.outcome("get b")})
	r.do("wait 750ms", "T2: b=2") // no request waits for so old a lock
	require.Equal(t, "a transaction has locked a key of partition 1 for 1s, and waits for partition 0", r.answers["get b"].Reason)
	require.Equal(t, "unavailable", r.outcome("T2"))
	require.EqualValues(t, 3, r.of("B").machine.Stats().WaitsRefused)
	require.Equal(t, []LockStat{{Home: 0, Keys: 1, Oldest: time.Second}}, r.of("B").machine.Stats().Locks)
	r.do("resume A")
	r.requireEmpty()
}

// TestLimitsKeepNoLock: a participant at its limits refuses requests and Prepares, and still commits.
func TestLimitsKeepNoLock(t *testing.T) {
	r := newRig(t)
	large := strings.Repeat("x", 15<<20)
	r.do("stall A")
	for i := range 5 {
		r.send(requestOf(fmt.Sprint("T", i), []string{fmt.Sprintf("a%d=1", i), fmt.Sprintf("b%d=%s", i, large)}))
	}
	for i := range 3 {
		r.settle()
		r.of("B").submit(&Waiter{Request: "b0", Token: fmt.Sprint("large ", i), Keys: [][]byte{[]byte("b0")}, Bytes: 8 << 20})
	}
	require.Equal(t, []string{"waits", "busy", "waits", "busy"}, []string{r.outcome("T3"), r.outcome("T4"), r.outcome("large 1"), r.outcome("large 2")})
	r.do("resume A")
	for i := range 4 {
		require.Equal(t, "ok", r.outcome(fmt.Sprint("T", i)))
	}
	r.requireEmpty()
}

func TestLosingThePartitionReleasesItsShareOfTheLimits(t *testing.T) {
	r := newRig(t)
	r.do("stall A", "T1: a=1 b=1", "get b", "stall C", "T2: b2=2 c=2")
	r.of("B").table.Reserve(7, [][]byte{[]byte("b3")})
	r.do("failover B")
	require.Equal(t, []string{"not primary", "not primary"}, []string{r.outcome("get b"), r.outcome("T2")})
	r.do("resume A", "resume C")
	require.Equal(t, "ok", r.outcome("T1"))
	r.requireEmpty()
}

func TestFirstUnconfirmedDecision(t *testing.T) {
	r := newRig(t)
	home := r.of("A")
	r.do("stall A", "T1: a=1 b=1", "stall B", "resume A")
	require.Equal(t, home.applied, home.table.FirstUnconfirmedAt(home.applied))
	require.Zero(t, home.table.FirstUnconfirmedAt(home.applied-1))
	r.do("resume B")
	require.Zero(t, home.table.FirstUnconfirmedAt(home.applied))
	require.False(t, home.table.SettledAt(home.applied))
}

func TestPause(t *testing.T) {
	r := newRig(t)
	home := r.of("A")
	r.do("T1: a=1 b=1")
	require.False(t, home.table.SettledAt(home.applied))
	home.machine.Pause(r.now.add(time.Second))
	require.False(t, home.table.SettledAt(home.applied), "the entry that forgets is only logged")
	r.do("T2: a=2 b=2", "R: a c", "wait 100ms")
	require.Equal(t, []string{"waits", "ok"}, []string{r.outcome("T2"), r.outcome("R")})
	require.True(t, home.table.SettledAt(home.applied))
	require.Zero(t, home.machine.Decisions())
	home.machine.Pause(0)
	r.settle()
	require.Equal(t, "ok", r.outcome("T2"))
	r.requireEmpty()
}

func TestReservationsTakeTurns(t *testing.T) {
	r := newRig(t)
	b, keys := r.of("B"), [][]byte{[]byte("b")}
	var turns []uint64
	reserve := func(id uint64) {
		b.submit(&Waiter{Token: "read", Access: Reserve, Keys: keys, Reservation: id, Request: func() {
			turns = append(turns, id)
			b.table.Reserve(id, keys)
		}})
	}
	for id := range uint64(4) {
		reserve(1 + id)
	}
	r.do("get b", "T0: b=0")
	require.Equal(t, []uint64{1}, turns)
	require.Equal(t, []string{"ok", "waits"}, []string{r.outcome("get b"), r.outcome("T0")})

	r.do("wait 40ms")
	reserve(1) // does not extend the time
	r.do("wait 10ms")
	require.Equal(t, []uint64{1, 1, 2}, turns)

	// A write ends its reservation in the participants, even if it fails in its home.
	failing := requestOf("T2", []string{"a@7", "b=2"})
	failing.Reservation = 2
	r.send(failing)
	r.settle()
	require.Equal(t, []uint64{1, 1, 2, 3}, turns)

	// A write whose reservation has run out does not queue again.
	late := requestOf("T1", []string{"a=1", "b=1"})
	late.Reservation = 1
	r.send(late)
	r.settle()
	require.Equal(t, []string{"ok", "waits"}, []string{r.outcome("T1"), r.outcome("T0")})
	r.do("wait 100ms")
	require.Equal(t, "ok", r.outcome("T0"))
	r.requireEmpty()
}

func TestExtraTimeOfAReservationIsBounded(t *testing.T) {
	r := newRig(t)
	r.of("B").table.ReserveLonger(1, [][]byte{[]byte("b")}, 100*maxReserveExtra)
	r.do("T0: b=0", "wait 500ms")
	require.Equal(t, "waits", r.outcome("T0"))
	r.do("wait 100ms")
	require.Equal(t, "ok", r.outcome("T0"))
	r.requireEmpty()
}

func TestDeleteMarks(t *testing.T) {
	marks := NewDeleteMarks(5)
	e := entry.Entry{Op: entry.OpResolve, Parts: []entry.Entry{{Op: entry.OpDelete, Key: []byte("gone")}, {Op: entry.OpPut, Key: []byte("put")}}}
	e.Place(6, 1, 0)
	marks.Note(&e)
	marks.Note(&entry.Entry{Seq: 7, Op: entry.OpExpire, Key: []byte("expired")})
	require.Equal(t, []uint64{6, 5, 7}, []uint64{marks.Of([]byte("gone")), marks.Of([]byte("put")), marks.Of([]byte("expired"))})
}

// TestStalledParticipantKeepsNoLockElsewhere: a participant answers every message, but cannot commit its Prepare.
func TestStalledParticipantKeepsNoLockElsewhere(t *testing.T) {
	r := newRig(t)
	r.do("stall C", "T1: a=1 b=1 c=1", "wait 1300ms")
	require.Equal(t, "unavailable", r.outcome("T1"))
	require.False(t, r.of("B").table.Locked([]byte("b")))

	r.do("T2: a=2 b=2 c2=2")
	require.Equal(t, "partition 2 has a key of the transaction, and commits nothing", r.answers["T2"].Reason)
	require.False(t, r.of("B").table.Locked([]byte("b")))
	r.do("resume C", "T3: a=3 b=3 c=3")
	require.Equal(t, "ok", r.outcome("T3"))
	r.requireEmpty()
}

// TestUnusedTurnPassesOn: a run that ends in the queue, or whose home falls silent, delays the next one only briefly.
func TestUnusedTurnPassesOn(t *testing.T) {
	for fault, delay := range map[string]string{"failover C": "0s", "cut C": "200ms"} {
		r := newRig(t)
		r.do("stall A", "T1: a=1 b=1", "wait 10ms", "T2: c=2 b=2", "wait 10ms", "T3: a3=3 b=3", fault, "resume A", "wait "+delay)
		require.Equal(t, "ok", r.outcome("T3"), fault)
		r.do("mend C")
		r.requireEmpty()
	}
}

// TestLimitsGrowOnSlowDisks: a reservation outlasts the commits for which its owner waits.
func TestLimitsGrowOnSlowDisks(t *testing.T) {
	r := newRig(t)
	b := r.of("B")
	for _, took := range []time.Duration{100 * time.Millisecond, time.Minute, 100 * time.Millisecond, 100 * time.Millisecond} {
		b.machine.NoteCommit(took)
	}
	b.table.Reserve(7, [][]byte{[]byte("b")})
	r.do("T1: b=1", "wait 340ms")
	require.Equal(t, "waits", r.outcome("T1"))
	r.do("wait 10ms")
	require.Equal(t, "ok", r.outcome("T1"))
}

// TestLargeTransactionPassesThroughAWindow: a participant gets its Prepare and its Commit after earlier ones have answered. If
// one of those stops after the decision, the others still get their Commits.
func TestLargeTransactionPassesThroughAWindow(t *testing.T) {
	r := newRig(t)
	locked := func() bool { return r.of("C").table.Locked([]byte("c")) }
	r.do("stall B", "stall A", "T1: a=1 b="+strings.Repeat("x", baseWindowCost)+" c=1")
	require.False(t, locked())
	r.do("resume B")
	require.True(t, locked())
	r.do("stall B", "resume A", "wait 190ms")
	require.True(t, locked())
	r.do("wait 10ms")
	require.False(t, locked())
	r.do("resume B")
	require.Equal(t, "ok", r.outcome("T1"))
	r.requireEmpty()
}
