package bench

import (
	"fmt"
	"math"
	"math/rand/v2"
)

// Distribution names the way in which keys are chosen.
type Distribution string

// The distributions.
const (
	Uniform Distribution = "uniform" // all keys are equally likely
	// Zipfian is YCSB's scrambled zipfian distribution. The popularity of a key is proportional to 1/rank^0.99. A hash
	// spreads the popular keys over the key space.
	Zipfian Distribution = "zipfian"
	// Latest is YCSB's latest distribution. The newest key is the most popular. The rank of a key is its age, counted
	// in newer keys, and the popularity is zipfian with exponent 0.99.
	Latest Distribution = "latest"
	// Hotspot is YCSB's hotspot distribution. A share of the operations goes to a share of the keys. Within each part,
	// all keys are equally likely.
	Hotspot Distribution = "hotspot"
)

// Hot holds the two shares of Hotspot. The share Operations of the operations goes to the share Keys of the keys,
// counted from the lowest key.
type Hot struct {
	Keys       float64 `json:"keys"`       // above 0, below 1
	Operations float64 `json:"operations"` // ranges from 0 to 1
}

// DefaultHot is the default of YCSB.
var DefaultHot = Hot{Keys: 0.2, Operations: 0.8}

// keyChooser returns key indexes in [0, n). It is not safe for concurrent use: each worker has its own.
type keyChooser interface {
	next(r *rand.Rand) uint64
}

// newKeyChooser returns a chooser for the keys that existed at the start. With Latest it also chooses keys that were
// inserted since.
func newKeyChooser(d Distribution, hot Hot, keys *insertTracker) (keyChooser, error) {
	n := keys.firstNewKey
	if n == 0 {
		return nil, fmt.Errorf("the number of keys must be at least 1")
	}
	switch d {
	case Uniform:
		return uniformChooser{n}, nil
	case Zipfian:
		return scrambledZipfian{zipfian: ycsbZipfian, keyCount: n}, nil
	case Latest:
		return &latestChooser{inserts: keys}, nil
	case Hotspot:
		if !(hot.Keys > 0 && hot.Keys < 1) || !(hot.Operations >= 0 && hot.Operations <= 1) {
			return nil, fmt.Errorf("a hotspot of %g of the keys for %g of the operations: both are shares, such as 0.2 and 0.8",
				hot.Keys, hot.Operations)
		}
		h := hotspotChooser{hotKeyCount: uint64(hot.Keys * float64(n)), keyCount: n, hotOpShare: hot.Operations}
		if h.hotKeyCount == 0 || h.hotKeyCount == n {
			return nil, fmt.Errorf("%g of %d keys is none of them, or all: give more keys or another share", hot.Keys, n)
		}
		return h, nil
	}
	return nil, fmt.Errorf("unknown distribution %q: write uniform, zipfian, latest or hotspot", d)
}

type uniformChooser struct{ keyCount uint64 }

func (u uniformChooser) next(r *rand.Rand) uint64 { return r.Uint64N(u.keyCount) }

// zipfian draws ranks in [0, items). The probability of rank i is proportional to 1/(i+1)^theta. Like YCSB, it uses the
// rejection-free approximation of Gray et al., "Quickly Generating Billion-Record Synthetic Databases". The
// approximation is exact for ranks 0 and 1.
type zipfian struct {
	items             float64
	theta, alpha      float64
	zetan, eta, zeta2 float64
}

// YCSB draws from ten billion ranks, whatever the number of keys, and uses this zeta. So the skew after scrambling is
// the same for every key count.
const (
	ycsbItems = 10_000_000_000
	ycsbTheta = 0.99
	ycsbZeta  = 26.46902820178302
)

var ycsbZipfian = makeZipfian(ycsbItems, ycsbTheta, ycsbZeta)

func makeZipfian(items, theta, zetan float64) zipfian {
	zeta2 := 1 + math.Pow(0.5, theta)
	return zipfian{
		items: items, theta: theta, alpha: 1 / (1 - theta), zetan: zetan,
		eta:   (1 - math.Pow(2/items, 1-theta)) / (1 - zeta2/zetan),
		zeta2: zeta2,
	}
}

func (z zipfian) next(r *rand.Rand) uint64 {
	u := r.Float64()
	uz := u * z.zetan
	switch {
	case uz < 1:
		return 0
	case uz < z.zeta2:
		return 1
	}
	return min(uint64(z.items*math.Pow(z.eta*u-z.eta+1, z.alpha)), uint64(z.items)-1)
}

// maxExactZetaTerms is the largest n for which zeta adds up all terms.
const maxExactZetaTerms = 1000

// zetaTailOffset is the difference between the exact sum up to maxExactZetaTerms and zetaTail. It depends only on
// theta.
var zetaTailOffset = zetaSum(maxExactZetaTerms) - zetaTail(maxExactZetaTerms)

// zeta returns the sum of 1/i^ycsbTheta for i from 1 to n. For a large n it uses the Euler–Maclaurin formula, exact to
// 12 digits. It must be fast, because Latest computes it again after every insert.
func zeta(n uint64) float64 {
	if n <= maxExactZetaTerms {
		return zetaSum(n)
	}
	return zetaTailOffset + zetaTail(float64(n))
}

func zetaSum(n uint64) (sum float64) {
	for i := uint64(1); i <= n; i++ {
		sum += math.Pow(1/float64(i), ycsbTheta)
	}
	return sum
}

func zetaTail(n float64) float64 {
	p := math.Pow(n, -ycsbTheta)
	return n*p/(1-ycsbTheta) + p/2 - ycsbTheta*p/n/12
}

// latestChooser draws the number of keys that are newer than the chosen key.
type latestChooser struct {
	inserts  *insertTracker
	keyCount uint64 // number of keys for which zipfian was made
	zipfian
}

func (l *latestChooser) next(r *rand.Rand) uint64 {
	if n := l.inserts.readableKeyCount(); n != l.keyCount {
		l.keyCount, l.zipfian = n, makeZipfian(float64(n), ycsbTheta, zeta(n))
	}
	return l.keyCount - 1 - l.zipfian.next(r)
}

// hotspotChooser chooses uniformly among the first hot keys, or uniformly among the others.
type hotspotChooser struct {
	hotKeyCount, keyCount uint64
	hotOpShare            float64 // share of the operations that goes to the first hot keys
}

func (h hotspotChooser) next(r *rand.Rand) uint64 {
	if r.Float64() < h.hotOpShare {
		return r.Uint64N(h.hotKeyCount)
	}
	return h.hotKeyCount + r.Uint64N(h.keyCount-h.hotKeyCount)
}

type scrambledZipfian struct {
	zipfian
	keyCount uint64
}

func (s scrambledZipfian) next(r *rand.Rand) uint64 { return fnv64(s.zipfian.next(r)) % s.keyCount }

// fnv64 returns the FNV-1a hash of the eight bytes of v, low byte first, as an absolute value. YCSB scrambles in the
// same way, so the same keys are popular.
func fnv64(v uint64) uint64 {
	const offset, prime = 0xCBF29CE484222325, 1099511628211
	h := uint64(offset)
	for range 8 {
		h = (h ^ v&0xff) * prime
		v >>= 8
	}
	if int64(h) < 0 {
		return -h
	}
	return h
}
