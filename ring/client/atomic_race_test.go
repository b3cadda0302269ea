package client

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// modelNode serves transactions from a map. Its hook before runs ahead of each request, and may answer in its place.
type modelNode struct {
	mu        sync.Mutex
	seq       uint64
	values    map[string]string // An empty value stands for an absent key.
	changedAt map[string]uint64
	before    func(r *kringv1.Request) *kringv1.Response
}

// modelKeys has two keys in each of three partitions.
var modelKeys = []string{"{a}1", "{a}2", "{c}1", "{c}2", "{d}1", "{d}2"}

func newModelNode(value string) *modelNode {
	m := &modelNode{values: map[string]string{}, changedAt: map[string]uint64{}}
	m.set(value, modelKeys...)
	return m
}

func (m *modelNode) set(value string, keys ...string) {
	m.seq++
	for _, key := range keys {
		m.values[key], m.changedAt[key] = value, m.seq
	}
}

func (m *modelNode) serve(r *kringv1.Request) (*kringv1.Response, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if resp := m.before(r); resp != nil {
		return resp, nil
	}
	resp := &kringv1.Response{}
	for _, p := range r.GetParts() {
		value, at, c := m.values[string(p.GetKey())], m.changedAt[string(p.GetKey())], p.GetCondition()
		s := &kringv1.Response_State{Absence: m.seq}
		if value != "" {
			s = &kringv1.Response_State{Exists: true, Version: at, Value: []byte(value)}
		}
		s.Failed = c.GetAbsentSince() != 0 && at > c.GetAbsentSince() || c.GetIfAbsent() && s.Exists ||
			len(c.GetIfVersions()) > 0 && c.GetIfVersions()[0] != s.Version
		if s.Failed {
			resp.Code = kverr.PreconditionFailed
		}
		resp.States = append(resp.States, s)
	}
	return resp, nil
}

// read returns the values of modelKeys from one transaction.
func (m *modelNode) read(t *testing.T) (values []string, _ error) {
	c, _ := readingAll(t, Config{Timeout: time.Minute}, m.serve)
	var ops []Op
	for _, key := range modelKeys {
		ops = append(ops, Op{Kind: OpGet, Key: []byte(key)})
	}
	results, err := c.Atomic(t.Context(), ops)
	for i := range results {
		values = append(values, string(results[i].Value.Value))
	}
	return values, err
}

func sharesTag(r *kringv1.Request, key string) bool {
	return bytes.Equal(ring.HashedPart(r.GetKey()), ring.HashedPart([]byte(key)))
}

// forEachChange passes each key with each kind of change, as the values that the key has in turn.
func forEachChange(t *testing.T, test func(t *testing.T, key int, values []string)) {
	for name, values := range map[string][]string{
		"overwritten": {"old", "new"}, "deleted": {"old", ""}, "created": {"", "new"},
		"created and deleted": {"", "new", ""},
	} {
		for i, key := range modelKeys {
			t.Run(key+" "+name, func(t *testing.T) { test(t, i, values) })
		}
	}
}

func TestRaceReadRepeatsAfterAnyChangeBetweenItsRounds(t *testing.T) {
	forEachChange(t, func(t *testing.T, i int, values []string) {
		m := newModelNode(values[0])
		var reads atomic.Int64
		m.before = func(r *kringv1.Request) *kringv1.Response {
			switch {
			case !sharesTag(r, modelKeys[i]):
			case isGet(r):
				reads.Add(1)
			case reads.Load() == 1:
				for _, value := range values[1:] {
					m.set(value, modelKeys[i])
				}
			}
			return nil
		}
		got, err := m.read(t)
		require.NoError(t, err)
		require.Equal(t, values[len(values)-1], got[i])
		require.EqualValues(t, 2, reads.Load())
	})
}

// The second try does not confirm the partition that has changed. Refusals hold up another partition until a
// transaction has written both, so an early read of the first one would return a part of that transaction.
func TestRaceUnconfirmedPartitionIsReadLast(t *testing.T) {
	for _, hot := range []string{"{a}1", "{c}1"} {
		for _, large := range []bool{false, true} {
			m, changed, refusals, oversized := newModelNode("old"), false, 0, 0
			m.before = func(r *kringv1.Request) *kringv1.Response {
				switch {
				case sharesTag(r, hot) && !isGet(r):
					changed = true
					m.set("hot", hot)
				case !sharesTag(r, "{d}") || !isGet(r):
				case large && oversized < 2: // The client tries both of its streams.
					oversized++
					return &kringv1.Response{Code: kverr.ValueTooLarge}
				case changed && refusals < 4:
					refusals++
					return &kringv1.Response{Code: kverr.Unavailable}
				case changed:
					m.set("new", hot, "{d}1")
				}
				return nil
			}
			got, err := m.read(t)
			require.NoError(t, err)
			for _, key := range []string{hot, "{d}1"} {
				require.Equal(t, "new", got[slices.Index(modelKeys, key)], "%s, hot: %s, large: %t", key, hot, large)
			}
		}
	}
}

// In each of the first tries, one partition changes. Only the last of those may go without a confirmation.
func TestRaceLaterTryConfirmsAllOtherPartitions(t *testing.T) {
	m, changes, reads := newModelNode("old"), []string{"{a}1", "{c}1", "{a}2"}, map[uint32]int{}
	m.before = func(r *kringv1.Request) *kringv1.Response {
		if try := reads[r.GetPartition()]; isGet(r) {
			reads[r.GetPartition()]++
		} else if try <= len(changes) && sharesTag(r, changes[try-1]) {
			m.set("new", changes[try-1])
		}
		return nil
	}
	got, err := m.read(t)
	require.NoError(t, err)
	require.Equal(t, []string{"new", "new", "new", "old", "old", "old"}, got)
}

func TestRaceReadReturnsNoUnconfirmedValues(t *testing.T) {
	busy := newModelNode("0")
	busy.before = func(*kringv1.Request) *kringv1.Response {
		busy.set(fmt.Sprint(busy.seq), modelKeys...)
		return nil
	}
	got, err := busy.read(t)
	require.NoError(t, err)
	require.Len(t, slices.Compact(got), 1)

	failing := newModelNode("0")
	failing.before = func(r *kringv1.Request) *kringv1.Response {
		if isGet(r) {
			return nil
		}
		return &kringv1.Response{Code: kverr.Internal}
	}
	_, err = failing.read(t)
	requireCode(t, kverr.Internal, err)
}

// update reads modelKeys and writes the first one. It calls meanwhile in its first try, and counts the tries.
func (m *modelNode) update(t *testing.T, meanwhile func()) (tries int, _ error) {
	c, _ := readingAll(t, Config{Timeout: time.Minute}, m.serve)
	var keys [][]byte
	for _, key := range modelKeys {
		keys = append(keys, []byte(key))
	}
	err := c.Update(t.Context(), keys, func([]OpResult) ([]Op, error) {
		m.mu.Lock()
		defer m.mu.Unlock()
		tries++
		if tries == 1 {
			meanwhile()
		}
		require.Less(t, tries, 3)
		return []Op{{Key: keys[0]}}, nil
	})
	return tries, err
}

func TestRaceUpdateRepeatsAfterAnyChangeOfItsKeys(t *testing.T) {
	forEachChange(t, func(t *testing.T, i int, values []string) {
		m := newModelNode(values[0])
		m.before = func(*kringv1.Request) *kringv1.Response { return nil }
		tries, err := m.update(t, func() {
			for _, value := range values[1:] {
				m.set(value, modelKeys[i])
			}
		})
		require.NoError(t, err)
		require.Equal(t, 2, tries)
	})
}

func TestRaceUpdateEndsAtAnUnknownOutcome(t *testing.T) {
	m := newModelNode("old")
	m.before = func(r *kringv1.Request) *kringv1.Response {
		if r.GetAttempt() == 0 {
			return nil
		}
		return &kringv1.Response{Code: kverr.OutcomeUnknown, Forgotten: r.GetAttempt() > 1}
	}
	tries, err := m.update(t, func() {})
	requireCode(t, kverr.OutcomeUnknown, err)
	require.Equal(t, 1, tries)
}
