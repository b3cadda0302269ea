package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/node/store/internal/diskio"
)

// The starts file is text (text_file.go). It contains a random number for the newest start of the store. It also contains
// the numbers of the earlier starts, back to the last one that the cluster is known to have accepted. They tell the
// cluster whether a directory continues from its last accepted start, or was copied or restored. A count of starts is
// not enough, because a copy catches up when it is started.
const (
	startsFile   = "STARTS"
	startsFormat = "kring-starts 1"
	// maxStarts limits how many earlier starts are kept. The cluster may not know all of them. It does know the oldest,
	// which is always kept. If there are too many, the next oldest is dropped.
	maxStarts = 256
)

type startIDs struct {
	current uint64
	earlier []uint64
}

func (s *startIDs) encode() []byte {
	before := make([]string, len(s.earlier))
	for i, n := range s.earlier {
		before[i] = strconv.FormatUint(n, 16)
	}
	return encodeText(startsFormat,
		textField{"own", strconv.FormatUint(s.current, 16)},
		textField{"before", strings.Join(before, " ")})
}

func decodeStarts(b []byte) (s startIDs, err error) {
	values, err := decodeText(b, startsFormat, "own", "before")
	if err != nil {
		return startIDs{}, err
	}
	if s.current, err = strconv.ParseUint(values[0], 16, 64); err != nil {
		return startIDs{}, err
	}
	for text := range strings.FieldsSeq(values[1]) {
		n, err := strconv.ParseUint(text, 16, 64)
		if err != nil {
			return startIDs{}, err
		}
		s.earlier = append(s.earlier, n)
	}
	if len(s.earlier) > maxStarts {
		return startIDs{}, fmt.Errorf("%d starts, at most %d", len(s.earlier), maxStarts)
	}
	return s, nil
}

// recordStart records a start. It is durable on return. The directory of an older release has no starts file. If mustExist
// is set, the directory is known to be newer.
func recordStart(fs vfs.FS, dir string, mustExist bool) (startIDs, error) {
	var s startIDs
	b, found, err := readText(fs, dir, startsFile)
	if err != nil {
		return startIDs{}, err
	}
	if !found && mustExist {
		return startIDs{}, fmt.Errorf("%w: %s is missing; %s", ErrCorrupt, fs.PathJoin(dir, startsFile), diskio.CorruptionAdvice)
	}
	if found {
		if s, err = decodeStarts(b); err != nil {
			return startIDs{}, fmt.Errorf("%w: %s: %w; %s", ErrCorrupt, fs.PathJoin(dir, startsFile), err, diskio.CorruptionAdvice)
		}
		s.earlier = append(s.earlier, s.current)
		if len(s.earlier) > maxStarts {
			s.earlier = slices.Delete(s.earlier, 1, 2)
		}
	}
	s.current = rand.Uint64() | 1
	return s, writeText(fs, dir, startsFile, s.encode())
}

// markAccepted removes the earlier starts, because the cluster has accepted this one.
func (s *startIDs) markAccepted(fs vfs.FS, dir string) error {
	if len(s.earlier) == 0 {
		return nil
	}
	next := startIDs{current: s.current}
	if err := writeText(fs, dir, startsFile, next.encode()); err != nil {
		return err
	}
	*s = next
	return nil
}

func (m *membership) Starts() (own uint64, before []uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.starts.current, slices.Clone(m.starts.earlier)
}

func (m *membership) SetClusterID(id string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.identity.ClusterID != "" && m.identity.ClusterID != id {
		return fmt.Errorf("%w: %s is of cluster %q, not %q", ErrForeign, m.dir, m.identity.ClusterID, id)
	}
	if id == "" {
		return errors.New("store: a cluster has an id")
	}
	if m.identity.ClusterID == "" {
		next := m.identity
		next.ClusterID = id
		if err := writeIdentity(m.fs, m.dir, next); err != nil {
			return err
		}
		m.identity = next
	}
	return m.starts.markAccepted(m.fs, m.dir)
}
