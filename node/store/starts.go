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

// The starts file is text (text.go). It contains a random number for the newest start of the store. It also contains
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

type starts struct {
	own    uint64
	before []uint64
}

func (s *starts) encode() []byte {
	before := make([]string, len(s.before))
	for i, n := range s.before {
		before[i] = strconv.FormatUint(n, 16)
	}
	return encodeText(startsFormat,
		textField{"own", strconv.FormatUint(s.own, 16)},
		textField{"before", strings.Join(before, " ")})
}

func decodeStarts(b []byte) (s starts, err error) {
	values, err := decodeText(b, startsFormat, "own", "before")
	if err != nil {
		return starts{}, err
	}
	if s.own, err = strconv.ParseUint(values[0], 16, 64); err != nil {
		return starts{}, err
	}
	for _, text := range strings.Fields(values[1]) {
		n, err := strconv.ParseUint(text, 16, 64)
		if err != nil {
			return starts{}, err
		}
		s.before = append(s.before, n)
	}
	if len(s.before) > maxStarts {
		return starts{}, fmt.Errorf("%d starts, at most %d", len(s.before), maxStarts)
	}
	return s, nil
}

// newStart records a start. It is durable on return. The directory of an older release has no starts file. If mustExist
// is set, the directory is known to be newer.
func newStart(fs vfs.FS, dir string, mustExist bool) (starts, error) {
	var s starts
	b, found, err := readText(fs, dir, startsFile)
	if err != nil {
		return starts{}, err
	}
	if !found && mustExist {
		return starts{}, fmt.Errorf("%w: %s is missing; %s", ErrCorrupt, fs.PathJoin(dir, startsFile), diskio.Advice)
	}
	if found {
		if s, err = decodeStarts(b); err != nil {
			return starts{}, fmt.Errorf("%w: %s: %w; %s", ErrCorrupt, fs.PathJoin(dir, startsFile), err, diskio.Advice)
		}
		s.before = append(s.before, s.own)
		if len(s.before) > maxStarts {
			s.before = slices.Delete(s.before, 1, 2)
		}
	}
	s.own = rand.Uint64() | 1
	return s, writeText(fs, dir, startsFile, s.encode())
}

// accepted removes the earlier starts, because the cluster has accepted this one.
func (s *starts) accepted(fs vfs.FS, dir string) error {
	if len(s.before) == 0 {
		return nil
	}
	next := starts{own: s.own}
	if err := writeText(fs, dir, startsFile, next.encode()); err != nil {
		return err
	}
	*s = next
	return nil
}

func (m *membership) Starts() (own uint64, before []uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.starts.own, slices.Clone(m.starts.before)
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
	return m.starts.accepted(m.fs, m.dir)
}
