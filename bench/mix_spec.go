package bench

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kringdb/kring/internal/parse"
)

// WideKeys is the number of keys in a transaction of the workload wide, and the limit for all batches and transactions.
const WideKeys = 1024

const pageKeys = 100

type namedWorkload struct {
	name, mix    string
	distribution Distribution
}

// namedWorkloads are the mixes that have a name. Those with one letter are the workloads that YCSB publishes.
var namedWorkloads = []namedWorkload{
	{"a", "get=50,put=50", Zipfian}, {"b", "get=95,put=5", Zipfian}, {"c", "get", Zipfian},
	{"d", "get=95,insert=5", Latest}, {"e", "scan=95,insert=5", Zipfian}, {"f", "get=50,rmw=50", Zipfian},
	{"get", "get", Uniform}, {"put", "put", Uniform}, {"incr", "incr", Zipfian},
	{"page", "scan:100", Uniform}, {"list", "scan:all", Uniform}, {"prefix", "scan:prefix", Uniform},
	{"transfer", "transfer", Uniform}, {"pair", "put-all", Uniform}, {"wide", "put-all:1024", Uniform},
}

// WorkloadNames returns the workloads that have a name.
func WorkloadNames() (names []string) {
	for _, w := range namedWorkloads {
		names = append(names, w.name)
	}
	return names
}

// opShare is the part of a mix that belongs to one kind of operation. The parts of a mix add up to 1.
type opShare struct {
	kind     Kind
	fraction float64
	keys     int // keys in each request; for OpScan also one of the constants below
	ttl      time.Duration
	set      *KeySet
}

// The scans without a fixed number of keys.
const (
	scanRandom = -iota // 1 to pageKeys keys, as in YCSB
	scanAll
	scanPrefix // the ten keys that differ only in their last digit, with their values
)

var (
	scanNames   = map[int]string{scanAll: "all", scanPrefix: "prefix"}
	defaultKeys = map[Kind]int{OpList: 10, OpBatchGet: 10, OpBatchPut: 10, OpTransfer: 2, OpPutAll: 2}
)

const defaultTTL = time.Minute

// parseWorkload reads the name of a workload, "reads:80%", or a mix. It returns the name for results, which is the
// same for all spellings of a mix.
func parseWorkload(text string) (namedWorkload, []opShare, error) {
	w := namedWorkload{mix: strings.ToLower(strings.TrimSpace(text)), distribution: Uniform}
	if i := slices.Index(WorkloadNames(), w.mix); i >= 0 {
		w = namedWorkloads[i]
	} else if share, ok := strings.CutPrefix(w.mix, "reads:"); ok {
		reads, isPercent, err := parse.FloatOrPercent(share)
		if isPercent {
			reads /= 100
		}
		if inRange := reads >= 0 && reads <= 1; err != nil || !inRange {
			return w, nil, fmt.Errorf("the share of reads is %q: write one from 0%% to 100%%, such as 80%% or 0.8",
				share)
		}
		w.name, w.mix = w.mix, fmt.Sprintf("get=%g,put=%g", reads, 1-reads)
	}
	shares, err := parseMix(w.mix)
	var parts []string
	for _, s := range shares {
		parts = append(parts, s.String())
	}
	w.name = cmp.Or(w.name, strings.Join(parts, ","))
	return w, shares, err
}

// parseMix reads a list such as "get=8,batch-put:20=1". It returns the operations with a weight above 0, by kind.
func parseMix(text string) (shares []opShare, err error) {
	sum := 0.0
	for _, item := range parse.List(text) {
		s, err := parseShare(item)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(shares, func(other opShare) bool { return other.kind == s.kind }) {
			return nil, fmt.Errorf("the mix has %v twice: give each operation one weight", s.kind)
		}
		shares, sum = append(shares, s), sum+s.fraction
	}
	if sum == 0 {
		return nil, fmt.Errorf("the mix %q needs a weight above 0, as in get=80,put=20", text)
	}
	for i := range shares {
		shares[i].fraction /= sum
	}
	slices.SortFunc(shares, func(a, b opShare) int { return cmp.Compare(a.kind, b.kind) })
	return slices.DeleteFunc(shares, func(s opShare) bool { return s.fraction == 0 }), nil
}

// parseShare reads OPERATION[:ARGUMENT][=WEIGHT].
func parseShare(item string) (s opShare, err error) {
	operation, weight, hasWeight := strings.Cut(item, "=")
	name, argument, hasArgument := strings.Cut(operation, ":")
	i := slices.Index(kindNames[:], name)
	if i < 0 {
		return s, fmt.Errorf("unknown workload or operation %q: write one of %s, or a mix such as get=80,put=20 of %s",
			name, strings.Join(WorkloadNames(), ", "), strings.Join(kindNames[:], ", "))
	}
	s = opShare{kind: Kind(i), fraction: 1, keys: defaultKeys[Kind(i)]}
	if s.kind == OpPutTTL {
		s.ttl = defaultTTL
	}
	if hasWeight {
		s.fraction, _, err = parse.FloatOrPercent(weight)
		if err != nil || s.fraction < 0 {
			return s, fmt.Errorf("%q: write a weight of 0 or more, as in %s=20", item, operation)
		}
	}
	if !hasArgument {
		return s, nil
	}
	if err := s.setArgument(argument); err != nil {
		return s, fmt.Errorf("%q: %w", item, err)
	}
	return s, nil
}

func (s *opShare) setArgument(text string) (err error) {
	if s.kind == OpPutTTL {
		if s.ttl, err = parse.Duration(text); err != nil || s.ttl < time.Millisecond {
			return fmt.Errorf("write a TTL of 1ms or more, as in %v:30s=20", s.kind)
		}
		return nil
	}
	if s.kind != OpScan && s.keys == 0 {
		return fmt.Errorf("write the weight after an equals sign, as in %v=20", s.kind)
	}
	for keys, name := range scanNames {
		if s.kind == OpScan && name == text {
			s.keys = keys
			return nil
		}
	}
	keys, err := parse.Int(text, 32)
	if err != nil || keys < 1 || keys > WideKeys {
		return fmt.Errorf("write 1 to %d keys for each request, as in %v:10=20", WideKeys, s.kind)
	}
	s.keys = int(keys)
	return nil
}

// String returns the form that parseShare reads.
func (s opShare) String() string {
	text := s.kind.String()
	switch {
	case s.ttl > 0:
		text += ":" + s.ttl.String()
	case s.keys != 0:
		text += ":" + cmp.Or(scanNames[s.keys], strconv.Itoa(s.keys))
	}
	return fmt.Sprintf("%s=%.4g%%", text, 100*s.fraction)
}
