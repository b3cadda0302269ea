package traffic

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const (
	// window is how long the meter fills one set of sketches. Rates are those of the last two windows, so they follow a change
	// within 10 s.
	window = 5 * time.Second
	// windowSamples is about how many requests of a window are counted. A name with 1% of the load then has 25 samples or more.
	windowSamples = 2500
	// alwaysSampleBytes is the size from which each request is counted. Few requests are so large, and one of them may change a rate.
	alwaysSampleBytes = 64 << 10
	maxKeysPerSample  = 16 // keeps a large transaction from holding the lock for long

	minHotShare     = 0.01 // the share of all load below which a name does not stand out
	minHotRate      = 10   // requests a second, below which no single key or partition matters
	minReportedRate = 0.5  // requests a second; views round to whole numbers
)

// The kinds of names. A prefix ends with the first or the second separator of a key.
const (
	kindClient = iota
	kindFirstPrefix
	kindSecondPrefix
	kindKey
	numKinds
)

// Meter estimates which clients, prefixes and keys cause the most load. It counts all requests while they are few,
// and otherwise a random sample. Its memory is constant. The zero Meter is ready.
type Meter struct {
	skipsPerSample atomic.Uint32 // requests that are not counted for each one that is

	mu                sync.Mutex
	previous, current period
}

// period has the counts of one window.
type period struct {
	startedAt time.Time // zero: it has not begun
	samples   int       // counted since skipsPerSample was last set
	requests  float64   // small ones, estimated
	load      [numKinds]float64
	sketches  [numKinds]sketch
}

func (p *period) add(kind int, name []byte, a amount) {
	p.load[kind] += a.load()
	p.sketches[kind].add(name, a)
}

// Sample decides whether a request of this size is counted. It returns for how many requests that one stands; 0: it is not counted.
func (m *Meter) Sample(bytes int) (weight float64) {
	skips := m.skipsPerSample.Load()
	switch {
	case skips == 0 || bytes >= alwaysSampleBytes:
		return 1
	case rand.Uint32N(skips+1) != 0:
		return 0
	}
	return float64(skips + 1)
}

// Count adds a request with the weight that Sample has returned. The request counts once for its client, and once for all its
// prefixes together. It counts once for each of its keys.
func (m *Meter) Count(r *Request, writes bool, bytes int, weight float64, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.recordSample(bytes, weight, now)
	p.add(kindClient, []byte(r.Client()), amountOf(writes, weight, weight*float64(bytes)))
	uses := r.Accesses
	for len(uses) > 0 && uses[len(uses)-1].Uncounted {
		uses = uses[:len(uses)-1]
	}
	if len(uses) == 0 {
		return
	}
	n, first := min(len(uses), maxKeysPerSample), rand.IntN(len(uses))
	share := weight / float64(n)
	for i := range n {
		u := &uses[(first+i*len(uses)/n)%len(uses)]
		for depth, prefix := range prefixesOf(u.Key) {
			if prefix != nil {
				p.add(kindFirstPrefix+depth, prefix, amountOf(u.Writes, share, share*float64(bytes)))
			}
		}
		if !u.Prefix {
			p.add(kindKey, u.Key, amountOf(u.Writes, share*float64(len(uses)), share*float64(bytes)))
		}
	}
}

// CountKey is Count for a meter that only ranks keys.
func (m *Meter) CountKey(key []byte, bytes int, weight float64, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.recordSample(bytes, weight, now).add(kindKey, key, amount{reads: weight, bytes: weight * float64(bytes)})
}

// Keys returns the keys that the meter knows, the busiest first.
func (m *Meter) Keys(now time.Time) []*Row {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(now)
	return Busiest(m.rows(kindKey, 0, 0, now), 2*sketchEntries)
}

// RequestUnits returns for how many small requests one of this size counts.
func RequestUnits(bytes int) uint32 { return 1 + uint32(bytes/bytesPerRequest) }

// recordSample returns the period for a sample. If a flood begins within a window, recordSample halves the share of
// the counted requests.
func (m *Meter) recordSample(bytes int, weight float64, now time.Time) *period {
	m.advance(now)
	p := &m.current
	if p.startedAt.IsZero() {
		p.startedAt = now
	}
	if bytes < alwaysSampleBytes {
		p.requests += weight
		p.samples++
		if p.samples >= 2*windowSamples {
			p.samples = windowSamples
			m.skipsPerSample.Store(2*m.skipsPerSample.Load() + 1)
		}
	}
	return p
}

// advance begins a new window if the recent one is over.
func (m *Meter) advance(now time.Time) {
	switch age := now.Sub(m.current.startedAt); {
	case m.current.startedAt.IsZero() || age < window:
		return
	case age < 2*window && m.current.load != [numKinds]float64{}:
		m.previous, m.current = m.current, period{startedAt: m.current.startedAt.Add(window)}
	default:
		m.previous, m.current = period{}, period{}
	}
	m.skipsPerSample.Store(uint32(m.previous.requests / windowSamples))
}

// redisPrefix begins the keys of Redis's numbered databases, such as ".redis/3/user:42". Their prefixes begin behind the number.
const redisPrefix = ".redis/"

// prefixesOf returns a key up to its first and its second separator; nil: it has none.
func prefixesOf(key []byte) (prefixes [2][]byte) {
	at := 0
	if rest, ok := bytes.CutPrefix(key, []byte(redisPrefix)); ok {
		at = len(redisPrefix) + bytes.IndexByte(rest, '/') + 1
	}
	for i := range prefixes {
		n := bytes.IndexAny(key[at:], "/:")
		if n < 0 {
			break
		}
		at += n + 1
		prefixes[i] = key[:at]
	}
	return prefixes
}

// Report returns the busiest names, at most limit of each kind. It has all clients and first prefixes. Of the other kinds, it has
// only the names that stand out.
func (m *Meter) Report(limit int, now time.Time) *kringv1.GetBusyResponse {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(now)
	return &kringv1.GetBusyResponse{
		Clients:  Busiest(m.rows(kindClient, minReportedRate, 0, now), limit),
		Prefixes: Busiest(append(m.rows(kindFirstPrefix, minReportedRate, 0, now), m.rows(kindSecondPrefix, minHotRate, minHotShare, now)...), limit),
		Keys:     Busiest(m.rows(kindKey, minHotRate, minHotShare, now), limit),
	}
}

// FilterHot removes the rows that do not stand out among them all, by the same bounds that Report has for keys.
func FilterHot(rows []*Row) []*Row {
	all := 0.0
	for _, r := range rows {
		all += Load(r)
	}
	return slices.DeleteFunc(rows, func(r *Row) bool { return Load(r) < max(minHotRate, minHotShare*all) })
}

// rows returns the rates of the names that have at least this load a second, and this share of the load.
func (m *Meter) rows(kind int, rate, share float64, now time.Time) (rows []*Row) {
	seconds := max(now.Sub(m.current.startedAt), time.Second).Seconds()
	if !m.previous.startedAt.IsZero() {
		seconds = now.Sub(m.previous.startedAt).Seconds()
	}
	sums, all := map[string]amount{}, 0.0
	for _, p := range []*period{&m.previous, &m.current} {
		all += max(p.load[kind], p.load[kindClient])
		for _, e := range p.sketches[kind].entries {
			sums[e.name] = sums[e.name].plus(e.amount)
		}
	}
	for name, a := range sums {
		if a.load() >= max(rate*seconds, share*all) {
			rows = append(rows, &Row{Key: []byte(name), ReadsPerSecond: a.reads / seconds, WritesPerSecond: a.writes / seconds, BytesPerSecond: a.bytes / seconds})
		}
	}
	return rows
}

// BusiestClient returns the client that causes the most load; empty: none is known.
func (m *Meter) BusiestClient(now time.Time) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(now)
	for _, r := range Busiest(m.rows(kindClient, minReportedRate, 0, now), 1) {
		return string(r.GetKey())
	}
	return ""
}
