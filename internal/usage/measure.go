package usage

import (
	"bytes"
	"cmp"
	"math/rand/v2"
	"slices"

	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/internal/tree"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// Work is counted in keys that are read in order.
const (
	// firstPassKeys of each part are read in every partition. With 1,024 partitions, a part of 15,000 keys needs no more.
	firstPassKeys = 32
	// firstPassWork bounds the first pass, to about a quarter of a second of CPU time. With 340 partitions on a node, that is
	// enough for 15 large parts. The further parts of a partition become one mixed range.
	firstPassWork = 1 << 19
	// The steps of the first pass end at these shares of the time, so that a slow node keeps some for the second pass. The
	// sizes of the partitions get the most: with 0.25, a node with cold caches missed a hash tag with 8% of all keys. A
	// partition that the first pass does not reach is the largest error: with 0.75 for the keys, it was up to 12%.
	sizesTimeShare, anchorsTimeShare, keysTimeShare = 0.5, 0.6, 0.85
	// Until outlierTimeShare, up to maxOutlierScans ranges that stand out get outlierWork more. That passes the
	// ordinary keys of a partition in a cluster of 30 million keys.
	outlierTimeShare, maxOutlierScans, outlierWork = 0.92, 8, 32 << 10
	// minPartitionWork is for each partition of a node that has thousands. It is enough for two large parts.
	minPartitionWork = 256
	// seekWork is the work of a seek, or of reading one value.
	seekWork = 32
	// turnWork is what a stratum or a partition reads at a time. Each turn begins with a seek.
	turnWork = 1024
	// pauseWork is done between two offers of a pause. It takes about 0.1 ms, so requests never wait long for the CPU.
	pauseWork = 256
	// maxDistantBytes bounds the memory for distant collections, in bytes of their names.
	maxDistantBytes = 64 << 10
)

// Source is the data of a node.
type Source interface {
	// Sizes calls visit for the keys from from up to to, in order, until it returns false. visit does not keep the key.
	Sizes(p ring.PartitionID, from, to []byte, visit func(key []byte, valueBytes int) bool) error
	// DiskBytes estimates the space that those keys take on disk. It may be 0 for keys that were written recently.
	DiskBytes(p ring.PartitionID, from, to []byte) (uint64, error)
	// Value returns the value of a key and its content type. Both are empty if the key is absent.
	Value(p ring.PartitionID, key []byte) (value, contentType string, err error)
	// Pause lets other work pass. It returns the share of the time that is used. From 1 on, the time is over.
	Pause() (used float64)
}

// measurement is one call of Measure.
type measurement struct {
	source     Source
	partitions uint32 // the number in the whole cluster
	keys       spans  // the keys that count
	tally      *Tally
	prefetched map[ring.PartitionID][]recording // recorded by the last prefetch

	work, workAtLastPause int
	timeShareUsed         float64

	outliers       map[ring.PartitionID]bool // partitions that stand out by their size
	typicalScanned int                       // other partitions that the first pass has reached
	typicalTotal   amount                    // the sum over those partitions

	skippedRanges map[class][]*skippedRange
	classes       []class // the keys of skippedRanges, in the order of their creation
	distant       []*kringv1.DistantCollection
	distantBytes  int
}

func newMeasurement(source Source, partitions uint32, keys spans, prefix []byte) *measurement {
	return &measurement{
		source: source, partitions: partitions, keys: keys, tally: NewTally(prefix),
		skippedRanges: map[class][]*skippedRange{}, outliers: map[ring.PartitionID]bool{},
	}
}

// Measure answers a request, whose prefixes must be valid. partitions is the number of partitions of the cluster.
func Measure(source Source, req *kringv1.GetUsageRequest, partitions uint32, random *rand.Rand) (*kringv1.GetUsageResponse, error) {
	within := req.GetWithin()
	if len(within) == 0 {
		within = [][]byte{req.GetPrefix()}
	}
	m := newMeasurement(source, partitions, userSpans(within), req.GetPrefix())
	unseen, err := m.firstPass(req.GetPartitions(), random)
	if err == nil {
		err = m.scanOutliers()
	}
	if err == nil {
		err = m.sampleStrata(m.stratify(random))
	}
	if err != nil {
		return nil, err
	}
	if m.typicalScanned == 0 && unseen > 0 { // nothing predicts them
		return &kringv1.GetUsageResponse{Skipped: req.GetPartitions()}, nil
	}
	m.extrapolateUnscanned(unseen)
	r := m.tally.Result()
	r.Distant = m.distant
	truncateParts(r, cmp.Or(int(req.GetMaxBytes()), maxTallyBytes))
	return r, nil
}

// yieldAndCheckTime pauses if that is due, and reports whether time is left.
func (m *measurement) yieldAndCheckTime() bool {
	if m.timeShareUsed < 1 && m.work-m.workAtLastPause >= pauseWork {
		m.timeShareUsed, m.workAtLastPause = m.source.Pause(), m.work
	}
	return m.timeShareUsed < 1
}

// read calls visit for the keys of s, until it returns false. next is the key for which it has, or empty.
func (m *measurement) read(p ring.PartitionID, s spans, visit func(key []byte, size uint64) bool) (next string, err error) {
	for i := 0; i < len(s) && next == "" && err == nil; i++ {
		err = m.scanSizes(p, s[i], func(key []byte, valueBytes int) bool {
			if !visit(key, uint64(len(key)+valueBytes)) {
				next = string(key)
				return false
			}
			m.work++
			return true
		})
		m.work += seekWork // afterwards, so that a turn with any work left reads a key
	}
	return next, err
}

func (m *measurement) diskBytes(p ring.PartitionID, s spans) (sum uint64, err error) {
	for _, one := range s {
		m.work += seekWork
		size, err := m.source.DiskBytes(p, []byte(one.from), []byte(one.to))
		if err != nil {
			return 0, err
		}
		sum += size
	}
	return sum, nil
}

// firstPass begins with the partitions that stand out by their size, and takes the others in random order.
// It returns the number of partitions for which it had no time.
func (m *measurement) firstPass(ids []uint32, random *rand.Rand) (unseen int, err error) {
	ids = slices.Clone(ids)
	shuffle(random, ids)
	sized, err := m.sizePartitions(ids)
	if err != nil {
		return 0, err
	}
	deferAnchors := func(m *measurement, i int) error { return m.deferAnchors(ring.PartitionID(ids[i])) }
	for i, id := range ids {
		if p := ring.PartitionID(id); !m.yieldAndCheckTime() || m.timeShareUsed >= anchorsTimeShare {
			m.deferRange(class{kind: kindAnchors, sizeUnknown: true}, &skippedRange{partition: p, startKey: ownkeys.AnchorsPrefix, span: spanOf(ownkeys.AnchorsPrefix)})
		} else if err := m.runStep(i, len(ids), deferAnchors); err != nil {
			return 0, err
		}
	}
	outliers := sizeOutliers(sized)
	slices.Reverse(outliers)
	for _, r := range outliers {
		m.outliers[r.partition] = true
	}
	usual := sized[:len(sized)-len(outliers)]
	shuffle(random, usual)
	all, limit := slices.Concat(outliers, usual), m.work+firstPassWork
	left := all
	for ; len(left) > 0 && m.yieldAndCheckTime() && (m.timeShareUsed < keysTimeShare || m.typicalScanned < 2); left = left[1:] {
		p, work := left[0].partition, max((limit-m.work)/len(left), minPartitionWork)
		read := func(m *measurement, i int) error { return m.readFirstKeys(all[i].partition, "", work) }
		if err := m.runStep(len(all)-len(left), len(all), read); err != nil {
			return 0, err
		}
		if !m.outliers[p] {
			m.typicalScanned++
		}
	}
	return len(left) + len(ids) - len(sized), nil
}

// sizePartitions returns the first partitions with their sizes on disk. Only those may predict others, because any further one
// may stand out. One estimate covers all spans, which costs a third of exact bounds.
func (m *measurement) sizePartitions(ids []uint32) (sized []*skippedRange, err error) {
	sizes := make([]uint64, len(ids))
	size := func(m *measurement, i int) (err error) {
		if len(m.keys) > 0 {
			sizes[i], err = m.diskBytes(ring.PartitionID(ids[i]), spans{{m.keys[0].from, m.keys[len(m.keys)-1].to}})
		}
		return err
	}
	for i := 0; i < len(ids) && m.yieldAndCheckTime() && m.timeShareUsed < sizesTimeShare && err == nil; i++ {
		err = m.runStep(i, len(ids), size)
		sized = append(sized, &skippedRange{partition: ring.PartitionID(ids[i]), diskBytes: sizes[i]})
	}
	return sized, err
}

func shuffle[T any](random *rand.Rand, s []T) {
	random.Shuffle(len(s), func(i, j int) { s[i], s[j] = s[j], s[i] })
}

// countKey adds a key that was read in a partition.
func (m *measurement) countKey(p ring.PartitionID, key []byte, size uint64) {
	found := m.tally.count(key, size)
	if found.typicalAmount.keys > 0 && found.partition != p {
		found.multiPartition = true
	}
	found.partition = p
	if !m.outliers[p] {
		m.typicalTotal.add(amount{1, size})
		found.typicalAmount.add(amount{1, size})
	}
}

// extrapolateUnscanned adds the partitions that the first pass has not reached, by the typical ones that it has.
func (m *measurement) extrapolateUnscanned(unseen int) {
	if unseen == 0 {
		return
	}
	m.tally.MarkRough()
	factor := float64(unseen) / float64(m.typicalScanned)
	m.tally.total.add(m.typicalTotal.scaled(factor))
	for name, p := range m.tally.parts {
		if p.multiPartition || name == "" {
			p.add(p.typicalAmount.scaled(factor))
		}
	}
}

// scanOutliers continues the first pass in the largest mixed ranges that stand out. Each probably has a large part
// with a hash tag behind many small parts, and no other partition can predict that part.
func (m *measurement) scanOutliers() error {
	c := class{kind: kindMixed}
	outliers := sizeOutliers(m.skippedRanges[c])
	for _, r := range slices.Backward(slices.Clone(outliers[max(len(outliers)-maxOutlierScans, 0):])) {
		if m.timeShareUsed >= outlierTimeShare {
			break
		}
		m.skippedRanges[c] = slices.DeleteFunc(m.skippedRanges[c], func(other *skippedRange) bool { return other == r })
		if err := m.readFirstKeys(r.partition, r.from, outlierWork); err != nil {
			return err
		}
	}
	return nil
}

// readFirstKeys reads the first keys of each part from a key on, and leaves the others as skipped ranges.
func (m *measurement) readFirstKeys(p ring.PartitionID, from string, work int) error {
	var name []byte // the name of the part of the last key
	var first amount
	for limit := m.work + work; ; {
		if m.work >= limit || !m.yieldAndCheckTime() {
			return m.sizeAndDeferRange(class{kind: kindMixed}, &skippedRange{partition: p, startKey: from, span: span{from, endOfKeys}})
		}
		large, turnEnd := false, min(limit, m.work+turnWork)
		next, err := m.read(p, m.keys.within(span{from, endOfKeys}), func(key []byte, size uint64) bool {
			if part := m.tally.partOf(key); !bytes.Equal(part, name) {
				name, first = append(name[:0], part...), amount{}
			}
			// Keys without a further part lie between the parts, so they cannot be skipped.
			if large = len(name) > 0 && first.keys == firstPassKeys; large || m.work >= turnEnd {
				return false
			}
			first.add(amount{1, size})
			m.countKey(p, key, size)
			return true
		})
		if err != nil || next == "" {
			return err
		}
		from = next
		if !large {
			continue
		}
		all := spanOf(string(m.tally.prefix) + string(name))
		if err := m.sizeAndDeferRange(class{kind: kindOnePart, name: string(name)}, &skippedRange{partition: p, startKey: all.from, span: span{next, all.to}, firstPassAmount: first}); err != nil {
			return err
		}
		from = all.to
	}
}

// deferRange keeps a range for the second pass.
func (m *measurement) deferRange(c class, r *skippedRange) {
	if m.skippedRanges[c] == nil {
		m.classes = append(m.classes, c)
	}
	m.skippedRanges[c] = append(m.skippedRanges[c], r)
}

// sizeAndDeferRange keeps a range of keys, with its size on disk.
func (m *measurement) sizeAndDeferRange(c class, r *skippedRange) (err error) {
	r.diskBytes, err = m.diskBytes(r.partition, m.keys.within(r.span))
	m.deferRange(c, r)
	return err
}

// deferAnchors keeps the anchors of a partition for the second pass. Their size is that of their pages, so that a partition
// with a huge collection stands out.
func (m *measurement) deferAnchors(p ring.PartitionID) error {
	all := spanOf(ownkeys.AnchorsPrefix)
	first, err := m.read(p, spans{all}, func([]byte, uint64) bool { return false })
	if err != nil || first == "" {
		return err
	}
	r := &skippedRange{partition: p, startKey: all.from, span: all}
	r.diskBytes, err = m.diskBytes(p, spans{spanOf(ownkeys.PagesPrefix)})
	m.deferRange(class{kind: kindAnchors}, r)
	return err
}

// readAnchors counts the pages of the collections of some anchors of r, and calls counted for each. next is the first anchor
// that it has not read, or empty.
func (m *measurement) readAnchors(r *skippedRange, counted func(key []byte, a amount)) (next string, err error) {
	var stored []string
	next, err = m.read(r.partition, spans{r.span}, func(key []byte, _ uint64) bool {
		if len(stored) == turnWork/(2*seekWork) { // each takes two values
			return false
		}
		stored = append(stored, string(key))
		return true
	})
	for i := 0; i < len(stored) && err == nil; i++ {
		if name, number, ok := tree.ParseKey(stored[i]); ok && number == 0 { // the others mark garbage
			err = m.countPages(r.partition, name, counted)
		}
	}
	return next, err
}

func (m *measurement) countPages(p ring.PartitionID, name tree.Name, counted func(key []byte, a amount)) (err error) {
	m.work += 2 * seekWork
	key := tree.UserKey([]byte(name.AnchorKey()), func(anchor string) (value string) {
		value, _, err = m.source.Value(p, []byte(anchor))
		return value
	})
	if err != nil || key == nil || !m.keys.has(string(key)) {
		return err
	}
	if ring.PartitionOf(key, m.partitions) != p { // RENAME leaves the pages where they are
		m.distantBytes += len(key) + len(name)
		if m.distantBytes > maxDistantBytes {
			m.tally.MarkRough()
		} else {
			m.distant = append(m.distant, &kringv1.DistantCollection{Key: key, Tree: []byte(name)})
		}
		return nil
	}
	head, contentType, err := m.source.Value(p, key)
	if paged, owned := tree.PagedBytes(head); err == nil && tree.IsHead(contentType) && owned == name {
		m.tally.AddPages(key, uint64(len(head)), paged)
		counted(key, amount{0, paged})
	}
	return err
}
