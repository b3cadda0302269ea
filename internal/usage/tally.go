package usage

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	// LargestKeys is how many of the largest keys a Tally keeps.
	LargestKeys = 10
	// maxTallyBytes bounds the memory for parts. It holds about 30,000 short ones.
	maxTallyBytes = 4 << 20
	// partOverheadBytes is the memory of a part besides its name.
	partOverheadBytes = 128
)

// NextPart returns the beginning of rest up to the first / or :, including it. Without one, the result is empty.
func NextPart(rest []byte) []byte {
	for i, b := range rest {
		if b == '/' || b == ':' {
			return rest[:i+1]
		}
	}
	return nil
}

// amount is a number of keys with their bytes.
type amount struct{ keys, bytes uint64 }

func (a *amount) add(b amount) { a.keys, a.bytes = a.keys+b.keys, a.bytes+b.bytes }

// part is what a Tally knows of one next part.
type part struct {
	amount
	name       string
	estimated  bool
	rangeCount int // how many ranges of a stratum have it
	lastRange  int // the last of those, counted from 1

	typicalAmount  amount           // the amount in partitions that are no outliers
	partition      ring.PartitionID // where its last key was
	multiPartition bool
}

// Tally adds up the keys of one prefix in bounded memory. If it has too many parts, it forgets the smaller half. They stay in
// its total.
type Tally struct {
	prefix           []byte
	total            amount
	keysRead         uint64 // keys of total that are not estimated
	estimated, rough bool   // see GetUsageResponse

	parts       map[string]*part
	lastPart    *part // keys come in order, so the next one usually has the same part
	memoryBytes int
	largest     []*kringv1.UsageRow
}

// NewTally returns an empty Tally for keys that begin with prefix.
func NewTally(prefix []byte) *Tally { return &Tally{prefix: prefix, parts: map[string]*part{}} }

// count adds a key that was read. size includes the key's own length.
func (t *Tally) count(key []byte, size uint64) *part {
	t.keysRead++
	t.trackLargest(key, size)
	return t.add(t.partOf(key), amount{1, size})
}

// AddPages adds the pages of a collection whose key counts elsewhere. Keys of another prefix are ignored.
func (t *Tally) AddPages(key []byte, headBytes, pagedBytes uint64) {
	if !bytes.HasPrefix(key, t.prefix) {
		return
	}
	t.add(t.partOf(key), amount{0, pagedBytes})
	t.trackLargest(key, uint64(len(key))+headBytes+pagedBytes)
}

// MarkRough marks all figures as estimates.
func (t *Tally) MarkRough() { t.estimated, t.rough = true, true }

func (t *Tally) partOf(key []byte) []byte { return NextPart(key[len(t.prefix):]) }

func (t *Tally) add(name []byte, a amount) *part {
	t.total.add(a)
	p := t.part(name)
	p.add(a)
	return p
}

// part returns the part with this name, and creates it if necessary.
func (t *Tally) part(name []byte) *part {
	if t.lastPart != nil && t.lastPart.name == string(name) {
		return t.lastPart
	}
	t.lastPart = t.parts[string(name)]
	if t.lastPart != nil {
		return t.lastPart
	}
	for t.memoryBytes > maxTallyBytes {
		t.forgetSmallerHalf()
	}
	t.lastPart = &part{name: string(name)}
	t.parts[t.lastPart.name], t.memoryBytes = t.lastPart, t.memoryBytes+len(name)+partOverheadBytes
	return t.lastPart
}

func (t *Tally) forgetSmallerHalf() {
	sizes := make([]uint64, 0, len(t.parts))
	for _, p := range t.parts {
		sizes = append(sizes, p.bytes)
	}
	slices.Sort(sizes)
	for name, p := range t.parts {
		if p.bytes <= sizes[len(sizes)/2] {
			delete(t.parts, name)
			t.memoryBytes -= len(name) + partOverheadBytes
		}
	}
	t.rough = true
}

// trackLargest keeps a key if it is among the largest. A collection comes twice: with the size of its head, and with its pages.
func (t *Tally) trackLargest(key []byte, size uint64) {
	if len(t.largest) == LargestKeys && size < t.largest[LargestKeys-1].Bytes {
		return
	}
	order := func(r *kringv1.UsageRow, key []byte) int {
		return cmp.Or(cmp.Compare(size, r.Bytes), bytes.Compare(r.Name, key))
	}
	if len(t.largest) == LargestKeys && order(t.largest[LargestKeys-1], key) <= 0 {
		return
	}
	if i := slices.IndexFunc(t.largest, func(r *kringv1.UsageRow) bool { return bytes.Equal(r.Name, key) }); i >= 0 {
		size = max(size, t.largest[i].Bytes)
		t.largest = slices.Delete(t.largest, i, i+1)
	}
	at, _ := slices.BinarySearchFunc(t.largest, key, order)
	t.largest = slices.Insert(t.largest, at, &kringv1.UsageRow{Name: bytes.Clone(key), Keys: 1, Bytes: size})
	t.largest = t.largest[:min(len(t.largest), LargestKeys)]
}

// Merge adds the answer of a node. The caller handles its skipped partitions and distant collections.
func (t *Tally) Merge(r *kringv1.GetUsageResponse) {
	t.total.add(amount{r.GetKeys(), r.GetBytes()})
	t.keysRead += r.GetKeysRead()
	t.estimated, t.rough = t.estimated || r.GetEstimate(), t.rough || r.GetRough()
	for _, row := range r.GetParts() {
		p := t.part(row.GetName())
		p.add(amount{row.GetKeys(), row.GetBytes()})
		p.estimated = p.estimated || row.GetEstimate()
	}
	for _, row := range r.GetLargest() {
		t.trackLargest(row.GetName(), row.GetBytes())
	}
}

// Result returns the figures, with all parts that t has kept.
func (t *Tally) Result() *kringv1.GetUsageResponse {
	r := &kringv1.GetUsageResponse{
		Keys: t.total.keys, Bytes: t.total.bytes, KeysRead: t.keysRead, Estimate: t.estimated, Rough: t.rough, Largest: t.largest,
	}
	larger := func(a, b *part) int {
		if a.bytes != b.bytes {
			return cmp.Compare(b.bytes, a.bytes)
		}
		return cmp.Compare(a.name, b.name)
	}
	for _, p := range slices.SortedFunc(maps.Values(t.parts), larger) {
		keys := max(p.keys, 1) // the sample may have missed the key of a collection
		r.Parts = append(r.Parts, &kringv1.UsageRow{Name: []byte(p.name), Keys: keys, Bytes: p.bytes, Estimate: p.estimated})
	}
	return r
}

// truncateParts omits the smallest parts of an answer, so that the others take about maxBytes.
func truncateParts(r *kringv1.GetUsageResponse, maxBytes int) {
	const rowBytes = 16 // at least what the encoding adds to most names
	for i, row := range r.Parts {
		maxBytes -= len(row.Name) + rowBytes
		if maxBytes < 0 {
			r.Parts, r.Rough = r.Parts[:i], true
			return
		}
	}
}
