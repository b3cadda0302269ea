package e2e

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/cmd/e2e/internal/breakage"
	"github.com/kringdb/kring/cmd/e2e/internal/netns"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/coordinator"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/sheet"
)

// These measurements degrade one host, and show what clients see. Environment variables change them:
//
//   - KRING_FIGURES_CASES: the degradations, separated by commas (all)
//   - KRING_FIGURES_FOR: how long the latency is measured (14s)
//   - KRING_FIGURES_CHECK: if set, the test fails where Kring misses the goal

const (
	degradationRate = 200 // requests a second, half reads and half writes
	degradationKeys = 5000
	// noticeFor is the time after the start of a degradation in which clients may notice it.
	noticeFor = 10 * time.Second
	// afterKill is how long requests are sent after a second node was killed. gapGoal is the longest that one may take.
	afterKill = 2 * time.Second
	gapGoal   = 3 * time.Second
)

var degradationValue = strings.Repeat("v", 128)

// degradationCase is one row of the table.
type degradationCase struct {
	kind faults.Kind
	text string
}

const noDegradation faults.Kind = "none"

var hostDegradations = []degradationCase{
	{noDegradation, "none"},
	{"slow-disk", "each sync takes 100 ms"},
	{"throttled", "it runs 20 ms of each 100 ms"},
	{"pauses", "it pauses 500 ms of each 2 s"},
	{"long-pauses", "it pauses 2 s of each 7 s"},
	{"slow-link", "it is 50 ms away"},
	{"lossy-link", "it loses 5% of its packets"},
}

// chosen returns the cases that KRING_FIGURES_CASES names. The healthy cluster is always among them.
func chosen(all []degradationCase) []degradationCase {
	names := os.Getenv("KRING_FIGURES_CASES")
	return slices.DeleteFunc(slices.Clone(all), func(a degradationCase) bool {
		return names != "" && a.kind != noDegradation && !slices.Contains(strings.Split(names, ","), string(a.kind))
	})
}

// requester makes one read or write of a store.
type requester func(ctx context.Context, write bool, key string) (*http.Request, error)

// seen is what clients have seen.
type seen struct {
	writes, reads []time.Duration // sorted
	failed        int
}

func quantileOf(sorted []time.Duration, q float64) time.Duration {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[min(int(q*float64(len(sorted))), len(sorted)-1)]
}

func latencyText(sorted []time.Duration) string {
	return fmt.Sprintf("%.1f / %.0f", quantileOf(sorted, 0.5).Seconds()*1000, quantileOf(sorted, 0.99).Seconds()*1000)
}

// near reports whether clients cannot tell s from calm. The constants allow for noise.
func (s *seen) near(calm *seen) bool {
	within := func(a, b []time.Duration) bool {
		return quantileOf(a, 0.5) <= 3*quantileOf(b, 0.5)+5*time.Millisecond && quantileOf(a, 0.99) <= 5*quantileOf(b, 0.99)+25*time.Millisecond
	}
	return s.failed == 0 && within(s.writes, calm.writes) && within(s.reads, calm.reads)
}

// offer sends requests on a schedule. A latency counts from the time at which the request was due. Those of the first settle are
// dropped, but failures always count.
func offer(t *testing.T, request requester, settle, measure time.Duration) *seen {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 512}, Timeout: 10 * time.Second}
	defer client.CloseIdleConnections()
	var (
		s       seen
		mu      sync.Mutex
		running sync.WaitGroup
	)
	began := time.Now()
	for due := time.Duration(0); due < settle+measure; due += time.Second / degradationRate {
		letPass(t, time.Until(began.Add(due)))
		running.Go(func() {
			write := rand.IntN(2) == 0
			good := succeeds(t.Context(), client, request, write)
			took := time.Since(began) - due
			mu.Lock()
			defer mu.Unlock()
			switch {
			case !good:
				s.failed++
			case due >= settle && write:
				s.writes = append(s.writes, took)
			case due >= settle:
				s.reads = append(s.reads, took)
			}
		})
	}
	running.Wait()
	slices.Sort(s.writes)
	slices.Sort(s.reads)
	return &s
}

func succeeds(ctx context.Context, client *http.Client, request requester, write bool) bool {
	r, err := request(ctx, write, fmt.Sprint("k", rand.IntN(degradationKeys)))
	if err != nil {
		return false
	}
	response, err := client.Do(r)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, response.Body)
	return err == nil && (response.StatusCode/100 == 2 || !write && response.StatusCode == http.StatusNotFound)
}

func measureFor(t *testing.T) time.Duration {
	t.Helper()
	return setting(t, "KRING_FIGURES_FOR", 14*time.Second, time.ParseDuration)
}

// degradedCluster is a cluster of Kring in which each member has a network of its own.
type degradedCluster struct{ *breakable }

func startDegradedCluster(t *testing.T, coordinators, nodes int, kind faults.Kind) degradedCluster {
	t.Helper()
	if err := netns.CheckSupported(); err != nil {
		t.Skip(err)
	}
	request := local.TopologySpec{Coordinators: coordinators, Nodes: nodes, Gateways: 1, OutAfter: coordinator.DefaultOutAfter}
	a := degradedCluster{startBreakable(t, request, isolation{networks: true, syncs: breakage.Degradations[kind].SyncDelay > 0})}
	offer(t, a.request, 2*time.Second, 0) // opens the connections, and lets each partition have a first write
	return a
}

func (a degradedCluster) request(ctx context.Context, write bool, key string) (*http.Request, error) {
	if write {
		return http.NewRequestWithContext(ctx, http.MethodPut, a.bases[0]+"/v1/kv/"+key, strings.NewReader(degradationValue))
	}
	return http.NewRequestWithContext(ctx, http.MethodGet, a.bases[0]+"/v1/kv/"+key, http.NoBody)
}

// gapAfterKill kills a node, and returns how long a request then takes at most.
func (a degradedCluster) gapAfterKill(t *testing.T, id string) (longest time.Duration, failed int) {
	t.Helper()
	require.NoError(t, a.Kill(id))
	return slowest(t, a.request)
}

// slowest sends requests for a while, and returns the latency of the slowest one that has succeeded.
func slowest(t *testing.T, request requester) (longest time.Duration, failed int) {
	t.Helper()
	s := offer(t, request, 0, afterKill)
	return max(quantileOf(s.writes, 1), quantileOf(s.reads, 1)), s.failed
}

func gapText(gap time.Duration, failed int) string {
	return fmt.Sprintf("%.1f s, %d failed", gap.Seconds(), failed)
}

// met returns the cell that says whether the goal was met.
func met(t *testing.T, yes bool) string {
	t.Helper()
	if !yes && os.Getenv("KRING_FIGURES_CHECK") != "" {
		t.Error("the goal is missed")
	}
	return sheet.MetCell(yes)
}

// metOnce is met for a figure that rests on a single run.
func metOnce(t *testing.T, yes bool) string {
	t.Helper()
	met(t, yes)
	return sheet.SingleRunCell(yes)
}

// figureAilments degrades n3, and in the end kills n1 too.
func figureAilments(t *testing.T) {
	out := sheet.New("ailments", "fault", "write", "read", "failed", "sidelined", "goal met", "after a kill")
	var calm *seen
	for _, one := range chosen(hostDegradations) {
		t.Run(string(one.kind), func(t *testing.T) {
			a := startDegradedCluster(t, 1, 3, one.kind)
			if one.kind != noDegradation {
				require.NoError(t, a.degrader().Infect("n3", one.kind))
			}
			began := time.Now()
			s := offer(t, a.request, noticeFor, measureFor(t))
			if one.kind == noDegradation {
				calm = s
			}
			require.NotNil(t, calm, "the healthy cluster was not measured")
			found, named := a.firstSideline(t, began)
			gap, failed := a.gapAfterKill(t, "n1")
			out.Row(t, one.text, latencyText(s.writes), latencyText(s.reads), fmt.Sprint(s.failed), found,
				metOnce(t, s.near(calm) && named == (one.kind != noDegradation)), gapText(gap, failed))
			if one.kind != noDegradation {
				require.NoError(t, a.degrader().Heal("n3", one.kind))
			}
		})
	}
}

// firstSideline says when which node was sidelined, and for which cause. named reports whether that was n3 alone.
func (a degradedCluster) firstSideline(t *testing.T, began time.Time) (text string, named bool) {
	t.Helper()
	var all api.Sidelined
	require.NoError(t, a.rest[0].JSON(t.Context(), api.SidelinedPath, nil, &all))
	if len(all.Nodes) == 0 {
		return "no node", false
	}
	s := all.Nodes[0]
	t.Log(s.Reason)
	return fmt.Sprintf("%s after %.1f s: %s", s.Node, s.Since.Sub(began).Seconds(), s.Cause), len(all.Nodes) == 1 && s.Node == "n3"
}

// figureOtherAilments degrades the leading coordinator.
func figureOtherAilments(t *testing.T) {
	out := sheet.New("ailments-others", "fault", "write", "read", "failed", "reaction", "goal met", "after a kill")
	var calm *seen
	for _, one := range chosen([]degradationCase{
		{noDegradation, "none"},
		{"throttled", "the leader runs 20 ms of each 100 ms"},
		{"pauses", "the leader pauses 500 ms of each 2 s"},
		{"slow-disk", "each sync of the leader takes 100 ms"},
		{"slow-link", "the leader is 50 ms away"},
	}) {
		t.Run(string(one.kind), func(t *testing.T) {
			a, settle := startDegradedCluster(t, 3, 3, one.kind), noticeFor
			leader := a.leader(t)
			if one.kind == noDegradation {
				settle = 0
			} else {
				require.NoError(t, a.degrader().Infect(leader, one.kind))
			}
			s := offer(t, a.request, settle, measureFor(t)/2)
			if one.kind == noDegradation {
				calm = s
			}
			require.NotNil(t, calm, "the healthy cluster was not measured")
			answer := a.answerTo(t, leader)
			gap, failed := a.gapAfterKill(t, "n1")
			out.Row(t, one.text, latencyText(s.writes), latencyText(s.reads), fmt.Sprint(s.failed), answer,
				metOnce(t, s.near(calm) && gap < gapGoal), gapText(gap, failed))
		})
	}
}

// answerTo describes what the cluster has done since leader led it.
func (a degradedCluster) answerTo(t *testing.T, leader string) string {
	t.Helper()
	if a.leader(t) != leader {
		return "another coordinator leads"
	}
	return "none"
}

// figureFalseAlarms keeps the machine at full load for KRING_FIGURES_FOR (15m). Meanwhile a node joins, another gets twice the
// weight, and backups follow each other. No node may be sidelined.
func figureFalseAlarms(t *testing.T) {
	lasts, began := setting(t, "KRING_FIGURES_FOR", 15*time.Minute, time.ParseDuration), time.Now()
	b := startBreakable(t, local.TopologySpec{Coordinators: 1, Nodes: 5, Gateways: 1, OutAfter: time.Hour}, isolation{later: []string{"n5"}})
	tr := newTraffic(t, b, setting(t, "KRING_FIGURES_KEYS", 100_000, strconv.Atoi))
	stop := tr.start(t, 0)
	letPass(t, lasts/10)
	require.NoError(t, b.Start("n5"))
	o, dir, backups, weighted := operate(t, b.fixture), t.TempDir(), 0, false
	for ; backups == 0 || time.Since(began) < lasts; backups++ {
		letPass(t, lasts/10)
		if !weighted && time.Since(began) > lasts/3 {
			require.NoError(t, b.control.SetWeight(t.Context(), "n1", 200))
			weighted = true
		}
		o.ok(t, "backup", dir, "--full", "--keep", "1")
	}
	rate, sidelined := stop().Throughput, 0.0
	require.NoError(t, samples(t.Context(), b.Topology().MembersWithRole(local.Coordinator)[0].Endpoint(), func(sample string, value float64) {
		if strings.HasPrefix(sample, "kring_coordinator_sidelines_total") {
			sidelined += value
		}
	}))
	failureTable.Row(t, fmt.Sprintf("%v at %.0f requests a second, with a join, a doubled weight and %d backups", time.Since(began).Round(time.Second), rate, backups),
		fmt.Sprintf("%.0f nodes sidelined, %.0f declared failed", sidelined, b.failovers(t)),
		"none is sidelined", metOnce(t, sidelined == 0))
}
