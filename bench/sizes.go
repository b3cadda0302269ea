package bench

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/kringdb/kring/internal/parse"
)

// Sizes determines the lengths of values, in bytes. With the zero value, all values are empty.
type Sizes struct {
	// Compressible is the share of each value that consists of zeros, from 0 to 1.
	Compressible float64

	kind               string // "" for one size
	minBytes, maxBytes int
	zipfian            zipfian
	file               string
	bucketBytes        int      // set for a histogram
	cumulativeCounts   []uint64 // number of a histogram's values in each bucket and all before it
}

const (
	sizesUniform   = "uniform"
	sizesZipfian   = "zipfian"
	sizesHistogram = "histogram"

	// MaxValueSize is the largest size that Sizes accepts, in bytes. A cluster may accept less.
	MaxValueSize = 1 << 30
)

// FixedSize returns Sizes that give all values the same length.
func FixedSize(bytes int) Sizes { return Sizes{minBytes: bytes, maxBytes: bytes} }

// ParseSizes parses one of these forms:
//
//	128               one size for all values
//	uniform:16-4096   all sizes are equally likely
//	zipfian:16-4096   the smallest size is the most frequent, with exponent 0.99
//	histogram:FILE    sizes from a file
//
// The file has the format of YCSB's fieldlengthhistogram. Its first line is "BlockSize", a tab, and the bytes per
// bucket. Each further line is the number of a bucket, a tab, and the number of values in it. Values in bucket i have
// i+1 blocks.
func ParseSizes(text string) (Sizes, error) {
	kind, rest, distributed := strings.Cut(text, ":")
	if !distributed {
		n, err := parseSize(text)
		return FixedSize(n), err
	}
	switch kind {
	case sizesUniform, sizesZipfian:
		from, to, ok := strings.Cut(rest, "-")
		least, err := parseSize(from)
		most, errMost := parseSize(to)
		if err := errors.Join(err, errMost); !ok || err != nil || least >= most {
			return Sizes{}, fmt.Errorf("value sizes %q: write %s:MIN-MAX, in bytes", text, kind)
		}
		s := Sizes{kind: kind, minBytes: least, maxBytes: most}
		n := uint64(most - least + 1)
		s.zipfian = makeZipfian(float64(n), ycsbTheta, zeta(n))
		return s, nil
	case sizesHistogram:
		f, err := os.Open(rest)
		if err != nil {
			return Sizes{}, fmt.Errorf("the histogram of value sizes: %w", err)
		}
		defer f.Close() //nolint:errcheck // only read
		return readSizes(rest, f)
	}
	return Sizes{}, fmt.Errorf("value sizes %q: write a number of bytes, uniform:MIN-MAX, zipfian:MIN-MAX or histogram:FILE", text)
}

func parseSize(text string) (int, error) {
	n, err := parse.Bytes(text)
	if err != nil || n > MaxValueSize {
		return 0, fmt.Errorf("the value size %q must be a number of bytes from 0 to %d, such as 128 or 4K", text, MaxValueSize)
	}
	return int(n), nil
}

// maxBuckets is the maximum number of buckets in a histogram of sizes.
const maxBuckets = 1 << 20

func readSizes(name string, r io.Reader) (Sizes, error) {
	s := Sizes{kind: sizesHistogram, file: name}
	bad := func(line int, why string) (Sizes, error) {
		return Sizes{}, fmt.Errorf("the histogram of value sizes, %s, line %d: %s", name, line, why)
	}
	counts := map[int]uint64{}
	last, number := -1, 0
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		number++
		fields := strings.Fields(lines.Text())
		if len(fields) == 0 {
			continue
		}
		if len(fields) != 2 {
			return bad(number, "it must be two words")
		}
		n, err := strconv.ParseUint(fields[1], 10, 32)
		switch bucket, errBucket := strconv.Atoi(fields[0]); {
		case err != nil:
			return bad(number, "the second word must be a number")
		case s.bucketBytes == 0:
			if fields[0] != "BlockSize" || n == 0 || n > MaxValueSize {
				return bad(number, "the first line must be BlockSize and a number of bytes")
			}
			s.bucketBytes = int(n)
		case errBucket != nil || bucket < 0 || bucket >= maxBuckets || (bucket+1)*s.bucketBytes > MaxValueSize:
			return bad(number, "the first word must be the number of a bucket, from 0")
		default:
			counts[bucket] += n
			last = max(last, bucket)
		}
	}
	if err := lines.Err(); err != nil {
		return Sizes{}, fmt.Errorf("the histogram of value sizes: %w", err)
	}
	sum := uint64(0)
	for bucket := range last + 1 {
		sum += counts[bucket]
		s.cumulativeCounts = append(s.cumulativeCounts, sum)
	}
	if sum == 0 {
		return bad(number, "there is no value in any bucket")
	}
	s.minBytes, s.maxBytes = s.sizeAt(0), s.sizeAt(sum-1)
	return s, nil
}

// sizeAt returns the size of the n-th value of a histogram.
func (s Sizes) sizeAt(n uint64) int {
	bucket, _ := slices.BinarySearch(s.cumulativeCounts, n+1)
	return (bucket + 1) * s.bucketBytes
}

func (s Sizes) next(r *rand.Rand) int {
	switch s.kind {
	case sizesUniform:
		return s.minBytes + r.IntN(s.maxBytes-s.minBytes+1)
	case sizesZipfian:
		return s.minBytes + int(s.zipfian.next(r))
	case sizesHistogram:
		return s.sizeAt(r.Uint64N(s.cumulativeCounts[len(s.cumulativeCounts)-1]))
	}
	return s.minBytes
}

// Least returns the smallest size, in bytes.
func (s Sizes) Least() int { return s.minBytes }

// Fixed returns the size of all values. ok is false if sizes differ.
func (s Sizes) Fixed() (bytes int, ok bool) { return s.minBytes, s.kind == "" }

// String returns the form that ParseSizes parses.
func (s Sizes) String() string {
	switch s.kind {
	case sizesHistogram:
		return s.kind + ":" + s.file
	case "":
		return strconv.Itoa(s.minBytes)
	}
	return fmt.Sprintf("%s:%d-%d", s.kind, s.minBytes, s.maxBytes)
}

// valueSizes describes the values that a target has returned, in bytes.
type valueSizes struct{ count, sum, smallest, largest uint64 }

func (v *valueSizes) add(size int) { v.merge(valueSizes{1, uint64(size), uint64(size), uint64(size)}) }

func (v *valueSizes) merge(from valueSizes) {
	if from.count == 0 {
		return
	}
	if v.count == 0 || from.smallest < v.smallest {
		v.smallest = from.smallest
	}
	v.count, v.sum, v.largest = v.count+from.count, v.sum+from.sum, max(v.largest, from.largest)
}

// explains reports whether values of these sizes can be the ones that were read from so many keys.
func (s Sizes) explains(read valueSizes, keys uint64) bool {
	const enoughToVary = 100
	if read.count == 0 {
		return true
	}
	mustVary := s.minBytes < s.maxBytes && min(read.count, keys) >= enoughToVary
	inRange := read.smallest >= uint64(s.minBytes) && read.largest <= uint64(s.maxBytes)
	return inRange && (!mustVary || read.smallest < read.largest)
}
