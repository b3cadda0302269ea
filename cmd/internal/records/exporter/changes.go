package exporter

import (
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/kringdb/kring/cmd/internal/records/spill"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/ring"
)

// changeSet collects the states of keys that replace those of the listing.
//
// If the nodes drop a log before the export has read it, all that is known of its partition is void, and another
// listing supplies its keys. The partition then has a new generation. The first listing is of generation 0.
type changeSet struct {
	mu          sync.Mutex   // a listing and the follower of the logs add states at the same time
	lines       spill.Buffer // the text of all states
	states      spill.Sorter // each value is an encoded keyState
	count       int
	generations []uint32 // by partition
	lostLogs    bool     // a generation is not 0
	// momentMillis is the Unix time of the newest cut. Keys that have expired by then count as deleted.
	momentMillis int64
}

// keyState is the state of a key, or one line of it.
type keyState struct {
	offset, length int64 // of its text in changeSet.lines; no text: the key is deleted
	expiresMillis  int64 // 0: never, or not known
	generation     uint32
	fromLog        bool // false: it is one line of a later listing
	final          bool // false: it is a part of a collection, and not the last one
}

func (c *changeSet) partitionOf(key []byte) ring.PartitionID {
	return ring.PartitionOf(key, uint32(len(c.generations)))
}

// addFromLog adds the state that a log has given a key. write writes its lines, or nothing for a deletion.
func (c *changeSet) addFromLog(key []byte, expiresMillis int64, write func(io.Writer) error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	state := keyState{
		offset: c.lines.Len(), expiresMillis: expiresMillis, generation: c.generations[c.partitionOf(key)],
		fromLog: true, final: true,
	}
	if err := write(&c.lines); err != nil {
		return err
	}
	return c.add(key, state)
}

// addVanished records that the first listing has only a part of a key. It counts as deleted, unless a log has a state.
func (c *changeSet) addVanished(key []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.add(key, keyState{offset: c.lines.Len()})
}

// relister returns the function that takes the lines of a new listing, and keeps those of some partitions.
func (c *changeSet) relister(partitions map[ring.PartitionID]bool) func(line []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	generations := slices.Clone(c.generations) // a log may be lost again while the listing runs
	return func(line []byte) error {
		member, err := keyMember(line)
		if err != nil {
			return err
		}
		key, err := decodeKeyMember(member)
		if err != nil {
			return err
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		partition := c.partitionOf(key)
		if !partitions[partition] {
			return nil
		}
		state := keyState{offset: c.lines.Len(), generation: generations[partition], final: !rest.IsNonFinalPart(line)}
		if _, err := c.lines.Write(line); err != nil {
			return err
		}
		return c.add(key, state)
	}
}

// add adds a state whose text ends with c.lines. c.mu must be held.
func (c *changeSet) add(key []byte, state keyState) error {
	state.length = c.lines.Len() - state.offset
	c.count++
	return c.states.Add(tree.Item{Key: string(key), Value: state.encode()})
}

// discard begins a new generation of a partition.
func (c *changeSet) discard(partition ring.PartitionID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.generations[partition]++
	c.lostLogs = true
}

// isVoid reports whether the first listing says nothing about a key.
func (c *changeSet) isVoid(key []byte) bool {
	return c.lostLogs && c.generations[c.partitionOf(key)] > 0
}

// drain calls take for each key that has a state, in byte order. The key's text is that of all pieces together, and
// it is deleted if there are none.
func (c *changeSet) drain(take func(key []byte, pieces []keyState) error) error {
	var key []byte
	var pieces []keyState
	finishKey := func() error {
		if len(pieces) == 0 {
			return nil
		}
		last := pieces[len(pieces)-1]
		expired := last.expiresMillis != 0 && last.expiresMillis <= c.momentMillis
		if last.length == 0 || !last.final || expired {
			return take(key, nil)
		}
		return take(key, pieces)
	}
	err := c.states.Drain(func(item tree.Item) error {
		if item.Key != string(key) {
			if err := finishKey(); err != nil {
				return err
			}
			key, pieces = append(key[:0], item.Key...), pieces[:0]
		}
		switch state := decodeKeyState(item.Value); {
		case state.generation != c.generations[c.partitionOf(key)]:
		case state.fromLog:
			pieces = append(pieces[:0], state)
		case len(pieces) == 0 || !pieces[0].fromLog: // the log has the last change, whenever the key was listed
			pieces = append(pieces, state)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return finishKey()
}

func (c *changeSet) close() error { return errors.Join(c.lines.Close(), c.states.Close()) }

func (s keyState) encode() string {
	b := make([]byte, 0, 30)
	for _, n := range [...]int64{s.offset, s.length, s.expiresMillis} {
		b = binary.BigEndian.AppendUint64(b, uint64(n))
	}
	b = binary.BigEndian.AppendUint32(b, s.generation)
	return string(append(b, byte(count(s.fromLog)), byte(count(s.final))))
}

func decodeKeyState(text string) keyState {
	b := []byte(text)
	number := func(i int) int64 { return int64(binary.BigEndian.Uint64(b[8*i:])) }
	return keyState{
		offset: number(0), length: number(1), expiresMillis: number(2), generation: binary.BigEndian.Uint32(b[24:]),
		fromLog: b[28] == 1, final: b[29] == 1,
	}
}
