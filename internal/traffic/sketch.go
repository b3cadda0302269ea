package traffic

import (
	"cmp"
	"slices"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const (
	sketchEntries = 128 // a name with 1% of the load is never replaced
	// bytesPerRequest is how many bytes rank like one request. A cluster moves about 16 KiB in the time of a small request.
	bytesPerRequest = 16 << 10
)

// amount is a number of requests and their bytes.
type amount struct{ reads, writes, bytes float64 }

func (a amount) load() float64 { return a.reads + a.writes + a.bytes/bytesPerRequest }

func (a amount) plus(b amount) amount {
	return amount{a.reads + b.reads, a.writes + b.writes, a.bytes + b.bytes}
}

func amountOf(writes bool, requests, bytes float64) amount {
	if writes {
		return amount{writes: requests, bytes: bytes}
	}
	return amount{reads: requests, bytes: bytes}
}

// sketch is a space-saving list: it keeps the names with the highest load. A new name replaces the lightest entry and takes over
// its weight. The entry's amount has only what came after that, so it is never too high.
type sketch struct {
	index   map[string]int // the position of each name in entries
	entries []entry
}

type entry struct {
	name   string
	weight float64
	amount
}

func (s *sketch) add(name []byte, a amount) {
	at, known := s.index[string(name)]
	if !known {
		at = s.allocateEntry()
		s.entries[at].name = string(name)
		s.index[s.entries[at].name] = at
	}
	e := &s.entries[at]
	e.weight, e.amount = e.weight+a.load(), e.plus(a)
}

// allocateEntry returns the index of an entry for a new name.
func (s *sketch) allocateEntry() int {
	if s.index == nil {
		s.index = map[string]int{}
	}
	if len(s.entries) < sketchEntries {
		s.entries = append(s.entries, entry{})
		return len(s.entries) - 1
	}
	lightest := 0
	for i := range s.entries {
		if s.entries[i].weight < s.entries[lightest].weight {
			lightest = i
		}
	}
	delete(s.index, s.entries[lightest].name)
	s.entries[lightest].amount = amount{}
	return lightest
}

// Row is the rate of one name.
type Row = kringv1.GetBusyResponse_Busy

// Load returns the figure by which rows are ranked.
func Load(r *Row) float64 {
	return amount{r.GetReadsPerSecond(), r.GetWritesPerSecond(), r.GetBytesPerSecond()}.load()
}

// Busiest sorts rows by their load, and returns at most limit of them.
func Busiest(rows []*Row, limit int) []*Row {
	slices.SortFunc(rows, func(a, b *Row) int {
		return cmp.Or(cmp.Compare(Load(b), Load(a)), slices.Compare(a.GetKey(), b.GetKey()))
	})
	return rows[:min(len(rows), limit)]
}
