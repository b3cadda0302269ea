package bench

import (
	"encoding/base64"
	"fmt"
	"math"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
)

// Histograms hold nanoseconds from 1 µs to five minutes with three significant digits. Longer times count as five
// minutes.
const (
	histogramLowest  = int64(time.Microsecond)
	histogramHighest = int64(5 * time.Minute)
	histogramDigits  = 3
)

// histogram adds a clamp at the upper end, and summaries, to HdrHistogram. It is not safe for concurrent use.
type histogram struct{ *hdr.Histogram }

func newHistogram() histogram {
	return histogram{hdr.New(histogramLowest, histogramHighest, histogramDigits)}
}

func (h histogram) record(d time.Duration) {
	// RecordValue accepts every value in [0, histogramHighest].
	_ = h.RecordValue(min(max(int64(d), 0), histogramHighest))
}

// merge adds the counts of from. Both histograms have the same layout, so no value is dropped.
func (h histogram) merge(from histogram) { h.Merge(from.Histogram) }

func (h histogram) count() int64 {
	if h.Histogram == nil {
		return 0
	}
	return h.TotalCount()
}

// countAbove returns the number of values above d.
func (h histogram) countAbove(d time.Duration) (n uint64) {
	if h.count() == 0 {
		return 0
	}
	for _, bar := range h.Distribution() {
		if bar.From > int64(d) {
			n += uint64(bar.Count)
		}
	}
	return n
}

// rankOf returns the rank of a quantile among n values. It rounds as HdrHistogram does.
func rankOf(quantile float64, n int64) int64 { return int64(quantile*float64(n) + 0.5) }

// atQuantile returns a quantile, or 0 if there are no values.
func (h histogram) atQuantile(quantile float64) time.Duration {
	return h.atRank(rankOf(quantile, h.count()))
}

// atRank returns the value with this rank, counted from 1.
func (h histogram) atRank(rank int64) time.Duration {
	if h.count() == 0 {
		return 0
	}
	return time.Duration(h.ValueAtPercentile(100 * float64(rank) / float64(h.count())))
}

// Summary holds the main figures of a histogram. All times are in microseconds.
type Summary struct {
	Count  uint64  `json:"count"`
	Mean   float64 `json:"mean_us"`
	StdDev float64 `json:"stddev_us"`
	Min    float64 `json:"min_us"`
	P50    float64 `json:"p50_us"`
	P90    float64 `json:"p90_us"`
	P95    float64 `json:"p95_us"`
	P99    float64 `json:"p99_us"`
	P999   float64 `json:"p999_us"`
	P9999  float64 `json:"p9999_us"`
	Max    float64 `json:"max_us"`
	// HDR is the whole histogram in nanoseconds, in HdrHistogram's compressed V2 encoding and base64. Every
	// HdrHistogram library can merge it. It is empty in summaries that do not carry the histogram.
	HDR string `json:"hdr,omitempty"`
}

func nanosToMicros(ns int64) float64 { return float64(ns) / 1e3 }

// summarize returns a summary without HDR.
func (h histogram) summarize() Summary {
	if h.Histogram == nil || h.TotalCount() == 0 {
		return Summary{}
	}
	p := h.ValueAtPercentilesSlice([]float64{50, 90, 95, 99, 99.9, 99.99})
	return Summary{
		Count: uint64(h.TotalCount()), Mean: h.Mean() / 1e3, StdDev: h.StdDev() / 1e3, Min: nanosToMicros(h.Min()), Max: nanosToMicros(h.Max()),
		P50: nanosToMicros(p[0]), P90: nanosToMicros(p[1]), P95: nanosToMicros(p[2]), P99: nanosToMicros(p[3]), P999: nanosToMicros(p[4]), P9999: nanosToMicros(p[5]),
	}
}

// summarizeWithHDR returns a summary with HDR.
func (h histogram) summarizeWithHDR() (Summary, error) {
	s := h.summarize()
	if s.Count == 0 {
		return s, nil
	}
	encoded, err := h.Encode(hdr.V2CompressedEncodingCookieBase)
	if err != nil {
		return s, fmt.Errorf("encode histogram: %w", err)
	}
	// Encode already returns base64.
	s.HDR = string(encoded)
	return s, nil
}

// decodeSummary returns the histogram that summarizeWithHDR stored in HDR.
func decodeSummary(s Summary) (histogram, error) {
	if _, err := base64.StdEncoding.DecodeString(s.HDR); err != nil {
		return histogram{}, fmt.Errorf("decode histogram: %w", err)
	}
	h, err := hdr.Decode([]byte(s.HDR))
	if err != nil {
		return histogram{}, fmt.Errorf("decode histogram: %w", err)
	}
	return histogram{h}, nil
}

// Percentile is a point of a latency distribution: Percent of the operations took at most Micros.
type Percentile struct{ Percent, Micros float64 }

// percentileTicks is the number of points for each halving of the distance to 100%.
const percentileTicks = 5

// Percentiles returns the points of the distribution, for plots. The last point is the highest value, half an operation
// below 100%. If HDR is empty, there are no points.
func (s Summary) Percentiles() ([]Percentile, error) {
	if s.HDR == "" || s.Count == 0 {
		return nil, nil
	}
	h, err := decodeSummary(s)
	if err != nil {
		return nil, err
	}
	last := 100 * (1 - 0.5/float64(s.Count))
	var all []Percentile
	for i := 0; ; i++ {
		percent := min(last, 100*(1-math.Pow(2, -float64(i)/percentileTicks)))
		all = append(all, Percentile{percent, nanosToMicros(h.ValueAtPercentile(percent))})
		if percent == last {
			return all, nil
		}
	}
}
