package exportcut

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const partitions = 3

// model is a cluster whose clients act between the readings of any two partitions.
type model struct {
	random       *rand.Rand
	prefixes     []string // one is chosen for each write
	ignoresPause bool

	logs      [partitions][]string // the key of each entry
	unwritten []part               // the second halves of decided transactions
	moments   map[string]bool      // the states that the exported keys have had, with whole transactions
	paused    bool
	pauses    int
	heldAll   bool
}

type part struct {
	key             string
	partition, home int
	decision        uint64
}

func isExported(key string) bool { return strings.HasPrefix(key, "p/") }

// state describes the exported keys at some positions.
func (m *model) state(seq func(id int) uint64) string {
	var counts [partitions]int
	for id, log := range m.logs {
		for _, key := range log[:seq(id)] {
			if isExported(key) {
				counts[id]++
			}
		}
	}
	return fmt.Sprint(counts)
}

func (m *model) last(id int) uint64 { return uint64(len(m.logs[id])) }

func (m *model) step() {
	id, key := m.random.IntN(partitions), m.prefixes[m.random.IntN(len(m.prefixes))]+"key"
	switch n := m.random.IntN(8); {
	case n < 2 && len(m.unwritten) > 0:
		p := m.unwritten[0]
		m.logs[p.partition], m.unwritten = append(m.logs[p.partition], p.key), m.unwritten[1:]
	case m.paused && !m.ignoresPause && isExported(key):
	case n == 2:
		m.logs[id] = append(m.logs[id], key)
		m.unwritten = append(m.unwritten, part{key, (id + 1) % partitions, id, m.last(id)})
	default:
		m.logs[id] = append(m.logs[id], key)
	}
	if !slices.ContainsFunc(m.unwritten, func(p part) bool { return isExported(p.key) }) {
		m.moments[m.state(m.last)] = true
	}
}

func (m *model) Positions(_ context.Context, req *kringv1.BackupPositionsRequest) (*kringv1.BackupPositions, error) {
	m.heldAll = m.heldAll || req.GetExact()
	at := &kringv1.BackupPositions{Partitions: make([]*kringv1.BackupPosition, partitions)}
	for _, id := range m.random.Perm(partitions) {
		m.step()
		at.Partitions[id] = &kringv1.BackupPosition{Partition: uint32(id), Seq: m.last(id)}
		if i := slices.IndexFunc(m.unwritten, func(p part) bool { return p.home == id }); i >= 0 {
			at.Partitions[id].Unsettled = m.unwritten[i].decision
		}
	}
	return at, nil
}

// ReadLogs returns one entry.
func (m *model) ReadLogs(_ context.Context, req *kringv1.ReadLogsRequest) (*kringv1.LogPages, error) {
	r := req.Ranges[m.random.IntN(len(req.Ranges))]
	entry := &kringv1.BackupRecord{Key: []byte(m.logs[r.Partition][r.Since])}
	if !r.GetWithoutExpiries() { // some exported key expires all the time
		entry.Key = []byte("p/session")
	}
	records, err := (&kringv1.BackupRecords{Records: []*kringv1.BackupRecord{entry}}).MarshalVT()
	page := &kringv1.LogPage{Partition: r.Partition, Seq: r.Since + 1, Records: records}
	return &kringv1.LogPages{Pages: []*kringv1.LogPage{page}}, err
}

func (m *model) PauseWrites(_ context.Context, req *kringv1.HoldWritesRequest) error {
	m.paused = req.Millis > 0
	return nil
}

func newModel(seed uint64, prefixes ...string) *model {
	m := &model{random: rand.New(rand.NewPCG(seed, 1)), prefixes: prefixes, moments: map[string]bool{}}
	m.moments[m.state(m.last)] = true
	for range 5 {
		m.step()
	}
	return m
}

func (m *model) take(t *testing.T, prefix string) (cut *kringv1.BackupPositions, err error) {
	synctest.Test(t, func(t *testing.T) {
		c := Cutter{Cluster: m, Prefix: []byte(prefix), AdmitPause: func(context.Context) error {
			m.pauses++
			return nil
		}}
		cut, err = c.Take(t.Context())
	})
	require.False(t, m.paused)
	return cut, err
}

func TestCutIsAMomentOfTheExportedKeys(t *testing.T) {
	paused := 0
	for seed := range uint64(2000) {
		m := newModel(seed, append(slices.Repeat([]string{"q/"}, int(seed%10)), "p/")...)
		cut, err := m.take(t, "p/")
		require.NoError(t, err, seed)
		require.True(t, m.moments[m.state(func(id int) uint64 { return cut.Partitions[id].Seq })], "seed %d", seed)
		paused += min(m.pauses, 1)
	}
	require.InDelta(t, 1000, paused, 900, "cuts with and without a pause")
}

func TestWritesToOtherKeysCauseNoPause(t *testing.T) {
	for seed := range uint64(100) {
		m := newModel(seed, "q/")
		_, err := m.take(t, "p/")
		require.NoError(t, err)
		require.Zero(t, m.pauses)
	}
}

func TestOnlyAnExportOfAllKeysHoldsAllWrites(t *testing.T) {
	for prefix, want := range map[string]error{"p/": ErrNoQuietInstant, "": nil} {
		m := newModel(1, "p/")
		m.ignoresPause = true
		_, err := m.take(t, prefix)
		require.ErrorIs(t, err, want)
		require.Equal(t, prefix == "", m.heldAll)
	}
}
