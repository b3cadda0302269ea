package bench

import (
	"math"
	"slices"

	"github.com/kringdb/kring/internal/stats"
)

// Failures and outages are usually 0, so a comparison takes their difference and no ratio. Only the runs before the change say how
// much they vary by chance. Otherwise a longer outage would excuse itself.

const (
	// maxFailedShareIncrease is the largest increase of the share of failed operations that is never a regression. If
	// none failed before, regressionFailedShare is always one.
	maxFailedShareIncrease, regressionFailedShare = 0.001, 0.01
	// maxUnnoticedFailedShare is the largest change of a small share that "no change seen" may leave open.
	maxUnnoticedFailedShare = 0.02
	// failedShareRelStdDev is the assumed standard deviation of that share between equal runs, as a part of the share.
	failedShareRelStdDev = 0.03
	// failedShareZScore is how many standard deviations the share exceeds by chance in one of a hundred comparisons.
	failedShareZScore = 2.33
	// maxOutageGrowthSeconds is by how many seconds an outage may grow. It is below 1, because the usual latency hides
	// a part of it.
	maxOutageGrowthSeconds = 0.7
	// maxOutageGrowthShare is the part by which an outage that both sets have may grow, such as that of a failover.
	maxOutageGrowthShare = 0.25
	// minOutageLossShare is the part of a second's usual answers that must be lost for the second to belong to an
	// outage.
	minOutageLossShare = 0.1
)

// failedShare returns the share of the operations that failed, hung or were never sent.
func failedShare(r *Result) float64 {
	return float64(r.failedOrMissingOps()) / float64(max(1, r.failedOrMissingOps()+r.Operations))
}

func failedShareOfSecond(s *Second) float64 {
	lost := s.Skipped
	for _, n := range s.Errors {
		lost += n
	}
	return float64(lost) / float64(max(1, lost+s.Operations))
}

// compareFailures compares the mean shares of the operations that failed.
func compareFailures(a, b []*Result) Difference {
	share := metric{name: "share that failed", runValue: failedShare, perSecondValue: failedShareOfSecond}
	plain := func(v float64) float64 { return v }
	before, after := sampleStatsOf(a, share, plain, false), sampleStatsOf(b, share, plain, false)

	// Even a constant chance of failure gives each run another share.
	operations := func(runs []*Result) (n float64) {
		for _, r := range runs {
			n += float64(max(1, r.failedOrMissingOps()+r.Operations))
		}
		return n
	}
	na, nb := operations(a), operations(b)
	common := (before.mean*na + after.mean*nb) / (na + nb)
	half := failedShareZScore * math.Sqrt(common*(1-common)*(1/na+1/nb))

	seconds := newSampleStats(perSecondOrRunValues(a[0], share, plain))
	spread := failedShareRelStdDev * before.mean
	usual := spread*spread + seconds.variance/float64(seconds.runs)
	if len(a) == 1 {
		before.variance, before.degreesOfFreedom = usual, seconds.degreesOfFreedom
	}
	half = max(half, maxFailedShareIncrease, baselineMargin(before, usual, len(b), largeChangeSignificance))
	if before.mean == 0 {
		half = min(half, 0.9*regressionFailedShare)
	}
	d := compareByDifference(share.name, before.mean, after.mean, half, a, b)
	change := math.Abs(after.mean - before.mean)
	isNotable := change > max(maxFailedShareIncrease, (maxUnchangedFactor-1)*before.mean)
	isVague := change+half > max(maxUnnoticedFailedShare, (minLargeChangeFactor-1)*before.mean)
	if d.Verdict == verdictSame && (isNotable || isVague) {
		d.Verdict = verdictUnknown
	}
	return d
}

// compareOutages compares the longest outage of any run, and that of the typical run.
func compareOutages(a, b []*Result) (d Difference) {
	outages := func(runs []*Result) (all []float64) {
		for _, r := range runs {
			all = append(all, longestOutage(r))
		}
		return all
	}
	slowness := 2 * a[0].Latency.P50 / 1e6 // the slowest of long operations varies by more than a second
	for _, pick := range []func([]float64) float64{slices.Max[[]float64], stats.Median[float64]} {
		before, after := pick(outages(a)), pick(outages(b))
		if one := compareByDifference("longest outage (s)", before, after, max(maxOutageGrowthSeconds, maxOutageGrowthShare*before, slowness), a, b); !d.Regression && (one.Regression || d.Figure == "") {
			d = one
		}
	}
	return d
}

// longestOutage returns the longest time in seconds for which an operation waited beyond the median latency, or for which operations
// failed in place of the usual answers. With stages, the usual answers of a second are those that were due in it.
func longestOutage(r *Result) float64 {
	longest := max(0, max(r.Latency.Max, r.FailedAfter.Max)-r.Latency.P50) / 1e6
	if r.Account != nil {
		longest = max(longest, r.Account.Outage)
	}
	var rates []float64
	for _, s := range wholeSeconds(r) {
		if s.PerSecond > 0 {
			rates = append(rates, s.PerSecond)
		}
	}
	if len(rates) == 0 {
		return longest
	}
	usual, outageSeconds := stats.Median(rates), 0.0
	for i := range r.Seconds {
		s := &r.Seconds[i]
		if r.Settings.Stages != "" {
			usual = s.Rate
		}
		lost := 0.0 // in a pause
		if usual > 0 {
			lost = min(failedShareOfSecond(s), 1-s.PerSecond/usual)
		}
		if s.Operations == 0 && r.failedOrMissingOps() > 0 && usual*s.Length >= 1/minOutageLossShare { // the operations wait, and fail in a later second
			lost = 1
		}
		if lost < minOutageLossShare {
			outageSeconds = 0
			continue
		}
		outageSeconds += lost * s.Length
		longest = max(longest, outageSeconds)
	}
	return longest
}

// compareByDifference compares a figure that may change through chance by the margin half.
func compareByDifference(name string, before, after, half float64, a, b []*Result) Difference {
	d := Difference{Figure: name, A: before, B: after, RunsA: len(a), RunsB: len(b), Verdict: verdictSame}
	switch {
	case after-before > half:
		d.Verdict, d.Regression = verdictWorse, true
	case before-after > half:
		d.Verdict = verdictBetter
	}
	return d
}
