package faults

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// violated runs the workloads of c on a store for d of virtual time. It returns the names of the checks that found
// violations.
func violated(t *testing.T, f flaw, d time.Duration, c LoadConfig, mayBeEmpty ...string) []string {
	t.Helper()
	var found []string
	synctest.Test(t, func(t *testing.T) {
		store := newFakeStore(f)
		c.Backups = store
		l := NewLoad(store, NewClock(), 1, c)
		l.Start(t.Context())
		require.True(t, backoff.Sleep(t.Context(), d))
		l.Stop()
		l.Audit(t.Context())
		for _, v := range l.Verdicts() {
			if v.Violations > 0 {
				found = append(found, v.Check)
				t.Logf("%s: %d of %d, such as %.200s", v.Check, v.Violations, v.Checked, v.Findings[0])
			}
			require.True(t, v.Checked > 0 || v.MayBeEmpty || slices.Contains(mayBeEmpty, v.Check), v.Check)
		}
	})
	return found
}

// TestFlawsAreFound checks that each flaw is found by the check for it, and that a correct store passes every check.
func TestFlawsAreFound(t *testing.T) {
	slowtest.Mark(t)
	for _, test := range []struct {
		name string
		flaw flaw
		want []string
	}{
		{"none", flaw{}, nil},
		{"answers that are lost are no flaw", flaw{loseAnswers: true}, nil},
		{"acknowledged writes are lost", flaw{loseAcknowledged: true}, []string{
			"registers are linearizable (Porcupine)", "acknowledged inserts are there after healing, refused ones are not",
			"acknowledged elements are in their list once, refused ones are not", "a counter is the sum of its increments",
			"an increment's number is new and above those before",
		}},
		{"refused writes are done", flaw{applyRefused: true}, []string{
			"registers are linearizable (Porcupine)", "acknowledged inserts are there after healing, refused ones are not",
			"acknowledged elements are in their list once, refused ones are not",
		}},
		{"reads are stale", flaw{staleReads: true}, []string{"registers are linearizable (Porcupine)", "versions rise", "lists only grow"}},
		{"bytes are wrong", flaw{wrongBytes: true}, []string{"values are those written"}},
		{"increments are done twice", flaw{incrementTwice: true}, []string{"a counter is the sum of its increments"}},
		{"repeats are done twice", flaw{repeatTwice: true, loseAnswers: true}, []string{
			"acknowledged elements are in their list once, refused ones are not",
		}},
		{"keys do not expire", flaw{neverExpires: true}, []string{"an expired key is never seen again"}},
		{"keys expire early, and are back", flaw{expiresEarly: true}, []string{
			"a key is readable until it expires", "an expired key is never seen again",
		}},
		{"listings have gaps", flaw{listsWithGaps: true}, []string{"a listing has every key once, in order"}},
		{"transactions are done by half", flaw{halfTransactions: true}, []string{"accounts have the same total in every read"}},
		{"two nodes answer in one epoch", flaw{twoPrimaries: true}, []string{"one primary an epoch"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			found := violated(t, test.flaw, 12*time.Second, LoadConfig{HotKeys: 3, EpochOperations: 60, Listings: 1, Transfers: 2})
			if test.want == nil {
				require.Empty(t, found)
			}
			for _, want := range test.want {
				require.Contains(t, found, want)
			}
		})
	}
}

func TestNearReadsAreCheckedAndCounted(t *testing.T) {
	const near = "the histories have reads at followers"
	run := func(f flaw) []string {
		return violated(t, f, 12*time.Second, LoadConfig{HotKeys: 2, EpochOperations: 60, NearReads: true}, near)
	}
	require.Empty(t, run(flaw{nearReads: true}))
	require.Equal(t, []string{near}, run(flaw{}))
	require.Contains(t, run(flaw{nearReads: true, staleReads: true}), "registers are linearizable (Porcupine)")
}

// TestFlawsOfTransactionsAreFound checks that each flaw is found by exactly the checks that can see it.
func TestFlawsOfTransactionsAreFound(t *testing.T) {
	slowtest.Mark(t)
	const (
		bank    = "accounts without a hash tag have the same total in every read"
		backups = "accounts have the same total in every restored backup"
		cycles  = "transactions and single keys are strictly serializable"
		final   = "transactions are there after healing, whole or not at all"
	)
	for name, test := range map[string]struct {
		flaw flaw
		want []string
	}{
		"none":                        {flaw{}, nil},
		"lost answers are no flaw":    {flaw{loseAnswers: true}, nil},
		"half a transaction":          {flaw{halfTransactions: true}, []string{bank, backups, cycles}},
		"reads of two moments":        {flaw{tornReads: true}, []string{bank, cycles}},
		"reads of an earlier moment":  {flaw{staleSnapshots: true}, []string{cycles}},
		"stale reads of single keys":  {flaw{staleReads: true}, []string{cycles}},
		"write skew":                  {flaw{ignoresChecks: true}, []string{cycles}},
		"a backup of several moments": {flaw{tornBackups: true}, []string{backups}},
		"a retry gets another answer": {flaw{repeatTwice: true, loseAnswers: true}, []string{cycles}},
	} {
		t.Run(name, func(t *testing.T) {
			found := violated(t, test.flaw, 20*time.Second, LoadConfig{
				Registers: -1, Inserts: -1, Lists: -1, Counters: -1, Expiring: -1, EpochOperations: 200, Bank: 3, Appends: 6,
			}, "one primary an epoch", final)
			if test.want != nil { // the audit sees a flaw only if it hits the last write of a list
				found = slices.DeleteFunc(found, func(check string) bool { return check == final })
			}
			require.ElementsMatch(t, test.want, found)
		})
	}
}

func TestListsThatChangeAfterTheirCheckAreFound(t *testing.T) {
	unknown := &transaction{id: 2, outcome: Unknown, accesses: []listAccess{{key: 0, isAppend: true}, {key: 1, isAppend: true}}}
	for lists, want := range map[[2]string]string{
		{"1 ", ""}: "", {"1 2 ", "2 "}: "", {"", ""}: "list 0 was", {"1 3 ", ""}: "refused or never sent", {"1 2 ", ""}: "only a part of T2",
	} {
		store := newFakeStore(flaw{})
		store.set("g/0", []byte(lists[0]), PutOptions{})
		store.set("g/1", []byte(lists[1]), PutOptions{})
		w := newAppendWorkload(&workloadEnv{store: store, opCounter: newOpCounter()}, store)
		err := w.auditOne(t.Context(), &groupSummary{name: "g", lists: [listsPerGroup]string{"1 "}, unknownOutcomeWrites: []*transaction{unknown}})
		if want == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, want)
		}
	}
}

func TestMovesComeFirstAndRemainingLocksAreReported(t *testing.T) {
	for _, locked := range []int{0, 2} {
		synctest.Test(t, func(t *testing.T) {
			cluster := newFakeCluster()
			cluster.locked = locked
			c := fakeConfig(cluster, newFakeStore(flaw{}))
			c.Faults, c.Plan.First, c.Locks, c.Weights = 1, []Kind{CutOff, MovedCopies}, cluster, cluster
			report, err := Run(t.Context(), c)
			require.NoError(t, err)
			require.Equal(t, map[Kind]KindCount{MovedCopies: {Faults: 1, Effective: 1, Healed: 1}}, report.Kinds)
			require.Empty(t, cluster.light)
			if locked == 0 {
				require.NoError(t, report.Err())
			} else {
				require.ErrorContains(t, report.Err(), "no lock remains: 3 of 3, the first: n1: 2 keys are locked")
			}
		})
	}
}

func fakeConfig(c *fakeCluster, store *fakeStore) Config {
	store.cluster = c
	return Config{
		Seed: 7, Store: store, Cluster: c, Faults: 12, LeastAcknowledged: 100,
		Load: LoadConfig{HotKeys: 3, EpochOperations: 60, Listings: 1, Transfers: 2},
		Plan: Plan{NoCoordinators: 5 * time.Second},
	}
}

func TestRun(t *testing.T) {
	slowtest.Mark(t)
	var first, second *Report
	for _, into := range []**Report{&first, &second} {
		synctest.Test(t, func(t *testing.T) {
			report, err := Run(t.Context(), fakeConfig(newFakeCluster(), newFakeStore(flaw{})))
			require.NoError(t, err)
			*into = report
		})
	}
	require.NoError(t, first.Err())
	require.Empty(t, first.Void)
	require.Equal(t, 12, first.Effective)
	require.Len(t, first.Faults, 12)
	require.Len(t, first.LeftOut, 33, "what needs a network, disks or syncs: %v", first.LeftOut)
	for i, f := range first.Faults {
		require.Equal(t, first.Faults[i].Planned, second.Faults[i].Planned, "the seed decides")
		require.NotEmpty(t, f.Targets)
		require.NotEmpty(t, f.Evidence)
		require.NotZero(t, f.Written)
		require.GreaterOrEqual(t, f.End, f.Begun)
		require.GreaterOrEqual(t, f.Whole, f.End)
	}
	killed := first.Faults[slices.IndexFunc(first.Faults, func(f Fault) bool { return f.Kind == KillPrimary })]
	require.Equal(t, []string{"n1"}, killed.Targets)
	require.GreaterOrEqual(t, killed.Gaps.Longest, killed.Hold, "nothing is acknowledged while a node is away")
	require.True(t, killed.WasDetected)

	dir := t.TempDir()
	require.NoError(t, first.Save(dir, "report"))
	text, err := os.ReadFile(filepath.Join(dir, "report.txt"))
	require.NoError(t, err)
	require.Contains(t, string(text), "seed 7")
	require.Contains(t, string(text), "no violation")
	document, err := os.ReadFile(filepath.Join(dir, "report.json"))
	require.NoError(t, err)
	var again Report
	require.NoError(t, json.Unmarshal(document, &again))
	require.Equal(t, first.Seed, again.Seed)
	require.Len(t, again.Faults, 12)
}

// memberKinds returns the faults of clocks, logs and addresses, restored directories, disk errors without data loss, and
// processes beside the members.
func memberKinds() []Kind {
	return slices.Concat(
		slices.Collect(maps.Keys(diskErrorActions)), slices.Collect(maps.Keys(memberActions)), slices.Collect(maps.Keys(foreignMemberActions)),
	)
}

func memberConfig(c *fakeCluster, m *fakeMembers) Config {
	config := fakeConfig(c, newFakeStore(flaw{}))
	config.Errors, config.Clocks, config.Logs, config.Addresses, config.Disks = m, m, m, m, fakeDisks{members: m}
	config.Strangers = m
	config.Load.Pause = 500 * time.Millisecond // these faults last long, and the load is not what they test
	config.Plan.Kinds = memberKinds()
	slices.Sort(config.Plan.Kinds) // the order must depend on the seed alone
	config.Faults = 3 * len(config.Plan.Kinds)
	return config
}

func TestFaultsOfMembersAreCountedAndHealed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newFakeCluster()
		members := newFakeMembers(cluster)
		report, err := Run(t.Context(), memberConfig(cluster, members))
		require.NoError(t, err)
		for _, k := range memberKinds() {
			require.Equal(t, KindCount{Faults: 3, Effective: 3, Healed: 3}, report.Kinds[k], k)
		}
		require.Empty(t, members.left())
		require.NotEmpty(t, members.moved)
		for _, v := range report.Verdicts {
			require.Zero(t, v.Violations, "%s: %v", v.Check, v.Findings)
		}
	})
}

func TestFaultsThatStrikeNothingAreReported(t *testing.T) {
	for kind, want := range map[Kind]string{
		ClockJump: "has read its clock: false", LeaderDiskError: "faults end as they must", DiskError: "",
		CopiedMember: "serves: true", RepeatedID: "serves: true", SecondCluster: "a key of the first cluster",
	} {
		synctest.Test(t, func(t *testing.T) {
			cluster := newFakeCluster()
			members := newFakeMembers(cluster)
			members.ignores = true
			c := memberConfig(cluster, members)
			c.Plan.Kinds, c.Faults = []Kind{kind}, 1
			report, err := Run(t.Context(), c)
			require.NoError(t, err)
			require.Equal(t, KindCount{Faults: 1, Healed: 1}, report.Kinds[kind])
			if want == "" { // the member may not have used the operation
				require.NoError(t, report.Err())
				return
			}
			require.ErrorContains(t, report.Err(), want)
		})
	}
}

func TestVoidRunsAreRepeatedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := fakeConfig(newFakeCluster(), newFakeStore(flaw{}))
		c.Faults = 2
		reports, err := RunValid(t.Context(), c)
		require.NoError(t, err)
		require.Len(t, reports, 2)
		for _, r := range reports {
			require.NoError(t, r.Err())
			require.Contains(t, strings.Join(r.Void, "; "), "2 faults were effective, at least 5 were to be")
		}
	})
}

func TestViolationsAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newFakeCluster()
		cluster.unequal = true
		c := fakeConfig(cluster, newFakeStore(flaw{loseAcknowledged: true}))
		c.Faults = 5
		report, err := Run(t.Context(), c)
		require.NoError(t, err)
		require.ErrorContains(t, report.Err(), "seed 7")
		require.ErrorContains(t, report.Err(), "copies are equal")
		require.ErrorContains(t, report.Err(), "missing")
	})
}

func TestNewStoresAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newFakeCluster()
		cluster.forgets = true
		c := fakeConfig(cluster, newFakeStore(flaw{}))
		c.Faults, c.Plan.Kinds = 1, []Kind{KillNode}
		report, err := Run(t.Context(), c)
		require.NoError(t, err)
		require.ErrorContains(t, report.Err(), "nodes keep their stores")
	})
	s := newStoreIDChecker()
	s.observeStoreID("n1", "a", "the start")
	s.observeStoreID("n1", "a", "a fault")
	s.allowNewStore([]string{"n1"})
	s.observeStoreID("n1", "a", "a flipped bit that nothing has read")
	s.observeStoreID("n1", "b", "the reading of it")
	require.Zero(t, s.check.result().Violations)
	s.observeStoreID("n1", "c", "nothing")
	require.Equal(t, uint64(1), s.check.result().Violations, "one damage explains one new store")
}

func TestScheduleComesFromTheSeed(t *testing.T) {
	plan := Plan{Kinds: Kinds(), Nodes: []string{"n1", "n2", "n3"}, HotKeys: 10}
	a, b, other := NewSchedule(3, plan), NewSchedule(3, plan), NewSchedule(4, plan)
	differs := false
	var round []Kind
	for i := range 2 * len(Kinds()) {
		p := a.Next()
		require.Equal(t, p, b.Next())
		differs = differs || p.Kind != other.Next().Kind
		if i < len(Kinds()) {
			round = append(round, p.Kind)
		}
	}
	require.True(t, differs)
	require.ElementsMatch(t, Kinds(), round, "every kind comes once a round")
}

func TestGaps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGaps(NewClock(), 3)
		wait := func(d time.Duration) { require.True(t, backoff.Sleep(t.Context(), d)) }
		acknowledge := func(keys ...int) {
			for _, k := range keys {
				g.Acknowledged(k, g.clock.Now())
			}
		}
		wait(time.Second)
		acknowledge(0, 1, 2)
		m := g.Mark()
		wait(100 * time.Millisecond)
		acknowledge(0)
		before := g.clock.Now() - 200*time.Millisecond
		wait(400 * time.Millisecond)
		acknowledge(0, 1)
		g.Acknowledged(2, before) // sent before the mark, so it does not show that the key was written after the mark
		select {
		case <-m.All():
			t.Fatal("key 2 was not written")
		default:
		}
		wait(time.Second)
		acknowledge(2)
		<-m.All()
		wait(300 * time.Millisecond)
		require.Equal(t, GapReport{
			Longest: 1300 * time.Millisecond, Key: 0, Median: 1300 * time.Millisecond, Overall: time.Second, First: 1500 * time.Millisecond,
		}, m.End())
	})
}

func TestProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newFakeCluster()
		store := newFakeStore(flaw{})
		store.cluster = cluster
		p := NewProbe(store, []string{"a", "b", "c"}, 10*time.Millisecond)
		p.Start(t.Context())
		require.True(t, backoff.Sleep(t.Context(), time.Second))
		require.Empty(t, p.Counts().Errors)
		m := p.Gaps().Mark()
		require.NoError(t, cluster.Kill("n1"))
		require.True(t, backoff.Sleep(t.Context(), 700*time.Millisecond))
		require.NoError(t, cluster.Start("n1"))
		<-m.All()
		r := m.End()
		require.GreaterOrEqual(t, r.Longest, 700*time.Millisecond)
		require.Less(t, r.Longest, 800*time.Millisecond)
		require.NotZero(t, p.Counts().Errors["unavailable"])
		require.NoError(t, p.Stop(t.Context()))
	})
	synctest.Test(t, func(t *testing.T) {
		var keys []string
		for k := range 100 { // a lost write shows only if it was the last one of its key
			keys = append(keys, fmt.Sprintf("key/%d", k))
		}
		p := NewProbe(newFakeStore(flaw{loseAcknowledged: true}), keys, time.Millisecond)
		p.Start(t.Context())
		require.True(t, backoff.Sleep(t.Context(), time.Second))
		require.ErrorContains(t, p.Stop(t.Context()), "acknowledged at version")
	})
}
