package plan

import "time"

// Rates cover the last few seconds.
const (
	meterSampleInterval = time.Second
	meterSamples        = 6
	meterMaxAge         = 3 * time.Second // without a sample for this long, the rate is unknown and returned as 0
)

// rateMeter computes the rate of a rising total.
type rateMeter struct {
	samples [meterSamples]meterSample // oldest first
	n       int
	newest  meterSample
}

type meterSample struct {
	at    time.Time
	total uint64
}

// add records the total at one moment. If the total has fallen, the meter starts again.
func (m *rateMeter) add(now time.Time, total uint64) {
	if m.n == 0 || total < m.newest.total {
		*m = rateMeter{}
		m.samples[0], m.n = meterSample{now, total}, 1
	} else if now.Sub(m.samples[m.n-1].at) >= meterSampleInterval {
		if m.n == meterSamples {
			copy(m.samples[:], m.samples[1:])
			m.n--
		}
		m.samples[m.n] = meterSample{now, total}
		m.n++
	}
	m.newest = meterSample{now, total}
}

// perSecond returns the mean rate over the stored samples.
func (m *rateMeter) perSecond(now time.Time) float64 {
	if m.n == 0 || now.Sub(m.newest.at) > meterMaxAge {
		return 0
	}
	return rateBetween(m.samples[0], m.newest)
}

// recentRate returns the rate of the last one or two seconds.
func (m *rateMeter) recentRate(now time.Time) float64 {
	if m.n == 0 || now.Sub(m.newest.at) > meterMaxAge {
		return 0
	}
	return rateBetween(m.samples[max(m.n-2, 0)], m.newest)
}

// rateBetween returns 0 if the samples are too close in time.
func rateBetween(from, to meterSample) float64 {
	took := to.at.Sub(from.at)
	if took < meterSampleInterval/4 {
		return 0
	}
	return float64(to.total-from.total) / took.Seconds()
}
